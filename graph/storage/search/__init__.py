"""Searches in vector and full-text indexes, which a reading root scores."""
