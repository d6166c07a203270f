"""Resolves the names of a query to variables, and gives each expression its canonical form."""
