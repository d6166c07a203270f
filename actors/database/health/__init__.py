"""Measures the health of a group's servers, and decides which of them should lead.

``DESIGN.md`` describes the measurements and the decisions.
"""
