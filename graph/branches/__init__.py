"""What two states of one graph differ in, and how to merge them (``graph/DESIGN.md``)."""
