"""The graph one node or relationship at a time, in plain Python values."""
