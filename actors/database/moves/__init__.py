"""Moves of databases between groups: their protocol and their plans. All of it is pure."""
