"""Conversions between the graph's values and those of pandas, polars, Arrow and NetworkX."""
