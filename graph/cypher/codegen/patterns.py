"""Generates the code for expansions: single hops, chains, and variable-length paths.

For one input row, rows come in the same order as from the vectorized operators: relationships in
storage order, and variable-length paths in order of length.

A function that takes the ``Generator`` ``g`` appends code to it. Most are *producers*: context
managers that open the loops of a plan node, and yield the variables of its row (``generator.py``).
The other functions are called by the generated code. A *piece* is a batch of rows of a large write
(``pieces.py``).

``PRODUCERS`` maps each plan node to its function. For example, ``(a)-[r]->(b)`` becomes in essence
``for r, b in zip(*expander(a))``, where an *expander* returns the ids of a node's relationships and
neighbours. ``plan.into`` means that the target node is already bound. ``plan.distinct_from`` names
the relationships that the pattern has already used.
"""

from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from itertools import chain
from typing import Any

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.columns import bound_by
from rayft.graph.cypher.algebra.effects import is_random
from rayft.graph.cypher.algebra.properties import below_run
from rayft.graph.cypher.codegen.embedded import embedded
from rayft.graph.cypher.codegen.expressions import condition, evaluate_boxed
from rayft.graph.cypher.codegen.generator import Enclosing, Generator, Row, Value
from rayft.graph.cypher.codegen.repeated_search import EXPAND_STEPS, RepeatedSearch
from rayft.graph.cypher.codegen.run import FunctionRun
from rayft.graph.cypher.codegen.shortest import shortest_path
from rayft.graph.cypher.codegen.source import tuple_of
from rayft.graph.cypher.operators.expand import DIRECTIONS
from rayft.graph.cypher.operators.rows import path_through
from rayft.graph.cypher.plan.walk import is_recheck, stacked, steps_of
from rayft.graph.cypher.planner.access_paths.conditions import equal_sides
from rayft.graph.cypher.syntax import Expression, Literal, PathMode, Property, Variable
from rayft.graph.cypher.syntax.trees import variables_in
from rayft.graph.cypher.syntax.variables import free_variables
from rayft.graph.storage.neighbour_tables import NeighbourTables
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.storage.reading.single import OPPOSITE
from rayft.graph.values.references import PathRef, RelationshipRef
from rayft.graph.values.vector import Kind


def _node(code: str) -> Value:
    return Value(code, Kind.NODE, nullable=False)


def _relationship(code: str) -> Value:
    return Value(code, Kind.RELATIONSHIP, nullable=False)


def _direction_and_types(plan: Any) -> tuple[str, tuple[str, ...] | None]:
    """The direction and relationship types of an expansion, as the storage takes them."""
    return DIRECTIONS[plan.direction], plan.types or None


def _with_columns(row: Row, *columns: tuple[str | None, Value]) -> Row:
    """Add columns to a row, leaving out those without a name."""
    return {**row, **{name: value for name, value in columns if name is not None}}


@contextmanager
def _loop_over_relationships(
    g: Generator, plan: Any, node: str, stops: tuple[str, ...] = (), *, only_ends: bool = False
) -> Iterator[tuple[str, str]]:
    """Generate a loop over a node's relationships. Yield its (relationship, neighbour) variables.

    With ``only_ends``, the generated code does not assign the relationship variable.
    """
    relationships, neighbours, relationship, neighbour = (g.local() for _ in range(4))
    if g.repeats:
        g.charge(EXPAND_STEPS)
    expander = g.accessor("expander", *_direction_and_types(plan))
    g.line(f"{relationships}, {neighbours} = {expander}({node})")
    pairs = f"{relationship}, {neighbour}", f"zip({relationships}, {neighbours})"
    targets, items = (neighbour, neighbours) if only_ends else pairs
    with g.loop(targets, items, stops, sized=neighbours):
        yield relationship, neighbour


def _uniqueness_tests(g: Generator, relationship: str, names: Sequence[str], row: Row) -> list[str]:
    """Return Python conditions that ``relationship`` is in none of the columns ``names``."""
    return [
        f"{relationship} != {row[name].code}"
        if row[name].kind is Kind.RELATIONSHIP
        else g.call(_not_among, relationship, row[name].code)
        for name in names
    ]


def _not_among(relationship: int, used: Any) -> bool:
    if type(used) is RelationshipRef:
        return used.id != relationship
    return used is None or all(reference.id != relationship for reference in used)


# one relationship


def _expand(g: Generator, plan: p.Expand, enclosing: Enclosing) -> AbstractContextManager[Row]:
    return (_expand_into if plan.into else _expand_all)(g, plan, enclosing)


@contextmanager
def _expand_all(g: Generator, plan: p.Expand, enclosing: Enclosing) -> Iterator[Row]:
    """Generate an expansion along one relationship.

    Dynamic types (``plan.names``) are ignored here, because a later filter in the plan tests them.
    """
    with g.rows(plan.input, enclosing) as row:
        source = g.entity(row[plan.source], Kind.NODE)
        only_ends = plan.relationship is None and not plan.distinct_from
        with (
            g.where_present(source),
            _loop_over_relationships(
                g, plan, source.code, enclosing.stops, only_ends=only_ends
            ) as (
                relationship,
                neighbour,
            ),
            g.where(*_uniqueness_tests(g, relationship, plan.distinct_from, row)),
        ):
            yield _with_columns(
                row,
                (plan.relationship, _relationship(relationship)),
                (plan.target, _node(neighbour)),
            )


def expand_by_value(
    g: Generator, plan: p.Filter, enclosing: Enclosing
) -> AbstractContextManager[Row] | None:
    """In a piece, generate an expansion with equalities on properties as a lookup in a table.

    Each row would otherwise test all relationships of a hub again. Returns None for other plans.
    """
    if not g.is_piece:
        return None
    step, above = below_run(_without_memo(plan), p.Filter, p.Prune)
    tests = [each.predicate for each in above if type(each) is p.Filter and not is_recheck(each)]
    if not isinstance(step, p.Expand) or is_random(tuple(tests)):
        return None
    new_variables = bound_by(step)
    # Maps (whether the property is of the neighbour and not the relationship, key) to its value.
    equal: dict[tuple[bool, str], Expression] = {}
    for side, value in chain(*map(equal_sides, tests)):
        match side:
            case Property(Variable(name), key) if name in new_variables:
                if new_variables.isdisjoint(free_variables(value)):
                    equal[name == step.target, key] = value
    return _lookup_by_value(g, step, equal, tests, enclosing) if equal else None


def _without_memo(plan: p.Filter) -> p.Plan:
    """Put the steps of a ``Memoize`` below some filters in its place."""
    memo, filters = below_run(plan, p.Filter)
    if not isinstance(memo, p.Memoize):
        return plan
    steps = [step for step in steps_of(memo.inner) if not isinstance(step, p.Prune)]
    return stacked([*steps, *filters], memo.input)


@contextmanager
def _lookup_by_value(
    g: Generator,
    plan: p.Expand,
    equal: dict[tuple[bool, str], Expression],
    tests: list[Expression],
    enclosing: Enclosing,
) -> Iterator[Row]:
    """Generate the lookup for ``expand_by_value``. Its candidates must still pass all ``tests``."""
    shape = map(g.constant, (*_direction_and_types(plan), tuple(equal)))
    tables = g.initial(g.call(NeighbourTables, "graph", *shape, "run.take_time"))
    relationship = g.local()
    neighbour = g.local()
    with g.rows(plan.input, enclosing) as row, ExitStack() as blocks:
        known = (plan.source, plan.target) if plan.into else (plan.source,)
        nodes = [g.entity(row[name], Kind.NODE) for name in known if name is not None]
        blocks.enter_context(g.where_present(*nodes))
        values = tuple_of([evaluate_boxed(g, value, row) for value in equal.values()])
        g.charge(EXPAND_STEPS)
        find = NeighbourTables.candidates_between if plan.into else NeighbourTables.candidates
        pairs = g.assign(g.call(find, tables, *[node.code for node in nodes], values))
        blocks.enter_context(g.loop(f"{relationship}, {neighbour}", pairs, enclosing.stops, pairs))
        blocks.enter_context(g.where(*_uniqueness_tests(g, relationship, plan.distinct_from, row)))
        target = None if plan.into else plan.target
        extended_row = _with_columns(
            row, (plan.relationship, _relationship(relationship)), (target, _node(neighbour))
        )
        for test in tests:
            blocks.enter_context(g.where(condition(g, test, extended_row)))
        yield extended_row


@contextmanager
def _expand_into(g: Generator, plan: p.Expand, enclosing: Enclosing) -> Iterator[Row]:
    """Generate a loop over the relationships between two bound nodes."""
    assert plan.target is not None
    with g.rows(plan.input, enclosing) as row:
        source, target = (g.entity(row[name], Kind.NODE) for name in (plan.source, plan.target))
        with g.where_present(source, target):
            relationships = g.local()
            looked_at = g.local()
            relationship = g.local()
            between = g.accessor("connector", *_direction_and_types(plan))
            g.line(f"{relationships}, {looked_at} = {between}({source.code}, {target.code})")
            g.charge(f"({looked_at} >> 4) + {EXPAND_STEPS}")
            with (
                g.loop(relationship, relationships, enclosing.stops),
                g.where(*_uniqueness_tests(g, relationship, plan.distinct_from, row)),
            ):
                yield _with_columns(row, (plan.relationship, _relationship(relationship)))


@contextmanager
def _degree(g: Generator, plan: p.Degree, enclosing: Enclosing) -> Iterator[Row]:
    with g.rows(plan.input, enclosing) as row:
        source = g.entity(row[plan.source], Kind.NODE)
        direction_and_types = ", ".join(map(g.constant, _direction_and_types(plan)))
        g.charge(EXPAND_STEPS)
        degree = f"graph.node_degree({source.code}, {direction_and_types})"
        count = g.assign(f"{g.unless_null(degree, source)} or 0")
        # Unless the plan wants every row, drop those whose count is 0.
        with g.where(*([] if plan.every else [count])):
            yield {**row, plan.name: Value(count, nullable=False)}


def _bound_relationship(
    g: Generator, plan: p.BoundRelationship, enclosing: Enclosing
) -> AbstractContextManager[Row]:
    return (embedded if plan.many else _ends_of_relationship)(g, plan, enclosing)


@contextmanager
def _ends_of_relationship(
    g: Generator, plan: p.BoundRelationship, enclosing: Enclosing
) -> Iterator[Row]:
    """Generate code that binds the end nodes of a bound relationship, or checks bound ones."""
    with g.rows(plan.input, enclosing) as row:
        relationship = g.entity(row[plan.variable], Kind.RELATIONSHIP)
        pairs = g.call(
            _matching_ends, "graph", relationship.code, *map(g.constant, _direction_and_types(plan))
        )
        source = g.local()
        target = g.local()
        ends = ((plan.source, plan.source_bound, source), (plan.target, plan.target_bound, target))
        end_checks = [
            f"{end} == {g.entity(row[n], Kind.NODE).code}" for n, bound, end in ends if bound
        ]
        end_checks += [f"{source} == {target}"] if plan.source == plan.target else []
        with g.loop(f"{source}, {target}", pairs, enclosing.stops), g.where(*end_checks):
            yield {**row, **{name: _node(end) for name, bound, end in ends if not bound}}


def _matching_ends(
    graph: GraphReads, relationship: int | None, direction: str, types: tuple[str, ...] | None
) -> list[tuple[int, int]]:
    """The (left node, right node) pairs with which a relationship matches a pattern."""
    if relationship is None or not graph.has_relationship(relationship):
        return []
    type_name, source, target = _type_and_ends(graph, relationship)
    if types is not None and type_name not in types:
        return []
    if direction == "both" and source != target:
        return [(source, target), (target, source)]
    return [(target, source) if direction == "in" else (source, target)]


# several relationships


@contextmanager
def _expand_ends(g: Generator, plan: p.ExpandEnds, enclosing: Enclosing) -> Iterator[Row]:
    """Generate nested loops that collect a chain's distinct end nodes, and a loop over those."""
    with g.rows(plan.input, enclosing) as row:
        source = g.entity(row[plan.source], Kind.NODE)
        with g.where_present(source):
            end_nodes = g.assign("set()")
            node = source.code
            walked: list[str] = []
            with ExitStack() as hops:
                for hop in plan.hops:
                    relationship, node = hops.enter_context(_loop_over_relationships(g, hop, node))
                    hops.enter_context(
                        g.where(*[f"{relationship} != {walked[i]}" for i in hop.others])
                    )
                    walked.append(relationship)
                g.line(f"{end_nodes}.add({node})")
            end = g.local()
            with g.loop(end, f"sorted({end_nodes})", enclosing.stops):
                yield {**row, plan.target: _node(end)}


def _variable_expand(
    g: Generator, plan: p.VariableExpand, enclosing: Enclosing
) -> AbstractContextManager[Row]:
    reads_path_so_far = plan.test is not None and {p.WALKED, p.WEIGHT} & variables_in(plan.test)
    if reads_path_so_far or plan.mode is PathMode.ACYCLIC:
        return embedded(g, plan, enclosing)
    return _variable_length_search(g, plan, enclosing)


@contextmanager
def _variable_length_search(
    g: Generator, plan: p.VariableExpand, enclosing: Enclosing
) -> Iterator[Row]:
    # If only the end nodes matter, visit each node once instead of enumerating the paths.
    needs_only_ends = plan.reach and plan.minimum <= 1 and plan.ends_like_walks
    search = _reachable_nodes if needs_only_ends else _trails
    with g.rows(plan.input, enclosing) as row:
        source = g.entity(row[plan.source], Kind.NODE)
        exists = [f"graph.has_node({source.code})"] if plan.minimum == 0 else []
        target = g.entity(row[plan.target], Kind.NODE) if plan.into else None
        if needs_only_ends and target is not None and _may_share_search(g, plan):
            expander = g.accessor("expander", *_direction_and_types(plan))
            lengths = map(g.constant, (plan.minimum, plan.maximum))
            shared = g.initial(g.call(RepeatedSearch, "run", expander, *lengths))
            reaches = g.call(RepeatedSearch.reaches, shared, source.code, target.code)
            with g.where_present(source, target), g.where(*exists, reaches):
                yield {**row, plan.target: _node(target.code)}
            return
        with (
            g.where_present(source),
            g.where(*exists),
            search(g, plan, row, source.code, enclosing.stops) as (node, added),
            g.where(*([] if target is None else [f"{node} == {target.code}"])),
        ):
            yield {**row, plan.target: _node(node), **added}


def _may_share_search(g: Generator, plan: p.VariableExpand) -> bool:
    """Whether what a search reaches depends only on its source, and its lengths are not needed."""
    depends_on_row = plan.test is not None or plan.distinct_from or plan.longest is not None
    return g.is_read_only and not depends_on_row and plan.length is None


@contextmanager
def _allowed_steps(
    g: Generator, plan: p.VariableExpand, row: Row, node: str
) -> Iterator[tuple[str, str]]:
    """Generate a loop over the relationships that may extend a path ending at ``node``."""
    with (
        _loop_over_relationships(g, plan, node) as (relationship, neighbour),
        g.where(*_uniqueness_tests(g, relationship, plan.distinct_from, row)),
    ):
        # ``plan.test`` reads the relationship and its two nodes under these reserved names.
        left, right = (neighbour, node) if plan.reverse else (node, neighbour)
        step = {
            **row,
            p.EDGE: _relationship(relationship),
            p.FROM: _node(left),
            p.STEP: _node(right),
        }
        with g.where(*([] if plan.test is None else [condition(g, plan.test, step)])):
            yield relationship, neighbour


def _extension_conditions(
    g: Generator, plan: p.VariableExpand, hops: str, stops: tuple[str, ...]
) -> list[str]:
    """Return the Python conditions under which a path of length ``hops`` is extended further."""
    conditions = [f"not ({stop})" for stop in stops]
    if plan.maximum is not None:
        conditions.append(f"{hops} < {g.constant(plan.maximum)}")
    if plan.longest is not None:
        # ``longest`` is a pair of an upper bound on the length, and whether it is inclusive.
        bound = evaluate_boxed(g, plan.longest[0], {})
        g.fall_back_if(f"type({bound}) is not int")
        conditions.append(f"{hops} + 1 {'<=' if plan.longest[1] else '<'} {bound}")
    return conditions


@contextmanager
def _trails(
    g: Generator, plan: p.VariableExpand, row: Row, source: str, stops: tuple[str, ...]
) -> Iterator[tuple[str, Row]]:
    """Generate code that enumerates all trails from a node, breadth-first."""
    # Each entry is a path's end node and its relationships. The loop appends to its own list.
    queue = g.assign(f"[({source}, ())]")
    node = g.local()
    trail = g.local()
    with g.loop(f"{node}, {trail}", queue, stops):
        with g.where(f"len({trail}) >= {g.constant(plan.minimum)}"):
            added: Row = {}
            if plan.length is not None:
                added[plan.length] = Value(g.assign(f"len({trail})"), nullable=False)
            if plan.relationship is not None:
                references = g.call(_references, f"{trail}[::-1]" if plan.reverse else trail)
                added[plan.relationship] = Value(g.assign(references), nullable=False)
            yield node, added
        with (
            g.where(*_extension_conditions(g, plan, f"len({trail})", stops)),
            _allowed_steps(g, plan, row, node) as (relationship, neighbour),
            g.where(*([] if plan.mode is PathMode.WALK else [f"{relationship} not in {trail}"])),
        ):
            g.line(f"{queue}.append(({neighbour}, (*{trail}, {relationship})))")


def _references(relationships: Sequence[int]) -> list[RelationshipRef]:
    return list(map(RelationshipRef, relationships))


@contextmanager
def _reachable_nodes(
    g: Generator, plan: p.VariableExpand, row: Row, source: str, stops: tuple[str, ...]
) -> Iterator[tuple[str, Row]]:
    """Generate a breadth-first search that yields each node once, ordered by distance and id."""
    level = g.assign(f"[{source}]")
    hops = g.assign("0")
    node = g.local()
    seen = g.assign(f"{{{source}}}" if plan.minimum == 0 else "set()")
    with g.block(f"while {level}"):
        # With a minimum length of 1, the first level, which is the source itself, is no result.
        with g.where(*([hops] if plan.minimum else [])), g.loop(node, level, stops):
            yield node, _with_columns({}, (plan.length, Value(hops, nullable=False)))
        next_level = g.assign("set()")
        here = g.local()
        with (
            g.where(*_extension_conditions(g, plan, hops, stops)),
            g.plain_loop(here, level),
            _allowed_steps(g, plan, row, here) as (_, neighbour),
        ):
            g.line(f"{next_level}.add({neighbour})")
        g.line(f"{level} = sorted({next_level} - {seen})")
        g.line(f"{seen}.update({level})")
        g.line(f"{hops} += 1")


# paths


@contextmanager
def _build_path(g: Generator, plan: p.BuildPath, enclosing: Enclosing) -> Iterator[Row]:
    with g.rows(plan.input, enclosing) as row:
        nodes = [g.entity(row[name], Kind.NODE).code for name in plan.nodes]
        steps = [g.boxed(row[name]) for name in plan.relationships]
        path = g.assign(
            g.call(_path_from_parts, "run", f"[{', '.join(nodes)}]", f"[{', '.join(steps)}]")
        )
        has_no_repeated_node = f"({path} is None or len(set({path}.nodes)) == len({path}.nodes))"
        with g.where(*([has_no_repeated_node] if plan.acyclic else [])):
            yield {**row, plan.variable: Value(path)}


def _type_and_ends(graph: GraphReads, relationship: int) -> tuple[str, int, int]:
    entry = graph.relationship_entry(relationship)
    assert entry is not None, "the relationship has just been found"
    return entry


def _path_from_parts(run: FunctionRun, nodes: list[int | None], steps: list[Any]) -> PathRef | None:
    """Build a path at run time. Each of ``steps`` is a relationship, or a list of them."""
    listed_ids = [reference.id for step in steps if type(step) is list for reference in step]
    run.spend(2 + len(listed_ids))
    ends = {each: _type_and_ends(run.graph, each)[1:] for each in listed_ids}
    return path_through(nodes, steps, ends)


def _shortest(
    g: Generator, plan: p.ShortestPath, enclosing: Enclosing
) -> AbstractContextManager[Row]:
    """Generate the search for one shortest path between two nodes. Embed any other search."""
    plain = plan.test is None and plan.weight is None and not plan.distinct_from
    wants_one_path = not plan.every and all(plan.bound)
    return (_one_shortest if plain and wants_one_path and _may_be_one(plan.count) else embedded)(
        g, plan, enclosing
    )


def _may_be_one(count: Expression | None) -> bool:
    return not isinstance(count, Literal) or count.value == 1


@contextmanager
def _one_shortest(g: Generator, plan: p.ShortestPath, enclosing: Enclosing) -> Iterator[Row]:
    direction, types = _direction_and_types(plan)
    expanders = tuple_of(
        g.accessor("expander", way, types) for way in (direction, OPPOSITE[direction])
    )
    with g.rows(plan.input, enclosing) as row:
        ends = [g.entity(row[name], Kind.NODE) for name in (plan.source, plan.target)]
        with g.where_present(*ends):
            maximum = g.constant(plan.maximum)
            path = g.assign(
                g.call(shortest_path, "run", expanders, ends[0].code, ends[1].code, maximum)
            )
            long_enough = f"len({path}.relationships) >= {g.constant(plan.minimum)}"
            # The operators handle a path selector that needs further searching: for more than one
            # path, or for a longer path because the shortest is below the minimum length.
            if plan.count is not None:
                count = evaluate_boxed(g, plan.count, {})
                g.fall_back_if(f"type({count}) is not int or {count} != 1")
                g.fall_back_if(f"{path} is not None and not {long_enough}")
            with g.where(f"{path} is not None", long_enough):
                output_row = _with_columns(row, (plan.path, Value(path, nullable=False)))
                if plan.relationship is not None:
                    references = g.assign(g.call(_references, f"{path}.relationships"))
                    output_row[plan.relationship] = Value(references, nullable=False)
                yield output_row


PRODUCERS = {
    p.Expand: _expand,
    p.Degree: _degree,
    p.BoundRelationship: _bound_relationship,
    p.ExpandEnds: _expand_ends,
    p.VariableExpand: _variable_expand,
    p.BuildPath: _build_path,
    p.ShortestPath: _shortest,
}
