"""The handle that users see, with its methods for imports, backups, branches and arrays."""
