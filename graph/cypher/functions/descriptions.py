"""The description of a function: its signature as text, and what the function gives::

    name(argument :: TYPE, optional = default :: TYPE) :: RESULT

SHOW FUNCTIONS shows the signature as it is written. The names, types and defaults of the arguments
are parsed from it, so that they always agree with it.
"""

import re
from collections.abc import Iterator
from typing import Final

from msgspec import Struct

# The separator of two arguments: a comma, or the keywords of all(x IN list WHERE predicate).
_BETWEEN: Final = re.compile(r", (?!\d)| IN | WHERE |(?<=VARIABLE) = | \| (?=\w+ ::)")


class Description(Struct, frozen=True):
    """One signature of a function, with its documentation for SHOW FUNCTIONS.

    For a deprecated function, ``replaced_by`` names its successor.
    """

    category: str
    signature: str
    text: str
    replaced_by: str | None = None

    @property
    def name(self) -> str:
        return self.signature.partition("(")[0]

    @property
    def built_in(self) -> bool:
        """Whether the function is Cypher's own, and not APOC's or Memgraph's."""
        return self.category != "" and not self.name.startswith("apoc.")

    @property
    def result(self) -> str:
        return self.signature.rpartition(") :: ")[2]

    def arguments(self) -> Iterator[tuple[str, str, str | None]]:
        """(name, type, default) of each argument."""
        inner = self.signature.partition("(")[2].rpartition(") :: ")[0]
        if inner:
            for argument in _BETWEEN.split(inner):
                name, _, kind = argument.partition(" :: ")
                name, given, default = name.partition(" = ")
                yield name, kind, default if given else None
