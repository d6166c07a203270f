"""Keeps a graph equal to tables of PostgreSQL, by logical replication. See DESIGN.md."""
