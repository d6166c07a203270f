"""Rules that find out how a statement uses its paths, and choose a path algorithm for that."""
