"""Operators that compute a result over many paths without enumerating the paths."""
