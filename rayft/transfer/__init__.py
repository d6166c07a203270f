"""Imports and exports files and scripts, over a Bolt connection to a running database."""
