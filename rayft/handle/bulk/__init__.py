"""The handle's methods that import frames and files, or follow a source."""
