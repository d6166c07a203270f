"""Runs the parts of long reads: in threads, in readers, and on other servers (``DESIGN.md``)."""
