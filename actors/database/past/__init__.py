"""The past of databases: the states that they had, kept for a time. See DESIGN.md."""
