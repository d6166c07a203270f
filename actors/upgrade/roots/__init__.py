"""Reads and converts graphs in the storage format of release 0.3.0."""
