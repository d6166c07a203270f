"""Defines the GQLSTATUS codes that errors carry where their Neo4j status code is too general.

Neo4j answers with a chain: a general status, and a particular one as its cause. Drivers show both.
Many errors share a code, such as ``SyntaxError``, so the place that raises one passes a constant of
this module as its ``diagnostics``. ``bolt/gql_errors.py`` describes each status.
"""

from typing import Final, NamedTuple


class Diagnostics(NamedTuple):
    """The details that an error gives drivers besides its code and message.

    The fields are serialized by position.

    If ``status`` and ``cause`` are both empty, they follow from the code and from openCypher's name
    of the error. If only one is, that one does.
    """

    status: str = ""
    cause: str = ""
    position: tuple[int, int, int] | None = None  # the line, column and offset in the statement


DEFAULT: Final = Diagnostics()

# Requests.
INVALID_SERVER_STATE: Final = Diagnostics("08N06", "08N10")
NO_OPEN_RESULT: Final = Diagnostics("08N06", "22004")
WRONG_NUMBER_OF_FIELDS: Final = Diagnostics("08N11", "22N57")
NO_ROUTING_TABLE: Final = Diagnostics("22000", "22N51")

# The options after CYPHER.
UNKNOWN_OPTION: Final = Diagnostics("22000", "22N07")
CONFLICTING_OPTIONS: Final = Diagnostics("22000", "22N09")
INVALID_OPTION_VALUE: Final = Diagnostics("22000", "22N10")

# Syntax and semantic analysis.
INVALID_FOREACH: Final = Diagnostics(cause="42I01")
UNCLOSED_COMMENT: Final = Diagnostics(cause="42I02")
SEVERAL_STATEMENTS: Final = Diagnostics(cause="42I15")
UNCLOSED_STRING: Final = Diagnostics(cause="42I19")
MISPLACED_PATTERN: Final = Diagnostics(cause="42I34")
MIXED_UNIONS: Final = Diagnostics(cause="42I40")
SHADOWED_VARIABLE: Final = Diagnostics(cause="42N07")
MISSING_WITH: Final = Diagnostics(cause="42N24")
INVALID_ROW_COUNT: Final = Diagnostics(cause="42N31")
SINGLE_RELATIONSHIP_REQUIRED: Final = Diagnostics(cause="42N40")
INACCESSIBLE_VARIABLE: Final = Diagnostics(cause="42N44")
UNEXPECTED_END: Final = Diagnostics(cause="42N45")
UNKNOWN_PROCEDURE_OUTPUT: Final = Diagnostics(cause="42N50")
MATCH_MODE_WITH_PATH_MODE: Final = Diagnostics(cause="42N60")
MIXED_PATH_MODES: Final = Diagnostics(cause="42N61")
INCOMPLETE_QUERY: Final = Diagnostics(cause="42N71")
MISSING_YIELD: Final = Diagnostics("22N93")
INVALID_YIELD_ALL: Final = Diagnostics("22N94")
INVALID_FORMAT_PATTERN: Final = Diagnostics("42001")

# Types.
OPERAND_TYPE_MISMATCH: Final = Diagnostics(cause="22NB1")
WRONG_TYPE: Final = Diagnostics("22G03", "22N27")
WRONG_VALUE_TYPE: Final = Diagnostics("22G03")
WRONG_ARGUMENT_TYPE: Final = Diagnostics("22N38", "22N01")
UNSTORABLE_VALUE: Final = Diagnostics(cause="22N01")
UNSTORABLE_LIST: Final = Diagnostics(cause="22N39")

# Values and arguments.
DATA_EXCEPTION: Final = Diagnostics("22000")
INVALID_ARGUMENT: Final = Diagnostics("22N38")
INVALID_ARGUMENT_VALUE: Final = Diagnostics("22N38", "22N04")
ARGUMENT_OUT_OF_RANGE: Final = Diagnostics("22N38", "22N03")
OUT_OF_RANGE: Final = Diagnostics("22003")
NUMBER_OUT_OF_RANGE: Final = Diagnostics("22003", "22N03")
OVERFLOW: Final = Diagnostics("22003", "22N28")
DIVISION_BY_ZERO: Final = Diagnostics("22012", "22N28")
INVALID_POINT: Final = Diagnostics("22000", "22N19")
INVALID_REGEX: Final = Diagnostics("22000", "22N11")
UNKNOWN_ROUNDING_MODE: Final = Diagnostics("22000", "22N26")
INVALID_VECTOR_DIMENSIONS: Final = Diagnostics("22NBE")
INVALID_VECTOR_COORDINATES: Final = Diagnostics("22NBG")

# Dates, times and durations.
INVALID_TEMPORAL: Final = Diagnostics("22007")
YEAR_OUT_OF_RANGE: Final = Diagnostics("22007", "22N11")
DURATION_OVERFLOW: Final = Diagnostics("22015")
INVALID_TEMPORAL_FIELD: Final = Diagnostics("22G05")
UNKNOWN_TEMPORAL_COMPONENT: Final = Diagnostics("22G05", "22N15")
INVALID_TEMPORAL_FIELD_VALUE: Final = Diagnostics("22G06")
INVALID_DURATION_FIELD_VALUE: Final = Diagnostics("22G08", "22N40")
INVALID_DURATION_FIELD: Final = Diagnostics("22G0I")

# Writes.
NULL_END_NODE: Final = Diagnostics("22G03", "22N01")
INVALID_MERGE_PATTERN: Final = Diagnostics("22G03", "22N31")
NOT_UNIQUE: Final = Diagnostics("22N79", "22N80")
RELATIONSHIPS_STILL_EXIST: Final = Diagnostics("G1001")

# Indexes and constraints.
INVALID_INDEX_SETTING: Final = Diagnostics("42001", "22N04")
EQUIVALENT_CONSTRAINT: Final = Diagnostics("22N65")
CONFLICTING_CONSTRAINT: Final = Diagnostics("22N66")
CONSTRAINT_CONFLICTS_WITH_INDEX: Final = Diagnostics("22N73")
INDEX_CONFLICTS_WITH_CONSTRAINT: Final = Diagnostics("22N74", "22N70")
REPEATED_KEY_IN_CONSTRAINT: Final = Diagnostics("22N75")
NOT_A_FILTER_PROPERTY: Final = Diagnostics("22ND3")
VECTOR_INDEX_DIMENSIONS: Final = Diagnostics("51N65")
