"""Shared foundations: configuration, limits, errors, formats, logs, CSV and JSON."""
