"""Logical properties of plan steps and expressions: columns, types, keys, order and effects."""
