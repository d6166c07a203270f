"""Embedded replicas: copies of a database in the program's own process (``DESIGN.md``)."""
