"""Limits of the storage and of plans, each with its reason.

Everything that a client or a damaged file could make grow has a bound here. Exceeding a bound
raises ``LimitError`` in a statement, and ``CorruptionError`` when decoding.
"""

# The limit on ids. Below it, ids stay exact in a client that stores them as doubles, and chunk
# numbers stay small integers.
ID_MAX = 2**48

# The limit on names in the catalog. Labels, types and keys are never removed, and each may own a
# column, so a client that generates names from data must be stopped before the catalog outgrows the
# graph. One node may use all of the names, and a write set stores their count in two bytes.
CATALOG_NAMES_MAX = 65_535

# The length of a name is stored in two bytes.
NAME_BYTES_MAX = 65_535

# The maximum encoded size of a string, byte array or list. Larger values belong in a file store.
VALUE_BYTES_MAX = 64 * 1024 * 1024
LIST_LENGTH_MAX = 8 * 1024 * 1024
# Limits on the nested maps and lists in a property value. Each server traverses the value
# recursively and without interruption. Results and change events wrap the value in further levels,
# which drivers must still be able to read.
NESTED_LEVELS_MAX = 32
NESTED_MEMBERS_MAX = 256 * 1024

# The limit on the change log's uncompressed size. Each server keeps the log in memory, and writes
# it with each snapshot.
CHANGE_LOG_BYTES_MAX = 512 * 1024 * 1024

INDEXES_MAX = 4_096
# The constraints that the element types of a graph type imply have a separate limit, because each
# declared property needs one or two.
DEPENDENT_CONSTRAINTS_MAX = 65_536
INDEX_PROPERTIES_MAX = 16

# The limit is low because each write checks every trigger of its database.
TRIGGERS_MAX = 100
# The limit on the total length of a trigger's name, statement and parameters. It is low enough for
# the engine to cache the statement's plan.
TRIGGER_CHARS_MAX = 16_000

# The limits of one transaction. Larger imports must come in batches, so that a log entry can be
# sent and applied without holding up other entries.
WRITE_SET_OPERATIONS_MAX = 8 * 1024 * 1024
WRITE_SET_BYTES_MAX = 1024 * 1024 * 1024
OPERATION_ROWS_MAX = 16 * 1024 * 1024

# The most that a snapshot reader must hold in memory at once: 4,096 values of one column.
SNAPSHOT_SECTION_BYTES_MAX = 16 * 1024 * 1024 * 1024

# The steps of a query, as the parser counts them (``TokenCursor.count_steps``). Each step of a plan
# knows the columns of its rows, so a plan's memory may grow with the square of its steps.
QUERY_STEPS_MAX = 10_000
# The relationships and lone nodes of one pattern. Each relationship lists those from which it must
# differ, and each lookup that can fail lists the rest, so the plan grows with the square of this.
PATTERN_STEPS_MAX = 1_000
# The pairs of relationships that a query compares in filters, since no expansion finds them.
COMPARED_PAIRS_MAX = 10_000

# A running plan nests one generator per level, and Python allows about 1,000 stack frames.
PLAN_DEPTH_MAX = 300
