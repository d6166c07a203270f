"""A real gateway, in a process of its own, with a server behind it that only pretends."""
