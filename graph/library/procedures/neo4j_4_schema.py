"""The procedures by which programs for Neo4j 4.4 list and create indexes and constraints.

A B-tree index of that version is a range index here. One with the Lucene provider, which was there
for CONTAINS and ENDS WITH, is a text index. Both are listed with their old providers, because
programs drop and build again what does not have the provider that they asked for.
"""

from collections.abc import Iterator
from functools import partial
from typing import Any

from rayft.graph.authorization.rights import Right
from rayft.graph.cypher.parser.lexer import RESERVED
from rayft.graph.cypher.runtime.procedure import Call
from rayft.graph.cypher.syntax import SchemaCommand
from rayft.graph.cypher.syntax.literals import quoted_name
from rayft.graph.library.apoc.support.definition import Namespace, failure
from rayft.graph.library.procedures.schema_commands import schema_write_set
from rayft.graph.library.procedures.schema_show import shown_constraints, shown_indexes
from rayft.graph.storage.schema import KEY, RANGE, TEXT, UNIQUE

NEO4J_4_SCHEMA = Namespace()
_BTREE = "native-btree-1.0"
_LUCENE = "lucene+native-3.0"
_OLD_PROVIDERS = {"RANGE": _BTREE, "TEXT": _LUCENE}
_KINDS = {_BTREE: RANGE, _LUCENE: TEXT, "range-1.0": RANGE, "text-1.0": TEXT}


@NEO4J_4_SCHEMA.procedure(
    "db.indexes() :: (id :: INTEGER, name :: STRING, state :: STRING, populationPercent :: FLOAT, "
    "uniqueness :: STRING, type :: STRING, entityType :: STRING, labelsOrTypes :: LIST<STRING>, "
    "properties :: LIST<STRING>, provider :: STRING)",
    "All indexes, as Neo4j 4.4 lists them.",
)
def indexes(call: Call) -> Iterator[Any]:
    for index in shown_indexes(call.root):
        yield (
            *(index[column] for column in ("id", "name", "state", "populationPercent")),
            "NONUNIQUE" if index["owningConstraint"] is None else "UNIQUE",
            "BTREE" if index["type"] == "RANGE" else index["type"],
            index["entityType"],
            index["labelsOrTypes"] or [],
            index["properties"] or [],
            _OLD_PROVIDERS.get(index["type"], index["indexProvider"]),
        )


@NEO4J_4_SCHEMA.procedure(
    "db.constraints() :: (name :: STRING, description :: STRING, details :: STRING)",
    "All constraints, as Neo4j 4.4 lists them.",
)
def constraints(call: Call) -> Iterator[Any]:
    for rule in shown_constraints(call.root):
        # Neo4j 4 has no syntax for the constraints of graph types.
        if rule["classification"] == "dependent":
            continue
        details = f"Constraint( id={rule['id']}, name='{rule['name']}', type='{rule['type']}' )"
        yield rule["name"], _description(rule), details


def _description(rule: dict[str, Any]) -> str:
    """Describe a constraint. Programs prefix this text with DROP or CREATE, and run it."""
    (label,), entity = rule["labelsOrTypes"], rule["entityType"]
    variable = _quoted_if_needed(label.lower())
    named = f"{variable}:{_quoted_if_needed(label)}"
    pattern = f"( {named} )" if entity == "NODE" else f"()-[ {named} ]-()"
    properties = ", ".join(f"{variable}.{_quoted_if_needed(key)}" for key in rule["properties"])
    demand = {
        "UNIQUENESS": "UNIQUE",
        "KEY": f"{entity} KEY",
        "EXISTENCE": "NOT NULL",
        "TYPE": f":: {rule['propertyType']}",
    }[rule["type"].rpartition("_")[2]]
    return f"CONSTRAINT ON {pattern} ASSERT ({properties}) IS {demand}"


def _quoted_if_needed(name: str) -> str:
    plain = name.isidentifier() and name.isascii() and name.upper() not in RESERVED
    return name if plain else quoted_name(name)


def _create(
    constraint: str | None,
    status: str,
    call: Call,
    name: str | None,
    labels: list[str] | None,
    keys: list[str] | None,
    provider: str,
    config: Any,
) -> Iterator[Any]:
    """Run ``db.createIndex``, or one of the two procedures that create a constraint.

    ``constraint`` is the kind of constraint, or None for an index, and ``status`` is the text of
    the result. The loop below binds both. The parameters after ``call`` are the procedure's own.
    """
    if not labels or len(labels) > 1 or not labels[0]:
        raise failure("An index or constraint needs a list with one label, such as ['Person'].")
    if not keys or not all(keys) or len(set(keys)) < len(keys):
        raise failure("An index or constraint needs a list of different properties.")
    if provider not in _KINDS:
        raise failure(f"There is no index provider {provider!r}: use one of {', '.join(_KINDS)}.")
    kind = constraint or (_KINDS[provider] if len(keys) == 1 else RANGE)
    target = "constraint" if constraint else "index"
    command = SchemaCommand("create", target, kind, name or None, labels[0], tuple(keys))
    call.changes.apply(schema_write_set(command, call.changes.root))
    yield name, labels, keys, provider, status


for _procedure, _constraint, _status in (
    ("createIndex", None, "index created"),
    ("createUniquePropertyConstraint", UNIQUE, "uniqueness constraint online"),
    ("createNodeKey", KEY, "node key constraint online"),
):
    _target = "constraint" if _constraint else "index"
    NEO4J_4_SCHEMA.procedure(
        f"db.{_procedure}({_target}Name :: STRING, labels :: LIST<STRING>, "
        "properties :: LIST<STRING>, providerName :: STRING, config = {} :: MAP) :: "
        "(name :: STRING, labels :: LIST<STRING>, properties :: LIST<STRING>, "
        "providerName :: STRING, status :: STRING)",
        f"Does what CREATE {_target.upper()} does, with the arguments of Neo4j 4.4.",
        writes=True,
        right=Right.SCHEMA,
    )(partial(_create, _constraint, _status))
