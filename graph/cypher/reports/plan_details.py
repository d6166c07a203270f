"""Formats plan nodes as Cypher text, for the ``Details`` column of EXPLAIN and PROFILE.

A kind of node that ``_DETAILS`` does not list has no details, because its name says everything.
"""

from collections.abc import Callable, Iterable
from typing import Any

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.reports.expression_text import column_text as name
from rayft.graph.cypher.reports.expression_text import expression_text as text
from rayft.graph.cypher.reports.expression_text import label_term_text, labels_text, listed
from rayft.graph.cypher.syntax.clauses import LOAD_CSV
from rayft.graph.cypher.syntax.literals import cypher_name
from rayft.graph.cypher.syntax.variables import all_of
from rayft.graph.storage.base.nested_values import dotted

INDEXED = (p.IndexArea, p.IndexIn, p.IndexRange, p.IndexSearch, p.IndexSeek)
_Indexed = p.IndexArea | p.IndexIn | p.IndexRange | p.IndexSearch | p.IndexSeek


def details(node: p.Plan) -> str:
    """The details of one node, without those of its inputs."""
    method = _DETAILS.get(type(node))
    return "" if method is None else method(node)


def arrow(
    types: tuple[str, ...], direction: s.Direction, variable: str | None = None, suffix: str = ""
) -> str:
    """Format a relationship pattern, such as ``-[r:A|B*1..3]->``."""
    named = ":" + "|".join(map(cypher_name, types)) if types else ""
    left = "<-" if direction is s.Direction.IN else "-"
    right = "->" if direction is s.Direction.OUT else "-"
    return f"{left}[{name(variable)}{named}{suffix}]{right}"


def _words(*parts: str) -> str:
    """Join the parts that are not empty with spaces."""
    return " ".join(filter(None, parts))


def _clause(keyword: str, expression: s.Expression | None) -> str:
    return "" if expression is None else f"{keyword} {text(expression)}"


def _names(names: Iterable[str | None]) -> str:
    return ", ".join(map(name, filter(None, names)))


# scans


def _scan(variable: str, labels: str, values: Iterable[tuple[str, s.Expression]]) -> str:
    entries = tuple(values)
    return _words(name(variable) + labels, text(s.MapLiteral(entries)) if entries else "")


def _dynamic(node: p.DynamicLabelScan | p.DynamicTypeScan) -> str:
    return ":" + label_term_text(s.DynamicLabels(node.names, node.every))


def _index(node: _Indexed) -> str:
    kind = "POINT" if isinstance(node, p.IndexArea) else "RANGE"
    if isinstance(node, p.IndexSearch):
        kind = node.kind.upper()
    entity = name(node.variable) + labels_text([node.label])
    description = f"{kind} INDEX {entity}({', '.join(_index_tests(node))})"
    if isinstance(node, p.IndexRange) and node.ordered:
        description += " DESC" if node.descending else " ASC"
        description += ", reduced by a semi-join" if node.reducers else ""
    return description


def _index_tests(node: _Indexed) -> list[str]:
    """The conditions of an index lookup, as text."""
    if isinstance(node, p.IndexArea):
        first, second = map(text, node.values)
        if node.shape == "distance":
            return [f"{node.key} within {second} of {first}"]
        return [f"{node.key} from {first} to {second}"]
    if isinstance(node, p.IndexSeek):
        return [f"{dotted(k)} = {text(v)}" for k, v in zip(node.keys, node.values, strict=True)]
    if isinstance(node, p.IndexIn):
        return [f"{dotted(node.key)} IN {text(node.values)}"]
    if isinstance(node, p.IndexSearch):
        return [f"{node.key} {node.comparison} {text(node.value)}"]
    keys = tuple(map(dotted, node.keys))
    tests = _range_tests(keys, node.range)
    if node.branches:
        branches = [" AND ".join(_range_tests(keys, branch)) for branch in node.branches]
        tests.append(" OR ".join(branches))
    return tests or list(keys)


def _range_tests(keys: tuple[str, ...], part: p.KeyRange) -> list[str]:
    tests = [] if part.guard is None else [text(part.guard)]
    tests += [f"{k} = {text(v)}" for k, v in zip(keys, part.equal, strict=False)]
    for comparison, value in (
        (">=" if part.low_inclusive else ">", part.low),
        ("<=" if part.high_inclusive else "<", part.high),
        ("STARTS WITH", part.prefix),
    ):
        if value is not None:
            tests.append(f"{keys[len(part.equal)]} {comparison} {text(value)}")
    return tests


def _count_store(node: p.CountStore) -> str:
    if node.what == "property":
        counted = f"n.{cypher_name(node.label or '')}"
    elif node.what == "node":
        counted = f" ({labels_text(filter(None, [node.label]))}) "
    else:
        direction = s.Direction.BOTH if node.what == "end" else s.Direction.OUT
        counted = f" (){arrow(node.types, direction)}() "
    return f"count({counted}) AS {name(node.name)}"


# patterns and paths


def _step(node: Any, relationship: str | None, suffix: str = "") -> str:
    between = arrow(node.types, node.direction, relationship, suffix)
    return f"({name(node.source)}){between}({name(node.target)})"


def _hops(node: Any) -> str:
    return f"*{node.minimum}..{'' if node.maximum is None else node.maximum}"


def _search(node: p.VariableExpand | p.ShortestPath) -> str:
    pair_test = node.pair_test if isinstance(node, p.VariableExpand) else None
    test = all_of(filter(None, (node.test, pair_test)))
    return _words(_step(node, node.relationship, _hops(node)), _clause("WHERE", test))


def _fold(fold: p.PathFold) -> str:
    if fold == p.PATH_LENGTH:
        return "length"
    word = {"+": "sum", "*": "product"}.get(fold.operator, fold.operator)
    return f"{word} of {text(fold.term)}"


def _summary(node: p.PathSummary) -> str:
    aggregates = [f"{measure.wanted.value}({_fold(measure.fold)})" for measure in node.measures]
    aggregates += ["count(*)"] if node.count else []
    return ", ".join(aggregates) or ("distinct steps" if node.step_lists else "distinct ends")


def _counted(node: p.CountMatches) -> str:
    """Format a ``CountMatches`` step: its pattern, conditions, grouping nodes and aggregates."""
    pattern = node.pattern
    paths: list[str] = []
    tests = [name(variable) + labels_text((label,)) for variable, label in pattern.labels]
    tests += [f"{name(one)} <> {name(other)}" for one, other in pattern.unequal]
    for link in pattern.links:
        path = _step(link, link.relationship if link.tests else None)
        link_tests = " AND ".join(map(text, link.tests))
        if link.role == "each":
            paths.append(path)
            tests += [link_tests] if link_tests else []
        else:
            negation = "NOT" if link.role == "none" else ""
            tests.append(
                _words(negation, "EXISTS {", path, link_tests and f"WHERE {link_tests}", "}")
            )
    where = " AND ".join(tests)
    aggregates = [] if node.weight is None else [f"count(*) AS {name(node.weight)}"]
    aggregates += [f"{m.function}({text(m.value)}) AS {name(m.name)}" for m in node.measures]
    kept = ", ".join(filter(None, [_names(node.outputs), *aggregates]))
    return _words(", ".join(paths), where and f"WHERE {where}", kept and f"WITH {kept}")


def _ends(node: p.ExpandEnds) -> str:
    between = "()".join(arrow(hop.types, hop.direction) for hop in node.hops)
    return f"({name(node.source)}){between}({name(node.target)})"


def _path(node: p.BuildPath) -> str:
    steps = zip(node.relationships, node.nodes[1:], strict=True)
    rest = "".join(f"-[{name(relationship)}]-({name(end)})" for relationship, end in steps)
    return f"{name(node.variable)} = {'ACYCLIC ' * node.acyclic}({name(node.nodes[0])}){rest}"


def _repeat(node: p.Repeat) -> str:
    times = f"{{{node.minimum},{'' if node.maximum is None else node.maximum}}}"
    once = f"(({name(node.begin)})...({name(node.end)}))"
    return f"({name(node.source)}) {once}{times} ({name(node.target)})"


def _selector(node: p.SelectPaths) -> str:
    ends = "...".join(f"({name(end)})" for end in node.ends)
    return _words(name(node.path), "= SHORTEST", text(node.count), "GROUPS" * node.groups, ends)


# rows


def _items(items: Iterable[tuple[str, s.Expression]]) -> list[str]:
    return [_named(text(expression), column) for column, expression in items]


def _named(value: str, column: str) -> str:
    return value if value in (column, name(column)) else f"{value} AS {name(column)}"


def _aggregate(item: p.AggregateItem) -> str:
    call = f"{item.function}({'DISTINCT ' * item.distinct}{listed(item.arguments) or '*'})"
    return _named(call, item.name)


def _order(node: p.Sort | p.Top) -> str:
    return ", ".join(f"{name(column)} {'DESC' if down else 'ASC'}" for column, down in node.items)


def _window(node: p.Limit | p.Shortlist | p.Top) -> str:
    return _words(_clause("SKIP", node.skip), _clause("LIMIT", node.limit))


def _call(node: p.ProcedureCall) -> str:
    if node.name == LOAD_CSV:
        return f"{text(node.arguments[0])} AS {name(node.yields[0][1])}" if node.yields else ""
    yields = ", ".join(_named(cypher_name(field), column) for field, column in node.yields)
    call = f"{node.name.removeprefix(p.HIDDEN)}({listed(node.arguments)})"
    return _words(call, yields and f"YIELD {yields}")


def _roll_up(node: p.RollUp) -> str:
    returned = f"RETURN {name(node.value)}" if node.value else ""
    return _words(node.mode.upper(), "{ ...", returned, "} AS", name(node.name))


def _join(node: p.HashJoin) -> str:
    pairs = zip(node.left_keys, node.right_keys, strict=True)
    return " AND ".join(text(s.Binary("=", left, right)) for left, right in pairs)


# writes


def _created(node: p.Create | p.Merge) -> str:
    parts = []
    for new in node.nodes:
        labels = labels_text(new.labels) + "".join(f":$({text(each)})" for each in new.names)
        parts.append(f"({_words(name(new.variable) + labels, text(new.properties))})")
    for step in node.relationships:
        kind = cypher_name(step.type) if step.name is None else f"$({text(step.name)})"
        inside = _words(f"{name(step.variable)}:{kind}", text(step.properties))
        head = "-" if isinstance(node, p.Merge) and node.undirected else "->"
        parts.append(f"({name(step.source)})-[{inside}]{head}({name(step.target)})")
    return ", ".join(parts)


def _update(item: p.UpdateItem) -> str:
    subject = text(item.subject)
    if item.action in ("add_labels", "remove_labels"):
        labels = labels_text(item.labels) + "".join(f":$({text(each)})" for each in item.names)
        return f"{'SET' if item.action == 'add_labels' else 'REMOVE'} {subject}{labels}"
    if item.action == "property":
        subject += "." + cypher_name(item.key)
    subject += "".join(f"[{text(key)}]" for key in item.names)
    if item.value is None:
        return f"REMOVE {subject}"
    return f"SET {subject} {'+=' if item.action == 'merge' else '='} {text(item.value)}"


def _merge(node: p.Merge) -> str:
    on_create = [f"ON CREATE {_update(item)}" for item in node.on_create]
    return _words(_created(node), *on_create, *[f"ON MATCH {_update(i)}" for i in node.on_match])


_DETAILS: dict[type, Callable[[Any], str]] = {
    p.AllNodesScan: lambda n: _scan(n.variable, "", filter(None, [n.equal])),
    p.NodeLabelScan: lambda n: _scan(n.variable, labels_text([n.label]), filter(None, [n.equal])),
    p.DynamicLabelScan: lambda n: _scan(n.variable, _dynamic(n), n.values),
    p.DynamicTypeScan: lambda n: f"()-[{name(n.variable)}{_dynamic(n)}]->()",
    p.RelationshipScan: lambda n: _step(n, n.variable),
    p.IdSeek: lambda n: f"id({name(n.variable)}) {'IN' if n.many else '='} {text(n.value)}",
    p.AccessUnion: lambda n: name(n.variable),
    p.CountStore: _count_store,
    p.Gather: lambda n: f"by {n.entity}s {labels_text([n.label] if n.label else [])}".rstrip(),
    p.InPart: lambda n: name(n.variable),
    **dict.fromkeys(INDEXED, _index),
    p.Expand: lambda n: _step(n, n.relationship),
    p.BoundRelationship: lambda n: _step(n, n.variable, _hops(n) * n.many),
    p.Degree: lambda n: f"({name(n.source)}){arrow(n.types, n.direction)}()",
    p.CountMatches: _counted,
    p.ExpandEnds: _ends,
    p.VariableExpand: _search,
    p.ShortestPath: _search,
    p.BestPaths: lambda n: f"{_fold(n.fold)} {'DESC' if n.descending else 'ASC'}",
    p.CommonEnds: lambda n: f"{name(n.target)} of {_names(n.sources)}",
    p.OnCycle: lambda n: _step(n, None, "*"),
    p.PathSummary: _summary,
    p.BuildPath: _path,
    p.Repeat: _repeat,
    p.SelectPaths: _selector,
    p.StepNodes: lambda n: _names((n.begins, n.ends)),
    p.AsEntity: lambda n: f"{name(n.variable)} :: {'NODE' if n.node else 'RELATIONSHIP'}",
    p.Filter: lambda n: text(n.predicate),
    p.Project: lambda n: ", ".join(_items(n.items)),
    p.Extend: lambda n: ", ".join(_items(n.items)),
    p.Aggregation: lambda n: ", ".join([*_items(n.keys), *map(_aggregate, n.aggregates)]),
    p.Distinct: lambda n: _names(n.names),
    p.Recall: lambda n: _names(n.names),
    p.Union: lambda n: _names(n.names),
    p.Sort: _order,
    p.Top: lambda n: _words(_order(n), _window(n)),
    p.Shortlist: lambda n: _words(text(n.score), _window(n)),
    p.Limit: _window,
    p.Unwind: lambda n: f"{text(n.source)} AS {name(n.variable)}",
    p.ProcedureCall: _call,
    p.WritingCall: _call,
    p.Optional: lambda n: _names(column for column, _ in n.nulls),
    p.SemiApply: lambda n: "NOT " * n.negated + "EXISTS { ... }",
    p.RollUp: _roll_up,
    p.HashJoin: _join,
    p.Memoize: lambda n: _names(n.keys) + (f"; by {text(n.equal[1])}" if n.equal else ""),
    p.Apply: lambda n: f"sees {_names(n.imports)}" if n.imports else "",
    p.Create: _created,
    p.Update: lambda n: " ".join(map(_update, n.items)),
    p.Delete: lambda n: listed(n.expressions),
    p.Merge: _merge,
}
