"""Notifications about a successful query: a costly plan, an unknown name, deprecated syntax.

A notification is no error: the answer is right. ``code``, ``title``, ``category`` and the rest are
Neo4j's, because programs filter by them; see https://neo4j.com/docs/status-codes/current/. The Bolt
layer sends notifications, and they originate in ``rayft.graph.cypher.analysis.remarks``.
"""

from typing import NamedTuple


class Position(NamedTuple):
    """A place in a query's text, in characters: offsets count from 0, lines and columns from 1."""

    offset: int
    line: int
    column: int


class Notification(NamedTuple):
    """A notification about a query. It is hashable, so that encoded replies can be cached."""

    code: str  # without the prefix "Neo.ClientNotification."
    title: str
    description: str
    category: str
    gql_status: str  # begins with 01 for a warning, else 00 or 03
    gql_description: str
    position: Position | None = None

    @property
    def severity(self) -> str:
        return "WARNING" if self.gql_status.startswith("01") else "INFORMATION"


def no_effect(command: str, *, created: bool) -> Notification:
    """The notification that a schema command with IF [NOT] EXISTS had nothing to do."""
    state = "already exists" if created else "does not exist"
    word = "AlreadyExists" if created else "DoesNotExist"
    what = f"The index or constraint {state}."
    return Notification(
        f"Schema.IndexOrConstraint{word}",
        f"`{' '.join(command.split())}` has no effect.",
        what,
        "SCHEMA",
        "00NA0" if created else "00NA1",
        f"note: successful completion - index or constraint {state}. {what}",
    )


def ignored(command: str, why: str) -> Notification:
    """The notification that a command of another product was accepted and has done nothing."""
    return Notification(
        "Statement.CommandHasNoEffect",
        f"`{command}` has no effect.",
        why,
        "UNSUPPORTED",
        "01000",
        f"warn: {why}",
    )


def unknown_in_condition(entity: str, key: str, database: str) -> Notification:
    """The warning that no ``entity``, such as "node :Doc", has the property of a privilege."""
    where = f" in the database '{database}'" if database else ""
    why = (
        f"No {entity}{where} has the property `{key}`, so the privilege's condition cannot tell "
        "them apart, and a denial by its value hides nothing. Is it misspelled? If it is a foreign "
        "key of an imported table, import it with --keep-column."
    )
    code = "Statement.UnknownPropertyKeyWarning"
    title = "A privilege tests an unknown property."
    return Notification(code, title, why, "UNRECOGNIZED", "01N52", f"warn: {why}")


VECTOR_NOT_INDEXED = "Schema.VectorNotIndexed"


def wrong_dimensions(index: str, key: str, wanted: int, length: int) -> Notification:
    """Build the warning that a stored vector has the wrong length for its index."""
    why = (
        f"The vector index '{index}' takes vectors of length {wanted}, but at least one `{key}` has"
        f" length {length}. It is stored, but no search finds it. Set a vector of the right length."
    )
    title = "A vector does not fit its index."
    return Notification(VECTOR_NOT_INDEXED, title, why, "SCHEMA", "01000", f"warn: {why}")


NO_DIMENSIONS = Notification(
    "Schema.VectorIndexDimensionsNotSpecified",
    "Vector index dimensions not specified.",
    "This index takes vectors of any length. Give it `vector.dimensions`, and a vector of another "
    "length is an error: OPTIONS {indexConfig: {`vector.dimensions`: 1536}}.",
    "SCHEMA",
    "00NA2",
    "note: successful completion - vector index dimensions not specified.",
)


# This notification arises while a result is encoded, not while the query runs.
UNKNOWN_TYPE = Notification(
    "Request.UnsupportedType",
    "The result has a value that this client does not know.",
    "Vectors need a driver that speaks Bolt 6.0, UUIDs one that speaks Bolt 6.1. Update the "
    "driver, or return toFloatList(...) or toString(...) of the value.",
    "UNSUPPORTED",
    "01N83",
    "warn: client does not support type. Something else was sent in the place of a value.",
)
