"""Synchronizes labels and relationship types with tables, writing only the differences."""
