"""Readers and writers of tabular formats, such as CSV and Parquet."""
