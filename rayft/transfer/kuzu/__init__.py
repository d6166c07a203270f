"""Reads the folder that ``EXPORT DATABASE`` of Kuzu or Ladybug writes, as tables."""
