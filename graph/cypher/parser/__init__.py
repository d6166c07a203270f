"""Parses query text into syntax trees."""
