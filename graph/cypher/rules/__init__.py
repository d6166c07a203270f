"""Rewrites of whole plans, one file each; ``rewrite.py`` applies them in order."""

from rayft.graph.cypher.rules.columns import argument_names
from rayft.graph.cypher.rules.rewrite import rewrite_plan

__all__ = ["argument_names", "rewrite_plan"]
