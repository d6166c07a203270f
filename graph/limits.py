"""Limits of the storage and of plans, each with its reason.

Everything that a client or a damaged file could make grow has a bound here. A bound that is
reached gives ``LimitError`` (a statement) or ``CorruptionError`` (bytes that claim to be ours).
"""

from __future__ import annotations

__all__ = [
    "CATALOG_NAMES_MAX",
    "CHANGE_LOG_BYTES_MAX",
    "DEPENDENT_CONSTRAINTS_MAX",
    "ID_MAX",
    "INDEXES_MAX",
    "INDEX_PROPERTIES_MAX",
    "LIST_LENGTH_MAX",
    "NAME_BYTES_MAX",
    "NESTED_LEVELS_MAX",
    "NESTED_MEMBERS_MAX",
    "OPERATION_ROWS_MAX",
    "PLAN_DEPTH_MAX",
    "PLAN_STEPS_MAX",
    "SNAPSHOT_SECTION_BYTES_MAX",
    "TRIGGERS_MAX",
    "TRIGGER_CHARS_MAX",
    "VALUE_BYTES_MAX",
    "WRITE_SET_BYTES_MAX",
    "WRITE_SET_OPERATIONS_MAX",
]

# Ids stay exact when a client keeps them as double, and a chunk number stays a small integer.
ID_MAX = 2**48

# Labels, types and keys are never forgotten, and each may own a column: a client that makes
# names from data must be stopped before the catalog is larger than the graph. All of them may stand
# on one node, and a write set counts them in two bytes.
CATALOG_NAMES_MAX = 65_535

# A name is written with a length of two bytes.
NAME_BYTES_MAX = 65_535

# A string, byte array or list, encoded. Larger values belong in a file store.
VALUE_BYTES_MAX = 64 * 1024 * 1024
LIST_LENGTH_MAX = 8 * 1024 * 1024
# Maps and lists within one another in a property value. Each server walks such a value by recursion
# and in one piece. Results and change events wrap it in further levels, which drivers must read.
NESTED_LEVELS_MAX = 32
NESTED_MEMBERS_MAX = 256 * 1024

# The limit on the change log's uncompressed size. Each server keeps the log in memory, and writes
# it with each snapshot.
CHANGE_LOG_BYTES_MAX = 512 * 1024 * 1024

INDEXES_MAX = 4_096
# The constraints of element types count apart: each declared property has one or two.
DEPENDENT_CONSTRAINTS_MAX = 65_536
INDEX_PROPERTIES_MAX = 16

# Each write asks every trigger of its database whether it fires.
TRIGGERS_MAX = 100
# The limit on the total length of a trigger's name, statement and parameters. It is low enough for
# the engine to cache the statement's plan.
TRIGGER_CHARS_MAX = 16_000

# One transaction: larger imports come in batches, so that a log entry can be sent and applied
# without holding up the others.
WRITE_SET_OPERATIONS_MAX = 8 * 1024 * 1024
WRITE_SET_BYTES_MAX = 1024 * 1024 * 1024
OPERATION_ROWS_MAX = 16 * 1024 * 1024

# The most that a snapshot reader must hold in memory at once: 4,096 values of one column.
SNAPSHOT_SECTION_BYTES_MAX = 16 * 1024 * 1024 * 1024

# Each step of a plan knows the columns of its rows, so planning may take time and memory that grow
# with the square of the steps, and it cannot be cancelled. A MERGE takes three to six steps.
PLAN_STEPS_MAX = 10_000

# A running plan nests one generator in the other, and the interpreter allows about 1,000 frames.
PLAN_DEPTH_MAX = 300
