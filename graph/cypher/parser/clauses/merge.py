"""Rewrites special forms of MERGE to plain MERGE clauses.

``MERGE (a {x: 1})-->(b {y: a.x})`` reads a property of a node in its own pattern. Neo4j has
deprecated this form.

Tools often write graphs with two APOC procedures. A call of either becomes a MERGE::

    CALL apoc.merge.node(labels, {key: value}, onCreate, onMatch) YIELD node
    MERGE (node:$(labels) {key: value}) ON CREATE SET node += onCreate ON MATCH SET node += onMatch

    CALL apoc.merge.relationship(start, type, {key: value}, onCreate, end, onMatch) YIELD rel
    MERGE (start)-[rel:$(type) {key: value}]->(end) ON CREATE SET ... ON MATCH SET ...

The MERGE processes all rows at once. The rewrite needs a map literal for the identifying
properties, and variables for the nodes. Any other call runs the procedure itself. Memgraph's
merge.node and merge.relationship are treated in the same way.
"""

from dataclasses import replace

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.syntax.trees import substitute

_NODE = "apoc.merge.node"
_RELATIONSHIP = "apoc.merge.relationship"
# ``_MEMGRAPH`` maps Memgraph's procedure names to APOC's. ``_CALLS`` maps each procedure to its
# output column and its minimum and maximum number of arguments.
_MEMGRAPH = {"merge.node": _NODE, "merge.relationship": _RELATIONSHIP}
_CALLS = {_NODE: ("node", 2, 4), _RELATIONSHIP: ("rel", 5, 6)}


def read_merge(call: s.CallProcedure) -> s.CallProcedure | s.Merge:
    """Rewrite a call of a merge procedure to MERGE if possible. Any other call stays a call."""
    procedure = _MEMGRAPH.get(call.name, call.name)
    if procedure not in _CALLS:
        return call
    column, least, most = _CALLS[procedure]
    arguments = call.arguments or ()
    yields = call.yields or ()
    identity = (
        arguments[1 if procedure == _NODE else 2] if least <= len(arguments) <= most else None
    )
    has_simple_yield = (
        len(yields) < 2 and all(name == column for name, _ in yields) and call.where is None
    )
    if not isinstance(identity, s.MapLiteral) or not has_simple_yield or call.all_columns:
        return replace(call, name=procedure)
    properties = identity if identity.items else None
    # Without YIELD, use a generated variable name that cannot clash with the client's.
    variable = yields[0][1] if yields else f"@merged {call.position}"
    if procedure == _NODE:
        if properties is None:
            return replace(call, name=procedure)
        labels = arguments[0]
        if not isinstance(labels, s.ListLiteral):  # treat null as an empty list of labels
            labels = s.FunctionCall("coalesce", (labels, s.ListLiteral(())))
        names = s.DynamicLabels(labels)
        pattern = s.PathPattern(None, (s.NodePattern(variable, (), properties, names),), ())
        update_maps = arguments[2:]
    else:
        nodes = [each.name for each in (arguments[0], arguments[4]) if isinstance(each, s.Variable)]
        if len(nodes) < 2:
            return replace(call, name=procedure)
        ends = tuple(s.NodePattern(name, (), None) for name in nodes)
        types = s.DynamicLabels(arguments[1])
        step = s.RelationshipPattern(variable, (), s.Direction.OUT, properties, None, types)
        pattern = s.PathPattern(None, ends, (step,))
        update_maps = (arguments[3], *arguments[5:])
    # The first map is onCreate, and the second onMatch. A call may leave them out.
    created, matched = (_set_items(variable, update_maps[place : place + 1]) for place in (0, 1))
    return s.Merge(pattern, created, matched, position=call.position)


def with_own_values(pattern: s.PathPattern) -> s.PathPattern:
    """Inline a pattern's own properties: after ``(a {x: 1})``, ``a.x`` becomes ``1``."""
    parts = (*pattern.nodes, *pattern.relationships)
    values: dict[s.Expression, s.Expression] = {
        s.Property(s.Variable(part.variable), key): value
        for part in parts
        if not isinstance(part, s.QuantifiedPath)
        if part.variable is not None and isinstance(part.properties, s.MapLiteral)
        for key, value in part.properties.items
        if isinstance(value, (s.Literal, s.Parameter))
    }
    if not values or len(parts) == 1:
        return pattern
    nodes = tuple(_with_values(node, values) for node in pattern.nodes)
    steps = tuple(_with_values(step, values) for step in pattern.relationships)
    return replace(pattern, nodes=nodes, relationships=steps)


def _with_values[Part: (s.NodePattern, s.RelationshipPattern | s.QuantifiedPath)](
    part: Part, values: dict[s.Expression, s.Expression]
) -> Part:
    if isinstance(part, s.QuantifiedPath) or part.properties is None:
        return part
    return replace(part, properties=substitute(part.properties, values))


def _set_items(variable: str, properties: tuple[s.Expression, ...]) -> tuple[s.SetItem, ...]:
    """Build ``SET variable += map`` for the maps passed to a merge procedure. Null sets nothing."""
    none = s.MapLiteral(())
    return tuple(
        s.SetProperties(
            variable,
            value if isinstance(value, s.MapLiteral) else s.FunctionCall("coalesce", (value, none)),
            True,
        )
        for value in properties
        if value != none and not _is_null(value)
    )


def _is_null(value: s.Expression) -> bool:
    return isinstance(value, s.Literal) and value.value is None
