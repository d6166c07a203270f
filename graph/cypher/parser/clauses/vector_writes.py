"""Rewrites calls of the procedures that store an embedding to SET clauses.

::

    CALL db.create.setNodeVectorProperty(node, key, vector)
    SET node[key] = vector rounded to 32 bits a number

The rewritten calls process all rows at once, and behave like SET. The older procedure
``db.create.setVectorProperty`` yields the node, so ``WITH *, node AS name`` follows its SET.
"""

from typing import TYPE_CHECKING

from rayft.graph.cypher import syntax as s

if TYPE_CHECKING:
    from rayft.graph.cypher.parser.parser import Parser


_OLDER = "db.create.setVectorProperty"
# The arguments of each procedure.
VECTOR_WRITES = {
    _OLDER: ("node", "key", "vector"),
    "db.create.setNodeVectorProperty": ("node", "key", "vector"),
    "db.create.setRelationshipVectorProperty": ("relationship", "key", "vector"),
}
# The internal function that rounds a vector to 32-bit floats.
ROUNDED = "@vector32"


def read_vector_write(parser: Parser, call: s.CallProcedure, begin: int) -> tuple[s.Clause, ...]:
    """Rewrite a call that stores an embedding to SET. Any other call is returned unchanged.

    ``begin`` is the index of the token with the procedure's name.
    """
    names = VECTOR_WRITES.get(call.name)
    if names is None:
        return (call,)
    arguments = call.arguments or ()
    if len(arguments) != len(names):
        parser.error(f"{call.name} takes {', '.join(names)}", at=begin)
    yields = call.yields or ()
    given = call.name == _OLDER and all(column == "node" for column, _ in yields)
    if (yields and not given) or call.where is not None or call.all_columns:
        parser.error(f"{call.name} has no such columns to yield", at=begin)
    subject, key, vector = arguments
    value = s.FunctionCall(ROUNDED, (vector,))
    item = s.SetDynamicProperty(subject, key, value, position=call.position)
    written = s.Set((item,), position=call.position)
    aliases = [alias for _, alias in yields if subject != s.Variable(alias)]
    if not aliases:
        return (written,)
    items = tuple(s.ProjectionItem(subject, name, True, position=call.position) for name in aliases)
    projection = s.Projection(items, True, False, (), None, None)
    return written, s.With(projection, None, position=call.position)
