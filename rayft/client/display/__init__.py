"""Renders results, schemas and running statements for terminals and notebooks."""
