"""A server's side of a move: the blocks that leave, those that arrive, and the leader's steps."""
