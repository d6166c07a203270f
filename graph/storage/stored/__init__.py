"""A root as immutable blocks of plain arrays, and a root that works on buffers of them."""
