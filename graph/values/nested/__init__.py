"""Lists, maps and paths as columns, which make their Python objects only when they are read."""
