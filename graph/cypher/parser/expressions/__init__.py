"""Parses expressions: operators, operands, and one module per complex kind of operand."""

from rayft.graph.cypher.parser.expressions.operands import ExpressionParser
from rayft.graph.cypher.parser.expressions.operators import height

__all__ = ["ExpressionParser", "height"]
