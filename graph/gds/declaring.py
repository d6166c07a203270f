"""Helpers for declaring GDS procedures, which yield single rows as dicts and many as chunks."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

from rayft.graph.cypher.runtime.procedure import Call, Procedure
from rayft.graph.values.references import tighten
from rayft.graph.values.vector import Chunk

Rows = Iterable[Mapping[str, Any] | Chunk]
# The values of ``changes``: a procedure writes to the projection catalog or to the database.
CATALOG = "catalog"
DATABASE = "database"


def procedure(
    name: str,
    description: str,
    function: Callable[..., Rows],
    inputs: Mapping[str, str],
    outputs: Mapping[str, str],
    defaults: tuple[Any, ...] = (),
    changes: str = "",
) -> Procedure:
    """Declare a procedure that runs ``function(call, *arguments)``.

    ``inputs`` and ``outputs`` map the names of its arguments and columns to their types.

    A null argument stands for its default.
    """
    fallbacks = (None,) * (len(inputs) - len(defaults)) + defaults

    def compute(call: Call, arguments: tuple[Any, ...]) -> Iterator[Chunk]:
        values = [b if a is None else a for a, b in zip(arguments, fallbacks, strict=True)]
        for row in function(call, *values):
            if isinstance(row, Chunk):
                yield row
            else:
                yield Chunk({column: tighten([row[column]]) for column in call.wanted}, 1)

    return Procedure(
        name,
        tuple(inputs.items()),
        tuple(outputs.items()),
        compute=compute,
        defaults=defaults,
        description=description,
        writes=bool(changes),
        only_catalog=changes == CATALOG,
    )


def readable_size(size_bytes: int) -> str:
    """Format a size as GDS does, such as '736 Bytes' or '12 MiB'."""
    for unit in ("Bytes", "KiB", "MiB", "GiB"):
        if size_bytes < 10_000:
            return f"{size_bytes} {unit}"
        size_bytes >>= 10
    return f"{size_bytes} TiB"
