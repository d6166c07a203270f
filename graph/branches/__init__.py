"""Diff and merge of two states of one graph (``graph/DESIGN.md``)."""
