"""Authentication and the audit log."""
