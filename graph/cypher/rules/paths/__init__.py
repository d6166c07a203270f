"""Derives what a statement needs of its paths, and chooses the method that finds it."""
