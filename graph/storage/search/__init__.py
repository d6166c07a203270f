"""Scored searches in vector and full-text indexes."""
