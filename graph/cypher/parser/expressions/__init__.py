"""Expressions: operators, their operands, and a module for each larger kind of operand."""

from rayft.graph.cypher.parser.expressions.operands import ExpressionParser
from rayft.graph.cypher.parser.expressions.operators import height

__all__ = ["ExpressionParser", "height"]
