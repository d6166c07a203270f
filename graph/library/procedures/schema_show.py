"""The SHOW commands that the engine answers by itself.

Each is a procedure (``show.py`` rewrites the command to a query), so YIELD, WHERE and RETURN work
on it. Its only argument lists the types to show, such as RANGE for SHOW RANGE INDEXES. An empty
list shows all rows.

Columns are those of Neo4j 5 and, for the INFO commands, of Memgraph. A column that this engine does
not track, such as an index's last read, is null.

The entry point is ``show_procedures``. ``SHOW_COLUMNS`` has the columns of each command, and a
function such as ``_index_rows`` yields the values in the same order. To add a column, change both.
Without YIELD, some commands show only their first columns. ``DEFAULT_COLUMNS`` has their number,
which must grow if the new column is among them.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import replace
from typing import Any

from rayft.graph.authorization.rights import Right
from rayft.graph.cypher.functions.registry import descriptions
from rayft.graph.cypher.parser.show import CONSTRAINTS_25
from rayft.graph.cypher.runtime.procedure import Call, Procedure, Procedures
from rayft.graph.cypher.syntax import server_tables
from rayft.graph.cypher.syntax.literals import quoted_name
from rayft.graph.library.graph_types.specification import (
    graph_type_statements,
    requirement,
    specification,
)
from rayft.graph.library.memgraph.searching import VECTOR_INFO, vector_indexes
from rayft.graph.library.procedures.dump_database import dump_database
from rayft.graph.library.procedures.show_functions import FUNCTION_COLUMNS, function_rows
from rayft.graph.library.procedures.source_procedures import SHOW_SOURCES, SOURCE_COLUMNS
from rayft.graph.library.procedures.tool_procedures import CONFIGURATION, schema_info
from rayft.graph.library.procedures.ttl_commands import SHOW_TTL, TTL_COLUMNS
from rayft.graph.library.triggers import procedures as triggers
from rayft.graph.storage.base.nested_values import dotted, path_keys
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.storage.schema import (
    DECLARED,
    EXISTS,
    FULLTEXT,
    IMPLIED,
    KEY,
    LABEL,
    LOOKUP,
    NODE,
    POINT,
    SEARCHED,
    SOURCE,
    TARGET,
    TEXT,
    TYPE,
    UNIQUE,
    VECTOR,
    ConstraintInfo,
    IndexInfo,
)
from rayft.graph.values.vector import Chunk

Row = tuple[Any, ...]

SHOW_COLUMNS: dict[str, tuple[str, ...]] = {
    "indexes": (
        "id",
        "name",
        "state",
        "populationPercent",
        "type",
        "entityType",
        "labelsOrTypes",
        "properties",
        "indexProvider",
        "owningConstraint",
        "lastRead",
        "readCount",
        "trackedSince",
        "options",
        "failureMessage",
        "createStatement",
    ),
    "constraints": (
        "id",
        "name",
        "type",
        "entityType",
        "labelsOrTypes",
        "properties",
        "ownedIndex",
        "propertyType",
        "options",
        "createStatement",
        "enforcedLabel",
        "classification",
    ),
    CONSTRAINTS_25: (
        "id",
        "name",
        "type",
        "entityType",
        "labelsOrTypes",
        "properties",
        "enforcedLabel",
        "classification",
        "ownedIndex",
        "propertyType",
        "options",
        "createStatement",
    ),
    "procedures": (
        "name",
        "description",
        "mode",
        "worksOnSystem",
        "signature",
        "argumentDescription",
        "returnDescription",
        "admin",
        "rolesExecution",
        "rolesBoostedExecution",
        "isDeprecated",
        "deprecatedBy",
        "option",
    ),
    "functions": FUNCTION_COLUMNS,
    "built in functions": FUNCTION_COLUMNS,
    "user defined functions": FUNCTION_COLUMNS,
    "index info": ("index type", "label", "property", "count"),
    "vector index info": tuple(name for name, _ in VECTOR_INFO),
    "constraint info": ("constraint type", "label", "properties", "data_type"),
    "settings": (
        "name",
        "value",
        "isDynamic",
        "defaultValue",
        "description",
        "startupValue",
        "isExplicitlySet",
        "validValues",
        "isDeprecated",
    ),
    "config": ("name", "default_value", "current_value", "description"),
    "current graph type": ("specification", "closed", "createStatements"),
    "ttl": TTL_COLUMNS,
    "sources": SOURCE_COLUMNS,
    "triggers": triggers.COLUMNS,
    "schema info": ("schema",),
    "node labels": ("node labels",),
    "edge types": ("edge types",),
    "dump": ("QUERY",),  # DUMP DATABASE
}
# The columns that a command shows without YIELD: the first ``count`` of its ``SHOW_COLUMNS``. A
# command that is missing here shows all.
DEFAULT_COLUMNS = {
    what: SHOW_COLUMNS[what][:count]
    for what, count in {
        "indexes": 12,
        "constraints": 8,
        "current graph type": 1,
        "procedures": 4,
        "settings": 5,
        "functions": 3,
        "built in functions": 3,
        "user defined functions": 3,
    }.items()
}
DEFAULT_COLUMNS[CONSTRAINTS_25] = tuple(
    name for name in SHOW_COLUMNS[CONSTRAINTS_25][:10] if name != "classification"
)

_PROVIDERS = {
    LABEL: "token-lookup-1.0",
    LOOKUP: "token-lookup-1.0",
    TEXT: "text-2.0",
    POINT: "point-1.0",
    VECTOR: "vector-2.0",
    FULLTEXT: "fulltext-1.0",
}
# The column ``type`` for each kind of constraint: on nodes, and on relationships.
_CONSTRAINT_TYPES = {
    UNIQUE: ("UNIQUENESS", "RELATIONSHIP_UNIQUENESS"),
    KEY: ("NODE_KEY", "RELATIONSHIP_KEY"),
    EXISTS: ("NODE_PROPERTY_EXISTENCE", "RELATIONSHIP_PROPERTY_EXISTENCE"),
    TYPE: ("NODE_PROPERTY_TYPE", "RELATIONSHIP_PROPERTY_TYPE"),
    IMPLIED: ("NODE_LABEL_EXISTENCE", ""),
    SOURCE: ("", "RELATIONSHIP_SOURCE_LABEL"),
    TARGET: ("", "RELATIONSHIP_TARGET_LABEL"),
    DECLARED: ("NODE_DECLARATION", "RELATIONSHIP_DECLARATION"),
}


def show_procedures(procedures: Procedures) -> dict[str, Procedure]:
    """The procedures behind SHOW commands, and Memgraph's list of procedures.

    ``procedures`` are the ones that SHOW PROCEDURES lists. A SHOW command is rewritten to a call
    of a procedure whose name begins with "@".
    """
    listed = {
        **procedures,
        "mg.procedures": _MG_PROCEDURES,
        "mg.functions": _MG_FUNCTIONS,
    }
    row_builders: Mapping[str, Callable[[GraphReads], Iterable[Row]]] = {
        "indexes": _index_rows,
        "constraints": _constraint_rows,
        CONSTRAINTS_25: _constraint_rows_25,
        "procedures": lambda root: [_procedure_row(listed[name]) for name in sorted(listed)],
        "current graph type": lambda root: [
            (specification(root.constraints()), root.schema.is_closed, graph_type_statements(root))
        ],
        # The arguments are the values of the column ``isBuiltIn`` whose rows are wanted.
        "functions": lambda root: function_rows(True, False),
        "built in functions": lambda root: function_rows(True),
        "user defined functions": lambda root: function_rows(False),
        "index info": _index_info,
        "vector index info": vector_indexes,
        "constraint info": _constraint_info,
        "settings": lambda root: [
            (name, value, False, value, text, value, False, "", False)
            for name, value, text in CONFIGURATION
        ],
        "config": lambda root: [(name, value, value, text) for name, value, text in CONFIGURATION],
        "node labels": lambda root: [(label,) for label in sorted(root.labels())],
        "edge types": lambda root: [(name,) for name in sorted(root.types())],
    }

    def procedure(command: str) -> Procedure:
        columns = SHOW_COLUMNS[command]
        if command == "schema info":
            return Procedure("@show schema info", (), (("schema", "string"),), compute=schema_info)
        if command == "ttl":
            return SHOW_TTL
        if command == "sources":
            return SHOW_SOURCES
        if command == "dump":
            return Procedure("@show dump", (), (("QUERY", "string"),), compute=_dump)
        if command == "triggers":
            outputs = tuple((column, "any") for column in columns)
            return Procedure("@show triggers", (), outputs, rows=triggers.shown_rows)

        def run(root: GraphReads, arguments: tuple[Any, ...]) -> Iterable[Row]:
            found = row_builders[command](root)
            (requested_types,) = arguments
            if not requested_types:
                return found
            type_column = columns.index("type") if "type" in columns else 0
            wanted = _flattened(requested_types)
            return [row for row in found if row[type_column] in wanted]

        outputs = tuple((column, "any") for column in columns)
        return Procedure(f"@show {command}", (("chosen", "any"),), outputs, run, defaults=((),))

    def memgraph(root: GraphReads, arguments: Row) -> list[Row]:
        return [
            (name, each.writes, "", signature(each), False) for name, each in sorted(listed.items())
        ]

    found = {f"@show {command}": procedure(command) for command in SHOW_COLUMNS}
    found |= {
        f"@given {command}": _gateway_rows_procedure(command) for command in server_tables.CHOSEN_BY
    }
    return {
        **found,
        _MG_PROCEDURES.name: replace(_MG_PROCEDURES, run=memgraph),
        _MG_FUNCTIONS.name: _MG_FUNCTIONS,
    }


def shown_indexes(root: GraphReads) -> list[dict[str, Any]]:
    """The rows of SHOW INDEXES, as dictionaries keyed by column name."""
    return [dict(zip(SHOW_COLUMNS["indexes"], row, strict=True)) for row in _index_rows(root)]


def shown_constraints(root: GraphReads) -> list[dict[str, Any]]:
    """The rows of SHOW CONSTRAINTS, as dictionaries keyed by column name."""
    rows = _constraint_rows(root)
    return [dict(zip(SHOW_COLUMNS["constraints"], row, strict=True)) for row in rows]


def _flattened(chosen: Iterable[Any]) -> list[Any]:
    return [name for each in chosen for name in (each if isinstance(each, list) else [each])]


def _gateway_rows_procedure(what: str) -> Procedure:
    """The procedure for a SHOW clause whose rows the gateway passes in as a parameter."""
    columns = server_tables.SHOWN_COLUMNS[what] + server_tables.MORE_COLUMNS[what]
    key = server_tables.CHOSEN_BY[what]

    def names(row: dict[str, Any]) -> list[Any]:
        """The names by which SHOW can select this row. An empty name means the home database."""
        return [row[key], *row.get("aliases", ()), *([""] if row.get("home") else [])]

    def run(root: GraphReads, arguments: Row) -> list[Row]:
        rows, chosen = arguments
        wanted = _flattened(chosen)
        found = (row for row in rows if not chosen or any(name in wanted for name in names(row)))
        return [tuple(map(row.get, columns)) for row in found]

    inputs = (("rows", "any"), ("chosen", "any"))
    outputs = tuple((column, "any") for column in columns)
    return Procedure(f"@given {what}", inputs, outputs, run, defaults=((),))


def _dump(call: Call, arguments: Row) -> Iterator[Chunk]:
    """Run DUMP DATABASE."""
    root = call.root
    schema = [
        _create_constraint_statement(rule) for rule in root.constraints() if not rule.is_dependent
    ]
    schema += graph_type_statements(root)
    schema += [
        _create_index_statement(i, i.kind.upper()) for i in root.indexes() if i.constraint is None
    ]
    return dump_database(call, [*schema, *triggers.dumped(call)])


_MG_PROCEDURES = Procedure(
    "mg.procedures",
    (),
    (
        ("name", "string"),
        ("is_write", "boolean"),
        ("path", "string"),  # in Memgraph the module's file; always empty here
        ("signature", "string"),
        ("is_editable", "boolean"),
    ),
    description="All procedures, as Memgraph lists them.",
)


_MG_FUNCTIONS = Procedure(
    "mg.functions",
    (),
    (
        ("name", "string"),
        ("path", "string"),
        ("signature", "string"),
        ("is_editable", "boolean"),
    ),
    run=lambda root, arguments: [
        (function.name, "", function.signature, False) for function in descriptions()
    ],
    description="All functions, as Memgraph lists them.",
)


def _numbered(infos: Iterable[Any]) -> list[tuple[int, Any]]:
    """Sort by name, and number the entries in the order of their creation."""
    return sorted(enumerate(infos, 1), key=lambda each: each[1].name)


# indexes


def _index_rows(root: GraphReads) -> Iterator[Row]:
    for number, info in _numbered(root.indexes()):
        index = root.schema.indexes[info.name]
        owner = None if info.constraint is None else root.schema.constraints[info.constraint]
        provider = _PROVIDERS.get(info.kind, "range-1.0")
        kind = {LABEL: "LOOKUP", UNIQUE: "RANGE"}.get(info.kind, info.kind.upper())
        config: dict[str, Any] = dict(info.options)
        if kind == "VECTOR" and info.properties[1:]:
            # Without this entry, neo4j-graphrag sends no SEARCH with a filter.
            config["vector.filterable_properties"] = [*map(dotted, info.properties[1:])]
        yield (
            number,
            info.name,
            index.state,
            index.built,
            kind,
            info.entity.upper(),
            list(info.labels) if info.label else None,
            [*map(dotted, info.properties)] or None,
            provider,
            info.constraint,
            None,  # lastRead
            None,  # readCount
            None,  # trackedSince
            {"indexConfig": config, "indexProvider": provider},
            "",
            _create_index_statement(info, kind)
            if owner is None
            else _create_constraint_statement(owner),
        )


def _create_index_statement(info: IndexInfo, kind: str) -> str:
    """Generate the CREATE INDEX statement for an index that no constraint owns."""
    name = quoted_name(info.name)
    if info.kind == LABEL:
        return f"CREATE {'' if info.entity == NODE else 'EDGE '}INDEX ON :{quoted_name(info.label)}"
    if info.kind == LOOKUP:
        what = "(n) ON EACH labels(n)" if info.entity == NODE else "()-[r]-() ON EACH type(r)"
        return f"CREATE LOOKUP INDEX {name} FOR {what}"
    pattern, properties = _pattern(info)
    begin = f"CREATE {kind} INDEX {name} FOR {pattern} ON"
    if info.kind not in SEARCHED:
        return f"{begin} ({', '.join(properties)})"
    options = ",".join([f"{quoted_name(key)}: {_literal(value)}" for key, value in info.options])
    if info.kind == FULLTEXT:
        on = f"EACH [{', '.join(properties)}]"
    else:
        on = f"({properties[0]})"
        on += f" WITH [{', '.join(properties[1:])}]" if properties[1:] else ""
    return f"{begin} {on} OPTIONS {{indexConfig: {{{options}}}}}"


def _pattern(info: IndexInfo | ConstraintInfo) -> tuple[str, list[str]]:
    """Format the pattern and the properties for an index's or constraint's CREATE statement."""
    variable = "n" if info.entity == NODE else "r"
    labels = info.labels if isinstance(info, IndexInfo) else (info.label,)
    label = "|".join(map(quoted_name, labels))
    pattern = f"(n:{label})" if info.entity == NODE else f"()-[r:{label}]-()"
    paths = [map(quoted_name, path_keys(name)) for name in info.properties]
    return pattern, [".".join((variable, *path)) for path in paths]


def _index_info(root: GraphReads) -> Iterator[Row]:
    """Yield the rows of Memgraph's SHOW INDEX INFO.

    One property is shown as a string, and several as a list. Indexes that constraints own are
    omitted, because programs drop every listed index that is not in their models.
    """
    for info in root.indexes():
        if info.constraint is not None:
            continue
        prefix = "label" if info.entity == NODE else "edge-type"
        if info.kind == LABEL:
            count = root.label_count if info.entity == NODE else root.type_count
            yield prefix, info.label, None, count(info.label)
        elif info.properties:
            names = [None] if info.whole else [*map(dotted, info.properties)]
            kind = f"{prefix}+property"
            if info.kind in (TEXT, POINT, *SEARCHED):
                kind = "point" if info.kind == POINT else f"{prefix}_{info.kind}"
            yield kind, info.label, names[0] if len(names) == 1 else names, root.index_size(info)


# constraints


def _constraint_rows(root: GraphReads) -> Iterator[Row]:
    for number, info in _numbered(root.constraints()):
        options = {"indexConfig": {}, "indexProvider": "range-1.0"} if info.indexed else None
        yield (
            number,
            info.name,
            _CONSTRAINT_TYPES[info.kind][info.entity != NODE],
            info.entity.upper(),
            [info.label],
            list(info.properties) or None,
            info.name if info.indexed else None,
            info.type if info.kind == TYPE else None,
            options,
            None if info.is_dependent else _create_constraint_statement(info),
            info.enforced_label or None,
            "undesignated" if info.indexed else "dependent" if info.is_dependent else "independent",
        )


def _constraint_rows_25(root: GraphReads) -> Iterator[Row]:
    """The rows of SHOW CONSTRAINTS in Cypher 25, which has other columns and type names."""
    for *leading, owned, data_type, options, statement, label, classification in _constraint_rows(
        root
    ):
        # ``leading`` has the columns id, name, type, entityType, labelsOrTypes and properties.
        if leading[2] in _CONSTRAINT_TYPES[UNIQUE]:
            leading[2] = f"{leading[3]}_PROPERTY_UNIQUENESS"
        yield (
            *leading,
            label,
            classification,
            owned,
            data_type,
            options and {"indexConfig": {}},
            statement,
        )


def _create_constraint_statement(info: ConstraintInfo) -> str:
    pattern, names = _pattern(info)
    properties = f"({', '.join(names)})"
    return (
        f"CREATE CONSTRAINT {quoted_name(info.name)} FOR {pattern} REQUIRE {properties} "
        + requirement(info)
    )


def _constraint_info(root: GraphReads) -> Iterator[Row]:
    """Yield the rows of Memgraph's SHOW CONSTRAINT INFO, which covers only nodes.

    A key constraint is listed as a uniqueness constraint plus one existence constraint per
    property.
    """
    for info in root.constraints():
        if info.entity != NODE:
            continue
        if info.indexed:
            yield "unique", info.label, list(info.properties), ""
        if info.kind in (EXISTS, KEY):
            for name in info.properties:
                yield "exists", info.label, name, ""
        if info.kind == TYPE:
            yield "data_type", info.label, info.properties[0], info.type


# procedures


def _field(name: str, kind: str) -> dict[str, Any]:
    """Describe a procedure's argument or output column for SHOW PROCEDURES."""
    shown = type_name(kind)
    return {"name": name, "description": f"{name} :: {shown}", "type": shown, "isDeprecated": False}


def _procedure_row(procedure: Procedure) -> Row:
    defaults = dict(
        zip([name for name, _ in procedure.inputs][::-1], procedure.defaults[::-1], strict=False)
    )
    arguments = [
        _field(name, kind) | ({"default": str(defaults[name])} if name in defaults else {})
        for name, kind in procedure.inputs
    ]
    results = [_field(name, kind) for name, kind in procedure.outputs]
    return (
        procedure.name,
        procedure.description,
        "WRITE" if procedure.writes else "READ",
        False,  # worksOnSystem
        signature(procedure),
        arguments,
        results,
        procedure.right is Right.ADMINISTER,
        None,  # rolesExecution
        None,  # rolesBoostedExecution
        False,  # isDeprecated
        None,  # deprecatedBy
        {"deprecated": False},
    )


def signature(procedure: Procedure) -> str:
    """Format a signature, such as ``name(argument = default :: TYPE) :: (column :: TYPE)``."""
    first = len(procedure.inputs) - len(procedure.defaults)
    inputs = []
    for place, (name, kind) in enumerate(procedure.inputs):
        default = f" = {_literal(procedure.defaults[place - first])}" if place >= first else ""
        inputs.append(f"{name}{default} :: {type_name(kind)}")
    outputs = ", ".join([f"{name} :: {type_name(kind)}" for name, kind in procedure.outputs])
    shown = f"{procedure.name}({', '.join(inputs)})"
    return f"{shown} :: ({outputs})" if outputs else shown


def _literal(value: Any) -> str:
    """Format an option of an index, or an argument's default value."""
    if value is None:
        return "null"
    return str(value).lower() if isinstance(value, bool) else repr(value)


def type_name(kind: str) -> str:
    """Translate an engine type such as ``list of node`` to Cypher's name, ``LIST<NODE>``."""
    if kind.startswith("list of "):
        return f"LIST<{type_name(kind.removeprefix('list of '))}>"
    return {"number": "INTEGER | FLOAT", "list": "LIST<ANY>"}.get(kind, kind.upper())
