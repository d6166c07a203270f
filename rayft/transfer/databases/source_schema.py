"""Reads another database's indexes and constraints, as statements that Rayft can run.

Neo4j and Rayft return the CREATE statements. Memgraph returns only labels and properties, from
which this module generates the statements. They are first tried on an empty in-process graph that
has the target's schema, so the import knows before its first write which of them will fail.

``copying.py`` calls ``read_schema`` for the source and the target, and then ``missing_schema``.
"""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from random import Random
from typing import TYPE_CHECKING, Any, Final

from rayft._lazy_modules import LazyModule
from rayft.client.errors import QueryError
from rayft.graph.cypher.syntax.literals import CONTROLS, literal, quoted_name
from rayft.graph.errors import GraphError

if TYPE_CHECKING:
    import neo4j
else:
    neo4j = LazyModule("neo4j")  # an import of files does not need the driver

Row = Mapping[str, Any]
Query = Callable[[str], Sequence[Row]]  # runs a statement in one database

GRAPH_TYPE_STATEMENTS: Final = "SHOW CURRENT GRAPH TYPE YIELD createStatements"
_CREATING_ACTIONS: Final = ("create", "add", "close")

# Matches the error codes for an index or constraint that exists already, perhaps under another
# name.
_EXISTS: Final = re.compile(r"\.(EquivalentSchemaRule|Index|Constraint)AlreadyExists$")
# The OPTIONS clause that Neo4j 4 appends for a B-tree index, called a range index in later
# versions.
_BTREE_OPTIONS: Final = re.compile(r" OPTIONS \{indexConfig: \{`spatial\..*btree.*\}$")
# Memgraph shows a text index as ``label_text (name: titles)``.
_TEXT_INDEX: Final = re.compile(r"(?:label_|edge-type_)?text \(name: (.+)\)")
# The names in Cypher of the types that Memgraph spells otherwise.
_TYPES: Final = {
    "LOCALTIME": "LOCAL TIME",
    "LOCALDATETIME": "LOCAL DATETIME",
    "LOCAL DATE TIME": "LOCAL DATETIME",
    "ZONEDDATETIME": "ZONED DATETIME",
    "ZONED DATE TIME": "ZONED DATETIME",
    "BOOL": "BOOLEAN",
}


@dataclass
class SourceSchema:
    """The statements that recreate a schema, and messages about the parts that cannot be copied."""

    constraints: list[str] = field(default_factory=list)
    indexes: list[str] = field(default_factory=list)
    problems: list[str] = field(default_factory=list)


def read_schema(query: Query, nested: bool = False) -> SourceSchema:
    """Read a database's schema with Neo4j's commands or, if they fail, with Memgraph's.

    With ``nested``, a property such as ``a.b`` in a Memgraph range index is a path into a map.
    """
    try:
        return _neo4j_schema(query)
    except (neo4j.exceptions.Neo4jError, QueryError) as neo4j_error:
        try:
            return _memgraph_schema(query, nested)
        except (neo4j.exceptions.Neo4jError, QueryError) as memgraph_error:
            # Report the error of the commands that were meant for this product.
            is_memgraph = "Memgraph" in (memgraph_error.code or "")
            error = memgraph_error if is_memgraph else neo4j_error
            reason = _first_line(str(error.message))
            return SourceSchema(
                problems=[f"indexes and constraints, which cannot be listed: {reason}"]
            )


def missing_schema(
    wanted: SourceSchema, existing: SourceSchema, nested: bool = False
) -> SourceSchema:
    """Return the statements of ``wanted`` that are new and valid in the schema ``existing``."""
    # The engine is slow to load, and an import of files does not need it.
    from rayft.graph.engine import Engine, QueryLimits, Transaction
    from rayft.graph.storage.store import IdAllocator, Root

    engine = Engine()
    root = Root.empty()
    limits = QueryLimits(nested_properties=nested)

    def create(statement: str) -> bool:
        """Run a statement, and return whether it changed the schema. Raises ``GraphError``."""
        prepared = engine.prepare(statement)
        if prepared.kind != "schema" or prepared.schema_command.action not in _CREATING_ACTIONS:
            raise GraphError("The statement creates neither an index nor a constraint.")
        ids, rng = IdAllocator(0, 0), Random(0)  # noqa: S311
        transaction = Transaction(engine, root, ids, now=0, random=rng, limits=limits)
        return bool(transaction.run(prepared).statistics)

    def effective(statements: Sequence[str], problems: list[str]) -> Iterator[str]:
        """Run statements, yield those that change the schema, and add failures to ``problems``."""
        for statement in statements:
            try:
                if create(statement):
                    yield statement
            except GraphError as error:
                # An ALTER of the graph type may add many element types. If the target has only some
                # of them, "already exists" must still be reported.
                is_partial = statement.startswith("ALTER") and statement not in existing.constraints
                if is_partial or not _EXISTS.search(error.code):
                    problems.append(f"{_first_line(statement)}: {_first_line(error.message)}")

    # First give the empty graph the target's schema, and ignore any problems with that.
    list(effective([*existing.constraints, *existing.indexes], []))
    problems = list(wanted.problems)
    constraints = list(effective(wanted.constraints, problems))
    return SourceSchema(constraints, list(effective(wanted.indexes, problems)), problems)


def _first_line(text: str) -> str:
    return text.partition("\n")[0].translate(CONTROLS)


def _neo4j_schema(query: Query) -> SourceSchema:
    constraints = query("SHOW CONSTRAINTS YIELD *")
    # Skip LOOKUP indexes, since Rayft always indexes labels and types. Also skip the indexes of
    # constraints, which Neo4j 4 marks in the column ``uniqueness``.
    indexes = [
        row
        for row in query("SHOW INDEXES YIELD *")
        if row["type"] != "LOOKUP"
        and not row.get("owningConstraint")
        and row.get("uniqueness") != "UNIQUE"
    ]
    schema = SourceSchema()
    graph_type = _graph_type(query)
    if graph_type:  # its statements also create the constraints that depend on it
        constraints = [row for row in constraints if row.get("classification") != "dependent"]
    for rows, statements in ((constraints, schema.constraints), (indexes, schema.indexes)):
        for row in rows:
            statement = _BTREE_OPTIONS.sub("", row["createStatement"] or "")
            if statement:
                statements.append(re.sub("^CREATE BTREE ", "CREATE ", statement))
            else:
                schema.problems.append(_first_line(f"{row['name']}, of the type {row['type']}"))
    schema.constraints += graph_type
    return schema


def _graph_type(query: Query) -> list[str]:
    """Return the statements that recreate a Rayft source's graph type; empty for other servers."""
    try:
        return [text for row in query(GRAPH_TYPE_STATEMENTS) for text in row["createStatements"]]
    except neo4j.exceptions.ClientError, QueryError:
        return []


def _memgraph_schema(query: Query, nested: bool) -> SourceSchema:
    schema = SourceSchema()
    for row in query("SHOW CONSTRAINT INFO"):
        if statement := _memgraph_constraint(row):
            schema.constraints.append(statement)
        else:
            schema.problems.append(_first_line(f"the constraint {list(row.values())}"))
    rows = query("SHOW INDEX INFO")
    for row in rows:
        # Rayft always indexes labels and types. Vector indexes have a listing of their own.
        if row["index type"] in ("label", "edge-type") or row["index type"].endswith("vector"):
            continue
        if statement := _memgraph_index(row, nested):
            schema.indexes.append(statement)
        else:
            schema.problems.append(_first_line(f"the index {list(row.values())[:3]}"))
    if any(row["index type"].endswith("vector") for row in rows):
        schema.indexes += map(_memgraph_vector_index, query("SHOW VECTOR INDEX INFO"))
    return schema


def _memgraph_constraint(row: Row) -> str:
    """The statement for a row of SHOW CONSTRAINT INFO; empty if its kind is unknown."""
    properties = ", ".join(f"n.{name}" for name in _quoted(row["properties"]))
    data_type = row.get("data_type") or ""
    rule = {
        "unique": f"{properties} IS UNIQUE",
        "exists": f"EXISTS ({properties})",
        "data_type": f"{properties} IS TYPED {_TYPES.get(data_type, data_type)}",
    }.get(row["constraint type"])
    return f"CREATE CONSTRAINT ON (n:{quoted_name(row['label'])}) ASSERT {rule}" if rule else ""


def _memgraph_index(row: Row, nested: bool) -> str:
    """The statement for a row of SHOW INDEX INFO; empty if Rayft has no such index."""
    # Rayft's indexes can be scanned in both directions.
    kind = row["index type"].removesuffix(" (DESC)")
    if not row["label"]:
        return ""
    edge = "EDGE " if kind.startswith("edge") else ""
    properties = ", ".join(_quoted(row["property"]))
    if nested and kind == "label+property":
        properties = properties.replace(".", "`.`")
    target = f":{quoted_name(row['label'])}" + (f"({properties})" if properties else "")
    if text := _TEXT_INDEX.fullmatch(kind):
        return f"CREATE TEXT {edge}INDEX {quoted_name(text[1])} ON {target}"
    if kind == "point":
        return f"CREATE POINT INDEX ON {target}"
    return f"CREATE {edge}INDEX ON {target}" if kind.endswith("+property") else ""


def _memgraph_vector_index(row: Row) -> str:
    edge = "EDGE " if (row.get("index_type") or "").startswith("edge") else ""
    target = f":{quoted_name(row['label'].removeprefix(':'))}({quoted_name(row['property'])})"
    values = {"dimension": row["dimension"], "capacity": row["capacity"] or 1}
    values["metric"] = row["metric"]
    config = ", ".join(f'"{name}": {literal(value)}' for name, value in values.items())
    name = quoted_name(row["index_name"])
    return f"CREATE VECTOR {edge}INDEX {name} ON {target} WITH CONFIG {{{config}}}"


def _quoted(names: str | Sequence[str] | None) -> list[str]:
    """Quote the property names that Memgraph shows, which may be one string or a list."""
    return [quoted_name(name) for name in ([names] if isinstance(names, str) else names or ())]
