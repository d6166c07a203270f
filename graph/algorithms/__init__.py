"""Graph algorithms that run on a snapshot of the stored graph. See DESIGN.md."""
