"""``apoc.util`` and ``apoc.version``: utilities, validations that fail a query, and the version."""

import hashlib
import zlib
from collections.abc import Callable, Iterator, Sequence
from typing import Any

from rayft.graph.cypher.functions.demands import prints
from rayft.graph.cypher.runtime.procedure import Call
from rayft.graph.library.apoc.support.definition import Namespace, failure
from rayft.graph.library.apoc.support.formatting import formatted
from rayft.graph.library.apoc.support.values import text_of
from rayft.graph.library.apoc.texts import known_charset
from rayft.graph.neo4j_versions import NEO4J_VERSION

CHECKS = Namespace()
List = Sequence[Any]


def _refuse(called: str, predicate: bool | None, message: str, values: List | None) -> None:
    """Fail if ``predicate`` is true, with the exact message that @neo4j/graphql expects."""
    if predicate:
        reason = formatted(message, values or ())
        raise failure(f"Failed to invoke {called}: Caused by: java.lang.RuntimeException: {reason}")


@CHECKS.procedure(
    "apoc.util.validate(predicate :: BOOLEAN, message :: STRING, params :: LIST<ANY>)",
    "Ends the query with a message if the predicate is true.",
)
def validate(call: Call, predicate: bool | None, message: str, values: List) -> Iterator[Any]:
    _refuse("procedure `apoc.util.validate`", predicate, message, values)
    yield ()


@CHECKS.function(
    "apoc.util.validatePredicate(predicate :: BOOLEAN, message :: STRING, params :: LIST<ANY>) :: "
    "BOOLEAN",
    "Ends the query with a message if the predicate is true; else true.",
    nulls=True,
    asserts=True,
)
def validate_predicate(predicate: bool | None, message: str, values: List) -> bool:
    _refuse("function `apoc.util.validatePredicate`", predicate, message, values)
    return True


def _digest(name: str) -> Callable[[List], str]:
    @prints
    def digest(values: List) -> str:
        text = "".join("" if value is None else text_of(value) for value in values)
        return hashlib.new(name, text.encode(), usedforsecurity=False).hexdigest()

    return digest


for _name in ("md5", "sha1", "sha256", "sha384", "sha512"):
    CHECKS.function(
        f"apoc.util.{_name}(values :: LIST<ANY>) :: STRING",
        f"The {_name.upper()} hash of the values' texts, concatenated.",
        kernel=_name,
    )(_digest(_name))


@CHECKS.function(
    "apoc.util.compress(data :: STRING, config = {} :: MAP) :: BYTEARRAY",
    "A string packed by gzip, or by deflate, or not at all: {compression: 'DEFLATE'}. Its bytes "
    "are those of UTF-8, or of another charset: {charset: 'ISO-8859-1'}.",
)
def compress(data: str, config: dict[str, Any] | None) -> bytes:
    raw = data.encode(_charset(config), errors="replace")
    if (window := _window(config)) is None:
        return raw
    packer = zlib.compressobj(wbits=window)
    return packer.compress(raw) + packer.flush()


@CHECKS.function(
    "apoc.util.decompress(data :: BYTEARRAY, config = {} :: MAP) :: STRING",
    "The string that was packed by apoc.util.compress.",
)
def decompress(data: Any, config: dict[str, Any] | None) -> str:
    window = _window(config)
    if window is None:
        return bytes(data).decode(_charset(config))
    unpacker = zlib.decompressobj(wbits=window)
    try:
        text = unpacker.decompress(bytes(data), _UNPACKED_BYTES_MAX)
    except zlib.error as error:
        raise ValueError(f"the data is not compressed with this algorithm ({error}).") from error
    if unpacker.unconsumed_tail:
        raise ValueError(f"the decompressed text has more than {_UNPACKED_BYTES_MAX} bytes.")
    return text.decode(_charset(config))


def _charset(config: dict[str, Any] | None) -> str:
    return known_charset(str((config or {}).get("charset", "UTF-8")))


# The limit on decompressed data, since a value can expand to a thousand times its size.
_UNPACKED_BYTES_MAX = 64 * 1024 * 1024
# zlib's ``wbits`` for each format: 31 writes a gzip header, and 15 a zlib header.
_WINDOWS = {"GZIP": 31, "DEFLATE": 15, "NONE": None}


def _window(config: dict[str, Any] | None) -> int | None:
    name = str((config or {}).get("compression", "GZIP")).upper()
    if name not in _WINDOWS:
        raise ValueError(f"the compression `{name}` is not supported: use GZIP, DEFLATE or NONE.")
    return _WINDOWS[name]


@CHECKS.function(
    "apoc.version() :: STRING", "The version of APOC whose functions and procedures these are."
)
def version() -> str:
    return NEO4J_VERSION
