"""A cluster that follows another one, and can take its place."""
