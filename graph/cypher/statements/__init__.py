"""Statements that are ready to run: their cached plans, and the choice between them."""
