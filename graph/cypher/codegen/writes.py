"""Generates the code for CREATE, MERGE, SET, REMOVE and DELETE.

Each clause collects its input first, writes row after row, and only then gives its rows. So no
clause sees a part of another one's effects. The writes go to an ``Overlay``, which is dropped if
the run falls back.

A function that takes the ``Generator`` ``g`` appends code to it (``generator.py``). The others are
called by the generated code. To *fall back* is to abandon the run, so that the vectorized operators
run the statement. That is how every invalid value gets its error.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.codegen.expressions import evaluate, evaluate_boxed
from rayft.graph.cypher.codegen.generator import ENTITIES, Buffer, Enclosing, Generator, Row, Value
from rayft.graph.cypher.codegen.run import FallbackError, FunctionRun
from rayft.graph.cypher.codegen.source import NotGeneratedError, tuple_of
from rayft.graph.cypher.expressions.labels import given_names
from rayft.graph.cypher.operators.writes.create import one_type
from rayft.graph.cypher.operators.writes.statement_writer import map_of
from rayft.graph.cypher.syntax import Expression, MapLiteral
from rayft.graph.storage.base.names import PROVENANCE_KEYS
from rayft.graph.storage.base.nested_values import has_null_inside
from rayft.graph.storage.overlay import Overlay
from rayft.graph.storage.read_dependencies import Identity, Match, replaced_properties
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.values.references import NodeRef, PathRef, RelationshipRef
from rayft.graph.values.vector import Kind

# The extra cost in steps, compared with the operators, of creating an entity and of changing or
# deleting one. It includes applying the change.
_CREATE_STEPS = 12
_CHANGE_STEPS = 5


# CREATE and MERGE


@contextmanager
def _create(g: Generator, plan: p.Create, enclosing: Enclosing) -> Iterator[Row]:
    input_rows = g.collected(plan.input, enclosing)
    output_rows = Buffer(g, enclosing)
    with input_rows.rows() as row:
        output_rows.append({**row, **_create_entities(g, plan, row, _new_properties(g, plan, row))})
    with output_rows.rows(enclosing.stops) as row:
        yield row


def _new_properties(g: Generator, plan: p.Create | p.Merge, row: Row) -> dict[str, str]:
    """Generate code that computes the property map of each new node and relationship.

    Returns the code for each map, keyed by the entity's Cypher variable.
    """
    maps: dict[str, str] = {}
    entities: tuple[p.CreateNode | p.CreateRelationship, ...] = (*plan.nodes, *plan.relationships)
    for new in entities:
        if new.properties is None:
            maps[new.variable] = "{}"
        elif isinstance(new.properties, MapLiteral):
            g.charge(len(new.properties.items))
            maps[new.variable] = evaluate_boxed(g, new.properties, row)
        else:
            value = evaluate_boxed(g, new.properties, row)
            maps[new.variable] = g.assign(g.call(_checked_properties, "run", value))
    return maps


def _checked_properties(run: FunctionRun, value: Any) -> Mapping[str, Any]:
    """Return the properties that a map, node or relationship gives, or fall back."""
    properties = value if type(value) is dict else map_of(value, run.graph)
    if properties is None:
        raise FallbackError
    run.spend(len(properties))
    return properties


def _create_entities(g: Generator, plan: p.Create | p.Merge, row: Row, maps: dict[str, str]) -> Row:
    """Generate code that creates the nodes and relationships for one row."""
    g.charge(_CREATE_STEPS * len(maps))
    new: Row = {}
    for node in plan.nodes:
        labels = _label_names(g, node.labels, node.names, row)
        code = f"graph.create_node({labels}, {maps[node.variable]}, {isinstance(plan, p.Merge)})"
        new[node.variable] = Value(g.assign(code), Kind.NODE, nullable=False)
    for item in plan.relationships:
        ends = [g.entity({**row, **new}[name], Kind.NODE) for name in (item.source, item.target)]
        _fall_back_if_null(g, ends)
        type_name = g.constant(item.type)
        if item.name is not None:
            type_name = g.call(one_type, _label_names(g, (), (item.name,), row))
        arguments = [type_name, ends[0].code, ends[1].code, maps[item.variable]]
        code = f"graph.create_relationship({', '.join(arguments)}, {isinstance(plan, p.Merge)})"
        new[item.variable] = Value(g.assign(code), Kind.RELATIONSHIP, nullable=False)
    return new


def _fall_back_if_null(g: Generator, values: Sequence[Value]) -> None:
    """Generate code that falls back if one of the values is null."""
    for value in values:
        if value.nullable:
            g.fall_back_if(f"{value.code} is None")


def _label_names(
    g: Generator, fixed: tuple[str, ...], given: Sequence[Expression], row: Row
) -> str:
    """The code of a tuple of labels: the ``fixed`` ones, then the dynamic ones from ``given``."""
    more = [g.call(given_names, evaluate_boxed(g, name, row)) for name in given]
    return " + ".join([g.constant(fixed), *more])


@contextmanager
def _merge(g: Generator, plan: p.Merge, enclosing: Enclosing) -> Iterator[Row]:
    """Generate a MERGE: for each row, collect the matches, and create the pattern if none exists.

    ``plan.path`` is the variable of a named path, followed by those of its nodes and relationships.
    """
    entities: tuple[p.CreateNode | p.CreateRelationship, ...] = (*plan.nodes, *plan.relationships)
    types = [new.name for new in plan.relationships if new.name is not None]
    if any(node.names for node in plan.nodes) and not g.is_piece:
        raise NotGeneratedError("MERGE has dynamic labels")
    names = [new.variable for new in entities] + ([plan.path[0]] if plan.path else [])
    input_rows = g.collected(plan.input, enclosing)
    output_rows = Buffer(g, enclosing)
    with input_rows.rows() as row:
        # Fall back for the values that MERGE refuses, before anything is matched.
        _fall_back_if_null(g, [row[name] for name in plan.bound])
        maps = _new_properties(g, plan, row)
        for each in entities:
            if each.properties is not None:
                g.line(g.call(_refuse_unmatchable, maps[each.variable]))
        for type_expression in types:
            g.line(g.call(one_type, _label_names(g, (), (type_expression,), row)))
        result_rows = g.assign("[]")
        with g.rows(plan.match, Enclosing(row)) as match:
            g.line(f"{result_rows}.append({tuple_of(match[name].code for name in names)})")
        match_count = g.assign(f"len({result_rows})")
        with g.where(f"not {match_count}"):
            new = _create_entities(g, plan, row, maps)
            if plan.path is not None:
                ids = [
                    [g.entity({**row, **new}[n], kind).code for n in part]
                    for part, kind in zip(plan.path[1:], ENTITIES, strict=True)
                ]
                new[plan.path[0]] = Value(g.assign(g.call(PathRef, *map(tuple_of, ids))))
            _update_row(g, plan.on_create, {**row, **new})
            g.line(f"{result_rows}.append({tuple_of(new[name].code for name in names)})")
        merged = {name: Value(g.local(), new[name].kind, nullable=False) for name in names}
        assert all(match[name].kind is value.kind for name, value in merged.items())
        # Loop over the matches, or over the one created pattern.
        with g.plain_loop(tuple_of(value.code for value in merged.values()), result_rows):
            with g.where(f"{g.hoisted('run.read_dependencies')} is not None"):
                _add_read_dependencies(g, plan, {**row, **merged}, maps, match_count)
            with g.where(match_count):
                _update_row(g, plan.on_match, {**row, **merged})
            output_rows.append({**row, **merged})
    with output_rows.rows(enclosing.stops) as row:
        yield row


def _add_read_dependencies(
    g: Generator, plan: p.Merge, row: Row, maps: dict[str, str], match_count: str
) -> None:
    """Generate code that does for one row what ``MergeOperator._read_dependencies`` does.

    ``match_count`` is the variable with the number of matches. A match records the entities that
    were found. A creation records which entities must not be duplicated.
    """
    entities: tuple[p.CreateNode | p.CreateRelationship, ...] = (*plan.nodes, *plan.relationships)
    for each in entities:
        keys = g.call(tuple, maps[each.variable])
        # ``pattern`` is the code for: whether the entity is a node, its labels, and its keys.
        if isinstance(each, p.CreateNode):
            pattern = "True", _label_names(g, each.labels, each.names, row), keys
            identity = None if plan.relationships else g.call(Identity, *pattern)
        else:
            pattern = "False", "()", keys
            identity = g.constant(Identity(False, (each.type,))) if plan.undirected else None
        with g.where(match_count):
            g.line(f"run.add_read_dependency({g.call(Match, *pattern, row[each.variable].code)})")
        if identity is not None:
            with g.where(f"not {match_count}"):
                g.line(f"run.add_read_dependency({identity})")


def _refuse_unmatchable(properties: Mapping[str, Any]) -> None:
    """Fall back if a property of a MERGE is or contains null, or is NaN, and so matches nothing."""
    for value in properties.values():
        if (kind := type(value)) is int or kind is str:
            continue
        if value is None or (kind is float and value != value):
            raise FallbackError
        if (kind is dict or kind is list) and has_null_inside(value):
            raise FallbackError


# SET and REMOVE


@contextmanager
def _update(g: Generator, plan: p.Update, enclosing: Enclosing) -> Iterator[Row]:
    rows = g.collected(plan.input, enclosing)
    with rows.rows() as row:
        _update_row(g, plan.items, row)
    with rows.rows(enclosing.stops) as row:
        yield row


def _update_row(g: Generator, items: tuple[p.UpdateItem, ...], row: Row) -> None:
    """Generate code that applies SET and REMOVE items to one row.

    Consecutive assignments to one entity compute all their values before any is written.
    """
    for group in p.Update(p.Argument(), items).simultaneous():
        subject = evaluate(g, group[0].subject, row)
        with g.where_present(subject):
            g.charge(_CHANGE_STEPS * len(group))
            if group[0].action in ("add_labels", "remove_labels"):
                _change_labels(g, group[0], g.entity(subject, Kind.NODE), row)
                continue
            maps = [_new_values(g, item, row) for item in group]
            of_node, owner = _entity_kind_and_id(g, subject)
            if group[0].action == "replace":
                with g.where(f"{g.hoisted('run.read_dependencies')} is not None"):
                    g.line(
                        f"run.add_read_dependency({g.call(replaced_properties, of_node, owner)})"
                    )
                maps = [g.call(_replacement_changes, "graph", of_node, owner, maps[0])]
            elif _keys_differ(group):
                # Join the code of the one-entry maps, without their braces, into a single map.
                maps = [f"{{{', '.join([values[1:-1] for values in maps])}}}"]
            for values in maps:
                g.line(f"graph.set_values({of_node}, {owner}, {values})")


def _keys_differ(items: tuple[p.UpdateItem, ...]) -> bool:
    """Whether the items set properties of different, fixed keys, so that one map holds them all."""
    return len({item.key for item in items if item.action == "property"}) == len(items)


def _change_labels(g: Generator, item: p.UpdateItem, node: Value, row: Row) -> None:
    label = g.local()
    with g.loop(label, _label_names(g, item.labels, item.names, row)):
        g.line(f"graph.set_label({node.code}, {label}, {item.action == 'add_labels'})")


def _new_values(g: Generator, item: p.UpdateItem, row: Row) -> str:
    """The code of a map with the properties that an item sets."""
    assert item.value is not None
    value = evaluate_boxed(g, item.value, row)
    if item.action == "property":
        return f"{{{g.constant(item.key)}: {value}}}"
    if item.action == "dynamic_property":
        return f"{{{g.call(_checked_key, evaluate_boxed(g, item.names[0], row))}: {value}}}"
    values = g.assign(g.call(_checked_properties, "run", value))
    g.charge(f"{_CHANGE_STEPS} * len({values})")
    return values


def _checked_key(name: Any) -> str:
    if type(name) is not str:
        raise FallbackError
    return name


def _entity_kind_and_id(g: Generator, subject: Value) -> tuple[str, str]:
    """Return two Python expressions: whether ``subject`` is a node, and its id."""
    if subject.kind in ENTITIES:
        return str(subject.kind is Kind.NODE), subject.code
    g.fall_back_if(f"type({subject.code}) not in (NodeRef, RelationshipRef)")
    return f"type({subject.code}) is NodeRef", f"{subject.code}.id"


def _replacement_changes(
    graph: GraphReads, of_node: bool, owner: int, values: Mapping[str, Any]
) -> dict[str, Any]:
    """The changes for ``SET n = map``: the map, with null for each property that it lacks."""
    present = graph.node_properties(owner) if of_node else graph.relationship_properties(owner)
    removed = [key for key in present if key not in values and key not in PROVENANCE_KEYS]
    return {**dict.fromkeys(removed), **values}


# DELETE


@contextmanager
def _delete(g: Generator, plan: p.Delete, enclosing: Enclosing) -> Iterator[Row]:
    rows = g.collected(plan.input, enclosing)
    values = g.assign("[]")
    with rows.rows() as row:
        for expression in plan.expressions:
            g.line(f"{values}.append({evaluate_boxed(g, expression, row)})")
    g.line(g.call(_delete_all, "run", values, str(plan.detach)))
    with rows.rows(enclosing.stops) as row:
        yield row


def _delete_all(run: FunctionRun, values: list[Any], detach: bool) -> None:
    """Delete the entities and paths among ``values``: first relationships, and then nodes."""
    graph = run.graph
    assert isinstance(graph, Overlay)
    # A fast path for deleting one relationship.
    if len(values) == 1 and type(only := values[0]) is RelationshipRef:
        run.spend(_CHANGE_STEPS)
        if graph.has_relationship(only.id):
            graph.delete_relationship(only.id)
        return
    nodes: set[int] = set()
    relationships: set[int] = set()
    for value in values:
        if type(value) is PathRef:
            nodes.update(value.nodes)
            relationships.update(value.relationships)
        elif type(value) is NodeRef or type(value) is RelationshipRef:
            (nodes if type(value) is NodeRef else relationships).add(value.id)
        elif value is not None:
            raise FallbackError
    if not (nodes or relationships):
        return
    live = sorted(filter(graph.has_node, nodes))
    run.spend(_CHANGE_STEPS * (len(live) + len(relationships)))
    if detach:
        for node in live:
            attached = graph.expander("both", None)(node)[0]
            run.expect(range(_CHANGE_STEPS * len(attached)))
            run.spend(_CHANGE_STEPS * len(attached))
            relationships.update(attached)
    for relationship in sorted(filter(graph.has_relationship, relationships)):
        graph.delete_relationship(relationship)
    for node in live:
        graph.delete_node(node)


PRODUCERS = {p.Create: _create, p.Merge: _merge, p.Update: _update, p.Delete: _delete}
