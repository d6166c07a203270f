"""Descriptions for SHOW FUNCTIONS. Each family keeps a text beside its definitions::

    name(argument :: TYPE, optional = default :: TYPE) :: RESULT
        What it gives, in one or two lines.

The signature is shown as it is written; names, types and defaults of the arguments are parsed from
it, so that they always agree with it.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Final

__all__ = ["Description", "read_descriptions"]

# The separator of two arguments: a comma, or the keywords of all(x IN list WHERE predicate).
_BETWEEN: Final = re.compile(r", (?!\d)| IN | WHERE |(?<=VARIABLE) = | \| (?=\w+ ::)")


@dataclass(frozen=True, slots=True)
class Description:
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
        for argument in _BETWEEN.split(inner) if inner else ():
            name, _, kind = argument.partition(" :: ")
            name, given, default = name.partition(" = ")
            yield name, kind, default if given else None


def read_descriptions(
    category: str, text: str, replaced: Mapping[str, str] | None = None
) -> list[Description]:
    """Parse the descriptions in a text. ``replaced`` maps deprecated names to their successors."""
    found: list[Description] = []
    for part in re.split(r"\n(?=\S)", text.strip()):
        signature, _, meaning = part.partition("\n")
        name = signature.partition("(")[0]
        meaning = " ".join(meaning.split())
        found.append(Description(category, signature, meaning, (replaced or {}).get(name)))
    return found
