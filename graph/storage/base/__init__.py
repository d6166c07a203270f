"""What all parts of the storage build on: sets of ids, dictionaries, blocks and plain values."""
