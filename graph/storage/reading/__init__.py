"""The pieces of a root, and all that can be read from them."""
