"""Runs a statement for the rows of a frame."""
