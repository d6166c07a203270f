"""Connections to a database, statements, transactions and errors. The tools build on these."""
