"""Procedures of Memgraph's library under its own names.

``_TABLE`` maps each Memgraph signature to the equivalent APOC procedure or function, whose
arguments and columns have the same order. ``_STATEMENTS`` holds the procedures that are implemented
in Cypher.

To add a procedure, add a line to one of these tables. ``_WRITING_STATEMENTS`` is like
``_STATEMENTS``, for procedures that change the graph. The loops after the tables register them in
``PROCEDURES`` when this module is imported.
"""

import datetime
from collections.abc import Callable, Iterator, Sequence
from typing import Any, Final

import pytz  # type: ignore[import-untyped]

from rayft.graph.authorization.rights import Right
from rayft.graph.cypher.runtime.procedure import Call, Procedures
from rayft.graph.cypher.syntax import EVERY, SchemaCommand
from rayft.graph.library.apoc.procedures import APOC_SPACES
from rayft.graph.library.apoc.support.definition import Namespace
from rayft.graph.library.apoc.support.statements import run_statement
from rayft.graph.library.memgraph.functions import formatted, md5, source_of
from rayft.graph.library.memgraph.schemas import SCHEMAS
from rayft.graph.library.memgraph.searching import SEARCHING
from rayft.graph.library.procedures.schema_commands import schema_write_set
from rayft.graph.storage.schema import CLOSED_SCHEMA
from rayft.graph.storage.write_set import DropConstraint, WriteSet
from rayft.graph.values.temporal.values import named_zone

PROCEDURES = Namespace()
HIDDEN = Namespace()  # internal procedures, which SHOW PROCEDURES does not list

_TABLE: Final = """
collections.partition(list :: LIST<ANY>, partition_size :: INTEGER) :: (result :: LIST<ANY>) = apoc.coll.partition
collections.split(inputList :: LIST<ANY>, delimiter :: ANY) :: (split :: LIST<ANY>) = apoc.coll.split
create.node(labels :: LIST<STRING>, properties :: MAP) :: (node :: NODE) = apoc.create.node
create.nodes(labels :: LIST<STRING>, properties :: LIST<MAP>) :: (node :: NODE) = apoc.create.nodes
create.relationship(from :: NODE, relationshipType :: STRING, properties :: MAP, to :: NODE) :: (relationship :: RELATIONSHIP) = apoc.create.relationship
create.remove_labels(nodes :: ANY, labels :: LIST<STRING>) :: (nodes :: NODE) = apoc.create.removeLabels
create.remove_properties(nodes :: ANY, list_keys :: LIST<STRING>) :: (node :: NODE) = apoc.create.removeProperties
create.remove_rel_properties(relationships :: ANY, keys :: LIST<STRING>) :: (relationship :: RELATIONSHIP) = apoc.create.removeRelProperties
create.set_properties(input_nodes :: ANY, input_keys :: LIST<STRING>, input_values :: LIST<ANY>) :: (node :: NODE) = apoc.create.setProperties
create.set_property(nodes :: ANY, key :: STRING, value :: ANY) :: (node :: NODE) = apoc.create.setProperty
create.set_rel_properties(relationships :: ANY, keys :: LIST<STRING>, values :: LIST<ANY>) :: (relationship :: RELATIONSHIP) = apoc.create.setRelProperties
create.set_rel_property(input_rel :: ANY, input_key :: STRING, input_value :: ANY) :: (relationship :: RELATIONSHIP) = apoc.create.setRelProperty
do.case(conditionals :: LIST<ANY>, else_query = '' :: STRING, params = null :: MAP) :: (value :: MAP) = apoc.do.case
do.when(condition :: BOOLEAN, if_query :: STRING, else_query = '' :: STRING, params = null :: MAP) :: (value :: MAP) = apoc.do.when
map.from_nodes(label :: STRING, property :: STRING) :: (map :: MAP) = apoc.map.fromNodes
node.relationship_exists(node :: NODE, pattern = [] :: LIST<STRING>) :: (exists :: BOOLEAN) = apoc.node.relationship.exists
node.relationship_types(node :: NODE, types = [] :: LIST<STRING>) :: (relationship_types :: LIST<STRING>) = apoc.node.relationship.types
node.relationships_exist(node :: NODE, relationships :: LIST<STRING>) :: (result :: MAP) = apoc.node.relationships.exist
nodes.link(nodes :: LIST<NODE>, type :: STRING, config = {} :: MAP) = apoc.nodes.link
nodes.relationship_types(nodes :: ANY, types = [] :: LIST<STRING>) :: (relationship_types :: LIST<MAP>) = apoc.nodes.relationship.types
text.join(strings :: LIST<STRING>, delimiter :: STRING) :: (string :: STRING) = apoc.text.join
text.regexGroups(input :: STRING, regex :: STRING) :: (results :: LIST<ANY>) = apoc.text.regexGroups
uuid_generator.get() :: (uuid :: STRING) = apoc.create.uuid
"""  # noqa: E501 - a table


def _as_procedure(function: Callable[..., Any], context: bool) -> Callable[..., Iterator[Any]]:
    """Wrap a function as a procedure that yields its result as one row."""

    def run(call: Call, *arguments: Any) -> Iterator[Any]:
        leading = (call.execution.context,) if context else ()
        yield (function(*leading, *arguments),)

    return run


def _declare_alias(line: str) -> None:
    """Register one line of ``_TABLE``, which reads ``signature = name in APOC``."""
    signature, _, name = line.rpartition(" = ")
    for space in APOC_SPACES:
        if name in space.procedures:
            found = space.procedures[name]
            declare = PROCEDURES.procedure(signature, found.description, writes=found.writes)
            declare(space.steps[name])
            return
    function, options, text = source_of(name)
    PROCEDURES.procedure(signature, text)(_as_procedure(function, options["context"]))


for _line in _TABLE.strip().splitlines():
    _declare_alias(_line)

# The filters of a path expansion, in APOC's syntax.
_FILTERS: Final = (
    "{minLevel: coalesce($config.minHops, 0), maxLevel: coalesce($config.maxHops, -1), "
    "relationshipFilter: apoc.text.join(coalesce($config.relationshipFilter, []), '|'), "
    "labelFilter: apoc.text.join(coalesce($config.labelFilter, []), '|'), "
    "filterStartNode: coalesce($config.filterStartNode, false)}"
)
# The distance in metres between two nodes with lat and lng, using Memgraph's radius of the Earth.
_METERS: Final = (
    "2 * 6371000 * asin(sqrt(haversin(radians(b.lat - a.lat)) + "
    "cos(radians(a.lat)) * cos(radians(b.lat)) * haversin(radians(b.lng - a.lng))))"
)
_DISTANCE: Final = (
    f"WITH *, {_METERS} / CASE $metrics WHEN 'km' THEN 1000 ELSE 1 END AS exact "
    "WITH CASE WHEN $decimals < 0 THEN exact ELSE round(exact, $decimals) END AS distance "
)
# Maps a signature to its description and its statement, which gets the arguments as parameters.
_STATEMENTS: Final = {
    "algo.all_simple_paths(start_node :: NODE, end_node :: NODE, "
    "relationship_types :: LIST<STRING>, max_length :: INTEGER) :: (path :: PATH)": (
        "The paths between two nodes that visit no node twice.",
        "CALL apoc.algo.allSimplePaths($start_node, $end_node, "
        "apoc.text.join($relationship_types, '|'), $max_length) YIELD path RETURN path",
    ),
    "algo.cover(nodes :: LIST<NODE>) :: (rel :: RELATIONSHIP)": (
        "The relationships between some nodes.",
        "CALL apoc.algo.cover($nodes) YIELD rel RETURN rel",
    ),
    "distance_calculator.single(start :: NODE, end :: NODE, metrics = 'm' :: STRING, "
    "decimals = -1 :: INTEGER) :: (distance :: FLOAT)": (
        "How far two nodes with lat and lng are apart, in 'm' or 'km'.",
        f"WITH $start AS a, $end AS b {_DISTANCE} RETURN distance",
    ),
    "distance_calculator.multiple(start_points :: LIST<NODE>, end_points :: LIST<NODE>, "
    "metrics = 'm' :: STRING, decimals = -1 :: INTEGER) :: (distances :: LIST<FLOAT>)": (
        "The same for each node of a list and the one at its place in another.",
        "UNWIND range(0, size($start_points) - 1) AS i "
        f"WITH $start_points[i] AS a, $end_points[i] AS b {_DISTANCE} "
        "RETURN collect(distance) AS distances",
    ),
    "graph_util.ancestors(node :: NODE) :: (ancestors :: LIST<NODE>)": (
        "All nodes from which a path leads to a node.",
        "MATCH (a)-[*]->(b) WHERE b = $node AND a <> b WITH DISTINCT a "
        "RETURN collect(a) AS ancestors",
    ),
    "graph_util.connect_nodes(nodes :: LIST<NODE>) :: (connections :: LIST<RELATIONSHIP>)": (
        "The relationships between some nodes.",
        "CALL apoc.algo.cover($nodes) YIELD rel RETURN collect(rel) AS connections",
    ),
    "graph_util.descendants(node :: NODE) :: (descendants :: LIST<NODE>)": (
        "All nodes to which a path leads from a node.",
        "MATCH (a)-[*]->(b) WHERE a = $node AND a <> b WITH DISTINCT b "
        "RETURN collect(b) AS descendants",
    ),
    "graph_util.topological_sort() :: (sorted_nodes :: LIST<NODE>)": (
        "All nodes in an order in which each stands before those that it points to.",
        "CALL algo.topologicalSort() YIELD node RETURN collect(node) AS sorted_nodes",
    ),
    "neighbors.at_hop(node :: NODE, rel_type :: LIST<STRING>, distance :: INTEGER) :: "
    "(nodes :: NODE)": (
        "The nodes at a distance from a node.",
        "CALL apoc.path.expandConfig($node, {relationshipFilter: apoc.text.join($rel_type, '|'), "
        "minLevel: $distance, maxLevel: $distance, uniqueness: 'NODE_GLOBAL'}) "
        "YIELD path WITH path WHERE length(path) = $distance "
        "RETURN last(nodes(path)) AS nodes",
    ),
    "neighbors.by_hop(node :: NODE, rel_type :: LIST<STRING>, distance :: INTEGER) :: "
    "(nodes :: LIST<NODE>)": (
        "The nodes at each distance from a node, up to the greatest.",
        "WITH coalesce(nullIf(apoc.text.join($rel_type, '|'), ''), '<>') AS types "
        "CALL apoc.neighbors.byhop($node, types, $distance) YIELD nodes RETURN nodes",
    ),
    "nodes.relationships_exist(nodes :: LIST<ANY>, relationships :: LIST<STRING>) :: "
    "(result :: MAP)": (
        "For each node, which relationships of some types it has.",
        "UNWIND apoc.nodes.relationships.exist($nodes, $relationships) AS found "
        "RETURN {Node: found.node, Relationships_exist_status: found.exists} AS result",
    ),
    "nxalg.has_path(source :: NODE, target :: NODE) :: (has_path :: BOOLEAN)": (
        "Whether a path leads from one node to another.",
        "WITH $source AS a, $target AS b RETURN a = b OR EXISTS { (a)-[*]->(b) } AS has_path",
    ),
    "nxalg.isolates() :: (isolates :: LIST<NODE>)": (
        "The nodes without relationships.",
        "MATCH (n) WHERE NOT EXISTS { (n)--() } RETURN collect(n) AS isolates",
    ),
    "nxalg.strongly_connected_components() :: (components :: LIST<ANY>)": (
        "The nodes of each strongly connected component.",
        "CALL algo.scc() YIELD node, componentId WITH componentId, collect(node) AS component "
        "RETURN collect(component) AS components",
    ),
    "nxalg.topological_sort() :: (nodes :: LIST<NODE>)": (
        "All nodes in an order in which each stands before those that it points to.",
        "CALL algo.topologicalSort() YIELD node RETURN collect(node) AS nodes",
    ),
    "path.create(start_node :: NODE, relationships :: MAP) :: (path :: PATH)": (
        "The path from a node by {rel: [...]}, as far as these are not null.",
        "WITH $relationships.rel AS given WITH [i IN range(0, size(given) - 1) WHERE "
        "all(r IN given[..i + 1] WHERE r IS NOT NULL) | given[i]] AS rels "
        "RETURN apoc.path.create($start_node, rels) AS path",
    ),
    "path.expand(start :: ANY, relationships :: LIST<STRING>, labels :: LIST<STRING>, "
    "min_hops :: INTEGER, max_hops :: INTEGER) :: (result :: PATH)": (
        "The paths from a node, by filters for types and labels.",
        "CALL apoc.path.expand($start, apoc.text.join($relationships, '|'), "
        "apoc.text.join($labels, '|'), $min_hops, $max_hops) YIELD path RETURN path AS result",
    ),
    "path.subgraph_all(start_node :: ANY, config = {} :: MAP) :: "
    "(nodes :: LIST<NODE>, rels :: LIST<RELATIONSHIP>)": (
        "The nodes that can be reached from a node, and the relationships between them.",
        f"CALL apoc.path.subgraphAll($start_node, {_FILTERS}) YIELD nodes, relationships "
        "RETURN nodes, relationships AS rels",
    ),
    "path.subgraph_nodes(start_node :: ANY, config = {} :: MAP) :: (nodes :: NODE)": (
        "The nodes that can be reached from a node.",
        f"CALL apoc.path.subgraphNodes($start_node, {_FILTERS}) YIELD node RETURN node AS nodes",
    ),
    "union_find.connected(nodes1 :: ANY, nodes2 :: ANY, mode = 'pairwise' :: STRING, "
    "update = true :: BOOLEAN) :: (node1 :: NODE, node2 :: NODE, connected :: BOOLEAN)": (
        "Whether nodes are in the same component: pair by pair, or each with each ('cartesian').",
        "CALL { CALL algo.wcc() YIELD node, componentId RETURN apoc.map.fromPairs(collect("
        "[toString(id(node)), componentId])) AS of } "
        "WITH of, apoc.coll.flatten([$nodes1]) AS one, apoc.coll.flatten([$nodes2]) AS other "
        "UNWIND range(0, size(one) - 1) AS i UNWIND range(0, size(other) - 1) AS j "
        "WITH * WHERE toLower($mode) = 'cartesian' OR i = j "
        "RETURN one[i] AS node1, other[j] AS node2, "
        "of[toString(id(one[i]))] = of[toString(id(other[j]))] AS connected",
    ),
}
_WRITING_STATEMENTS: Final = {
    "graph_util.chain_nodes(nodes :: LIST<NODE>, edge_type :: STRING) :: "
    "(connections :: LIST<RELATIONSHIP>)": (
        "Creates a relationship from each node to the next one.",
        "UNWIND range(0, size($nodes) - 2) AS i WITH $nodes[i] AS a, $nodes[i + 1] AS b "
        "CREATE (a)-[r:$($edge_type)]->(b) RETURN collect(r) AS connections",
    ),
    "nodes.delete(nodes :: ANY)": (
        "Deletes nodes and their relationships.",
        "CALL apoc.nodes.delete($nodes, 1000) YIELD value FINISH",
    ),
    "refactor.categorize(original_prop_key :: STRING, rel_type :: STRING, is_outgoing :: BOOLEAN, "
    "new_label :: STRING, new_prop_name_key :: STRING, copy_props_list = [] :: LIST<STRING>) :: "
    "(status :: STRING)": (
        "Makes a node for each value of a property, and joins it to those that have the value.",
        "CALL apoc.refactor.categorize($original_prop_key, $rel_type, $is_outgoing, $new_label, "
        "$new_prop_name_key, $copy_props_list, 100) RETURN 'success' AS status",
    ),
    **{
        f"refactor.{name}({arguments}) :: "
        "(cloned_node_id :: INTEGER, new_node :: NODE, input :: INTEGER, output :: NODE)": (
            text,
            f"CALL apoc.refactor.{function} YIELD input, output "
            "RETURN input AS cloned_node_id, output AS new_node, input, output",
        )
        for name, arguments, text, function in (
            (
                "clone_nodes",
                "nodes :: LIST<NODE>, clone_rels = false :: BOOLEAN, "
                "skip_props = [] :: LIST<STRING>",
                "Copies nodes, and their relationships if that is asked for.",
                "cloneNodes($nodes, $clone_rels, $skip_props)",
            ),
            (
                "clone_subgraph",
                "nodes :: LIST<NODE>, rels = [] :: LIST<RELATIONSHIP>, config = {} :: MAP",
                "Copies nodes and relationships between them.",
                "cloneSubgraph($nodes, $rels, $config)",
            ),
            (
                "clone_subgraph_from_paths",
                "paths :: LIST<PATH>, config = {} :: MAP",
                "Copies the nodes and relationships of paths.",
                "cloneSubgraphFromPaths($paths, $config)",
            ),
        )
    },
    "refactor.collapse_node(nodes :: ANY, type :: STRING) :: "
    "(id_collapsed :: INTEGER, new_relationship :: RELATIONSHIP)": (
        "Puts a relationship in the place of a node between two others.",
        "CALL apoc.refactor.collapseNode($nodes, $type) YIELD input, output "
        "RETURN input AS id_collapsed, output AS new_relationship",
    ),
    "refactor.invert(relationship :: RELATIONSHIP) :: "
    "(id_inverted :: INTEGER, relationship :: RELATIONSHIP, input :: INTEGER, "
    "output :: RELATIONSHIP)": (
        "Turns a relationship round.",
        "CALL apoc.refactor.invert($relationship) YIELD input, output "
        "RETURN input AS id_inverted, output AS relationship, input, output",
    ),
    **{
        f"refactor.{end}(relationship :: RELATIONSHIP, new_{end} :: NODE) :: "
        "(relationship :: RELATIONSHIP)": (
            f"Lets a relationship lead {end} another node.",
            f"CALL apoc.refactor.{end}($relationship, $new_{end}) YIELD output RETURN output",
        )
        for end in ("from", "to")
    },
    **{
        f"refactor.rename_{what}(old_{name} :: STRING, new_{name} :: STRING, "
        f"{entity}s :: LIST<{entity.upper()}>) :: ({entity}s_changed :: INTEGER)": (
            f"Renames a {name} of some {entity}s.",
            # Skip the call for an empty list, which APOC would take to mean all entities.
            f"CALL {{ WITH 1 AS one WHERE size(${entity}s) > 0 CALL apoc.refactor.rename.{apoc}("
            f"$old_{name}, $new_{name}, ${entity}s) YIELD total RETURN sum(total) AS changed }} "
            "RETURN changed",
        )
        for what, name, entity, apoc in (
            ("label", "label", "node", "label"),
            ("node_property", "property", "node", "nodeProperty"),
            ("type", "type", "relationship", "type"),
            ("type_property", "property", "relationship", "typeProperty"),
        )
    },
}


def _statement_runner(
    names: Sequence[str], text: str, writes: bool
) -> Callable[..., Iterator[Any]]:
    """Build a procedure that runs the Cypher ``text``, with parameters called ``names``."""

    def run(call: Call, *arguments: Any) -> Iterator[Any]:
        if writes:
            call.changes.flush()
        given = dict(zip(names, arguments, strict=True))
        for row in run_statement(call.execution, text, given, writes=writes):
            yield tuple(row.values())

    return run


for _table, _writes in ((_STATEMENTS, False), (_WRITING_STATEMENTS, True)):
    for _signature, (_text, _query) in _table.items():
        # Take the names of the arguments from the signature.
        _inner = _signature.partition("(")[2].partition(") :: (")[0].removesuffix(")")
        _names = [part.split()[0] for part in _inner.split(", ") if " :: " in part]
        PROCEDURES.procedure(_signature, _text, writes=_writes)(
            _statement_runner(_names, _query, _writes)
        )


PROCEDURES.procedure(
    "util_module.md5(values :: ANY) :: (result :: STRING)",
    "The MD5 hash of a value, or of a list of them.",
)(_as_procedure(md5, False))
PROCEDURES.procedure(
    "text.format(text :: STRING, parameters :: LIST<ANY>) :: (result :: STRING)",
    "A text with values in the places of {}.",
)(_as_procedure(formatted, False))


# ----------------------------------------------------------------------------- dates

_UNITS: Final = {"ms": 0.001, "s": 1, "m": 60, "h": 3600, "d": 86_400}


def _seconds(unit: str) -> float:
    if unit not in _UNITS:
        raise ValueError(f"The unit must be one of {', '.join(_UNITS)}, not {unit}.")
    return _UNITS[unit]


def _zone(name: str) -> datetime.tzinfo:
    try:
        return named_zone(pytz.timezone(name).zone)  # pytz looks names up case-insensitively
    except pytz.UnknownTimeZoneError:
        raise ValueError(f"There is no time zone {name}.") from None


@PROCEDURES.procedure(
    "date.format(time :: INTEGER, unit = 'ms' :: STRING, format = '%Y-%m-%d %H:%M:%S %Z' :: "
    "STRING, timezone = 'UTC' :: STRING) :: (formatted :: STRING)",
    "A time since 1970 as a text, by the codes of C and Python.",
)
def format_time(call: Call, time: int, unit: str, pattern: str, zone: str) -> Iterator[Any]:
    moment = datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC)
    moment += datetime.timedelta(seconds=time * _seconds(unit))
    yield (moment.astimezone(_zone(zone)).strftime(pattern),)


@PROCEDURES.procedure(
    "date.parse(time :: STRING, unit = 'ms' :: STRING, format = '%Y-%m-%d %H:%M:%S' :: STRING, "
    "timezone = 'UTC' :: STRING) :: (parsed :: INTEGER)",
    "The time since 1970 that a text means, by the codes of C and Python.",
)
def parse_time(call: Call, text: str, unit: str, pattern: str, zone: str) -> Iterator[Any]:
    moment = datetime.datetime.strptime(text, pattern)
    if moment.tzinfo is None:
        passes = [moment.replace(tzinfo=_zone(zone), fold=fold) for fold in (0, 1)]
        # Around a daylight saving change, choose the reading in standard time.
        moment = max(passes, key=datetime.datetime.timestamp)
    yield (int(moment.timestamp() // _seconds(unit)),)


@HIDDEN.procedure("@drop schema()", "A step of DROP GRAPH.", writes=True, right=Right.SCHEMA)
def drop_schema(call: Call) -> None:
    if call.changes.root.schema.is_closed:
        call.changes.apply(WriteSet([DropConstraint(CLOSED_SCHEMA.name, True)]))
    for target in ("constraint", "index"):
        command = SchemaCommand("drop", target, EVERY, None, None, ())
        step = schema_write_set(
            command, call.changes.root, read_dependencies=call.budget.read_dependencies
        )
        call.changes.apply(step)


MEMGRAPH_PROCEDURES: Procedures = {**PROCEDURES.procedures, **SCHEMAS.procedures, **SEARCHING}
