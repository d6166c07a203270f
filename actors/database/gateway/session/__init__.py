"""A client's session as a state machine without I/O: Bolt requests in, answers and steps out."""
