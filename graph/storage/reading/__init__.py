"""The data structures of a root, and the methods that read them."""
