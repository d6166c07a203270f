"""Query options, such as ``CYPHER 5 runtime=slotted``.

The version selects the behaviour of Cypher 5 or 25. ``runtime=parallel`` asks for parallel
execution of a read. ``optimizer=off`` runs a statement without optional rewrites and generated
code. The other options choose between Neo4j's planners and runtimes. They change nothing here, but
a misspelt one is refused as in Neo4j.
"""

from typing import TYPE_CHECKING, Final, NoReturn

if TYPE_CHECKING:
    from rayft.graph.cypher.parser.base import TokenCursor

from rayft.graph import gql

_VERSIONS: Final = ("5", "25")
# The valid values of each option, including those of older Neo4j versions. None allows any value.
_OPTIONS: Final = {
    "connectComponentsPlanner": "greedy idp",
    "debug": None,
    "eagerAnalyzer": "ir lp",
    "expressionEngine": "compiled interpreted only_when_hot default",
    "inferSchemaParts": "most_selective_label off",
    "interpretedPipesFallback": "all disabled whitelisted_plans_only default",
    "operatorEngine": "compiled interpreted default",
    "optimizer": "on off",
    "parallelRuntimeSupport": "all disabled",
    "planVarExpandInto": "minimum_cost single_row",
    "planner": "cost dp idp greedy rule default",
    "replan": "force skip default",
    "runtime": "interpreted legacy parallel pipelined slotted compiled morsel default",
    "statefulShortestPlanningMode": "all_if_possible cardinality_heuristic into_only",
    "updateStrategy": "default eager",
}
_NAMES: Final = {name.lower(): name for name in _OPTIONS}
_ARGUMENT_ERROR: Final = "Neo.ClientError.Statement.ArgumentError"


def read_options(parser: TokenCursor) -> tuple[str | None, dict[str, str]]:
    """Parse any ``CYPHER ...`` options, and return the requested version and the other options.

    Raises:
        CypherSyntaxError: there is no such version, option or value, or two exclude each other.
    """
    given: dict[str, str] = {}
    while parser.accept_word("CYPHER"):
        if parser.kinds[parser.at] in ("INTEGER", "FLOAT"):
            version = parser.values[parser.at]
            if version not in _VERSIONS:
                _refuse(
                    parser,
                    f"CYPHER {version} is not supported: write CYPHER 5 or 25",
                    gql.INVALID_OPTION_VALUE,
                )
            _set_option(parser, given, "cypher version", version)
            parser.at += 1
        while parser.kinds[parser.at + 1] == "=" and parser.is_name():
            _read_option(parser, given)
    return given.pop("cypher version", None), given


def _read_option(parser: TokenCursor, given: dict[str, str]) -> None:
    """Parse ``name=value``. The cursor steps back so that an error points to the wrong word."""
    written = parser.any_name("the name of an option")
    name = _NAMES.get(written.lower())
    if name is None:
        parser.at -= 1
        _refuse(
            parser,
            f"Unsupported options: {written}. There are {', '.join(_OPTIONS)}",
            gql.UNKNOWN_OPTION,
        )
    parser.at += 1
    value = parser.any_name("the value of an option").lower()
    parser.at -= 1
    allowed = _OPTIONS[name]
    if allowed is not None and value not in allowed.split():
        valid = ", ".join(allowed.split())
        _refuse(
            parser,
            f"{value} is not a valid option for {name}. Valid options are: {valid}",
            gql.INVALID_OPTION_VALUE,
        )
    _set_option(parser, given, name, value)
    parser.at += 1


def _set_option(parser: TokenCursor, given: dict[str, str], name: str, value: str) -> None:
    """Store an option in ``given``, and refuse a second, different value for it."""
    if given.setdefault(name, value) != value:
        _refuse(
            parser, f"Can't specify multiple conflicting values for {name}", gql.CONFLICTING_OPTIONS
        )


def _refuse(
    parser: TokenCursor, message: str, diagnostics: gql.Diagnostics = gql.DEFAULT
) -> NoReturn:
    parser.error(message, code=_ARGUMENT_ERROR, diagnostics=diagnostics)
