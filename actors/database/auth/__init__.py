"""Authentication and authorization: users, passwords, roles and privileges."""
