"""Helpers that the APOC modules share."""
