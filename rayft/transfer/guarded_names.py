"""What privileges say about the names under which an import stores its columns.

A privilege names a label, a type or a property, and does not follow data to another name. So an
import never moves data from where a denial hides it to where none does.
"""

from collections.abc import Hashable, Sequence
from typing import Final, NamedTuple

from rayft.client.errors import QueryError
from rayft.client.job_handle import JobHandle
from rayft.graph.cypher.runtime.procedure import NOT_FOUND
from rayft.graph.cypher.syntax.literals import quoted_name

_PRIVILEGES: Final = "CALL rayft.import.privileges()"
# The answers of an older server, and to a user who may not call the procedure.
_UNKNOWN: Final = (NOT_FOUND, "Neo.ClientError.Security.Forbidden")


class Place(NamedTuple):
    """Some nodes or relationships or, with ``key``, a property of them."""

    names: tuple[str, ...]  # the labels, or the type
    ends: tuple[str, ...] = ()  # for relationships, the labels of their nodes
    key: str = ""

    def __str__(self) -> str:
        names = "".join(f":{name}" for name in self.names)
        return f"{self.key!r} of {names}" if self.key else names

    @property
    def denial(self) -> str:
        """The start of a command that hides this place."""
        action = f"READ {{{quoted_name(self.key)}}}" if self.key else "TRAVERSE"
        elements = "RELATIONSHIPS" if self.ends else "NODES"
        return f"DENY {action} ON GRAPH ... {elements} {quoted_name(self.names[0])} TO ..."


class _Guard(NamedTuple):
    """A privilege. An empty ``name`` or ``key`` stands for all."""

    holder: int  # equal for the same role and condition
    hides: str  # "entities", "properties", or nothing
    of_nodes: bool
    name: str
    key: str
    tested: str  # the property of its condition

    def covers(self, place: Place) -> bool:
        return self.of_nodes != bool(place.ends) and self.name in ("", *place.names)


class Guards:
    """The privileges on a database. If they are not known, any name may have one."""

    def __init__(self, guards: Sequence[_Guard] | None) -> None:
        self.are_known = guards is not None
        self._guards = guards or ()

    @property
    def hide_data(self) -> bool:
        return any(one.hides for one in self._guards)

    def name(self, place: Place) -> bool:
        """Whether a privilege depends on the name of a property, or else of a label or type."""
        return not self.are_known or any(
            place.key in (one.key, one.tested) if place.key else one.name
            for one in self._guards
            if one.covers(place)
        )

    def denied_names(self, *, of_nodes: bool) -> list[str]:
        """The labels or types that denials name."""
        denials = (one for one in self._guards if one.hides and one.of_nodes == of_nodes)
        return sorted({one.name for one in denials} - {""})

    def denied_keys(self, place: Place) -> list[str]:
        """The properties of some entities that denials hide or test."""
        denials = (one for one in self._guards if one.hides and one.covers(place))
        return sorted({key for one in denials for key in (one.key, one.tested)} - {""})

    def test(self, place: Place) -> bool:
        """Whether the condition of a denial tests a property."""
        tests = (one for one in self._guards if one.hides and one.tested == place.key)
        return bool(place.key) and any(one.covers(place) for one in tests)

    def expose(self, old: Place, new: Place) -> bool:
        """Whether a role would see data in ``new`` that is hidden from it in ``old``."""
        if not self.are_known:
            return (old.names, old.key) != (new.names, new.key)
        hidden = self._holders(new).union(*(self._holders(Place((end,))) for end in new.ends))
        return not self._holders(old) <= hidden

    def _holders(self, place: Place) -> set[Hashable]:
        return {
            one.holder
            for one in self._guards
            if one.covers(place)
            if one.hides == "entities" or (one.hides and place.key and one.key in ("", place.key))
        }


def read_guards(database: JobHandle) -> Guards:
    try:
        return Guards([_Guard(*row) for row in database.run(_PRIVILEGES, {})])
    except QueryError as error:
        if error.code not in _UNKNOWN:
            raise
        return Guards(None)
