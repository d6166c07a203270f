"""Validates the OPTIONS of vector and full-text indexes, with Neo4j's defaults and errors.

``schema_commands.py`` calls ``index_options`` for a statement such as ``CREATE VECTOR INDEX ...
OPTIONS {indexConfig: {`vector.dimensions`: 384}}``. The table ``_SETTINGS`` at the end lists all
settings.
"""

from collections.abc import Callable
from typing import Any, Final

from rayft.graph import gql
from rayft.graph.errors import CypherArgumentError, GraphError
from rayft.graph.storage.index.analyzers import ANALYZERS, DEFAULT_ANALYZER
from rayft.graph.storage.index.vectors import COSINE, EUCLIDEAN
from rayft.graph.storage.schema import FULLTEXT, VECTOR, Options
from rayft.graph.values.number_vectors import DIMENSIONS_MAX

PROVIDERS: Final = {VECTOR: ("vector-1.0", "vector-2.0"), FULLTEXT: ("fulltext-1.0",)}

_QUANTIZATION = "vector.quantization.type"
_EXPANSION = "vector.default_search_expansion_factor"
_ARGUMENTS = "Neo.ClientError.General.InvalidArguments"


def index_options(kind: str, options: Any) -> Options:
    """Validate an index's OPTIONS, and return its settings, including defaults, as pairs.

    Args:
        options: the value after OPTIONS; None if there is none.

    Raises:
        GraphError: an option is unknown, of a wrong type or out of range.
    """
    given = {} if options is None else options
    if not isinstance(given, dict) or not given.keys() <= {"indexProvider", "indexConfig"}:
        raise GraphError(
            f"Failed to create {kind} index: Invalid option provided, valid options are "
            "`indexProvider` and `indexConfig`.",
            code="Neo.ClientError.Statement.SyntaxError",
        )
    provider = given.get("indexProvider", PROVIDERS[kind][-1])
    if provider not in PROVIDERS[kind]:
        raise _refused(
            f"Could not create {kind} index with specified index provider '{provider}'. The "
            f"available index providers for the given type: [{', '.join(PROVIDERS[kind])}]."
        )
    config = given.get("indexConfig", {})
    if not isinstance(config, dict):
        raise _wrong_type(kind, config, "a map from String to Strings, Integers and Booleans")
    if kind == VECTOR:
        config = _older_names(config)
    elif not all(isinstance(value, str | bool) for value in config.values()):
        wanted = "a map from String to Strings and Booleans"
        raise GraphError(
            _wrong_type(kind, config, wanted).message, code=_ARGUMENTS, diagnostics=gql.WRONG_TYPE
        )
    known = _SETTINGS[kind]
    for name in config:
        if name not in known:
            raise _refused(
                f"Could not create {kind} index with specified index config. '{name}' is an "
                f"unrecognized setting. Supported: [{', '.join(known)}]",
                kind,
            )
    settings: list[tuple[str, str | int | bool]] = []
    for name, (default, read) in known.items():
        value = read(kind, name, config[name]) if name in config else default
        if value is not None:
            settings.append((name, value))
    return tuple(settings)


Value = str | int | bool
_Read = Callable[[str, str, Any], Value]


def _older_names(config: dict[str, Any]) -> dict[str, Any]:
    """Translate the settings of Neo4j 2026 to their earlier equivalents.

    ``scalar`` and ``binary`` select the same quantization. The expansion factor is ignored, because
    a search derives the number of candidates to score from the quantization error.
    """
    translated = dict(config)
    factor = translated.pop(_EXPANSION, 1)
    if type(factor) not in (int, float) or factor < 1:
        raise _wrong_type(VECTOR, _EXPANSION, "a number of at least 1")
    if _QUANTIZATION in translated:
        quantization = str(translated.pop(_QUANTIZATION)).lower()
        if quantization not in ("none", "scalar", "binary"):
            raise _refused(
                f"'{quantization}' is an unsupported '{_QUANTIZATION}'. "
                "Supported: [none, scalar, binary]"
            )
        translated["vector.quantization.enabled"] = quantization != "none"
    return translated


def _refused(
    text: str, kind: str = VECTOR, diagnostics: gql.Diagnostics = gql.INVALID_INDEX_SETTING
) -> GraphError:
    """Build the error for an invalid option. As in Neo4j, its code depends on the index kind."""
    if kind == FULLTEXT:
        return CypherArgumentError(text, diagnostics=gql.WRONG_TYPE)
    return GraphError(text, code=_ARGUMENTS, diagnostics=diagnostics)


def _wrong_type(kind: str, value: Any, wanted: str) -> GraphError:
    return _refused(
        f"Could not create {kind} index with specified index config '{value}'. Expected {wanted}.",
        kind,
        gql.WRONG_TYPE,
    )


def _integer(low: int, high: int) -> _Read:
    def read(kind: str, name: str, value: Any) -> int:
        if type(value) is not int and value is not None:
            raise _wrong_type(kind, name, "an Integer")
        if value is None or not low <= value <= high:
            raise _refused(
                f"'{name}' must be between {low} and {high} inclusively",
                diagnostics=gql.NUMBER_OUT_OF_RANGE,
            )
        return int(value)

    return read


def _boolean(kind: str, name: str, value: Any) -> bool:
    if type(value) is not bool:
        raise _wrong_type(kind, name, "a Boolean")
    return value


def _similarity(kind: str, name: str, value: Any) -> str:
    if not isinstance(value, str):
        raise _wrong_type(kind, name, "a String")
    if value.upper() not in (COSINE, EUCLIDEAN):
        raise _refused(f"'{value}' is an unsupported '{name}'. Supported: [{COSINE}, {EUCLIDEAN}]")
    return value.upper()


def _analyzer(kind: str, name: str, value: Any) -> str:
    if not isinstance(value, str):
        raise _wrong_type(kind, name, "a String")
    if value not in ANALYZERS:
        raise CypherArgumentError(
            f"No such full-text analyzer: '{value}'. There are {', '.join(sorted(ANALYZERS))}.",
            diagnostics=gql.WRONG_TYPE,
        )
    return value


# For each kind of index and each setting: the default (or None), and the parser of a value.
_SETTINGS: Final[dict[str, dict[str, tuple[Value | None, _Read]]]] = {
    VECTOR: {
        "vector.dimensions": (None, _integer(1, DIMENSIONS_MAX)),
        "vector.hnsw.ef_construction": (100, _integer(1, 3200)),
        "vector.hnsw.m": (16, _integer(1, 512)),
        "vector.quantization.enabled": (True, _boolean),
        "vector.similarity_function": (COSINE, _similarity),
    },
    FULLTEXT: {
        "fulltext.analyzer": (DEFAULT_ANALYZER, _analyzer),
        "fulltext.eventually_consistent": (False, _boolean),
    },
}
