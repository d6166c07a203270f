"""Servers with different installations of Python and of libraries."""
