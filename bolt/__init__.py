"""Bolt, without input or output: bytes in, events out; responses in, bytes out."""
