"""How well the servers of a group work, and which of them should lead. See DESIGN.md."""
