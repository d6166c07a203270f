"""Time travel: a database's *past* is the history of its earlier states. See DESIGN.md."""
