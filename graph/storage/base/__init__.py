"""The foundations of the storage: sets of ids, dictionaries, blocks and plain values."""
