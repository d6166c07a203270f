"""Authenticates a gateway's clients by password or token, and writes the audit log."""
