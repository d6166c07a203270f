"""Reads tables from SQL databases, table formats of data lakes, S3 and the web."""
