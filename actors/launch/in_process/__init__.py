"""A cluster of one server inside the calling process: what ``rayft.open`` starts."""
