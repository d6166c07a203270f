"""Where LOAD CSV gets its files: the import directory, and the hosts that the operator allows."""
