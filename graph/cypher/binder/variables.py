"""The variables of one query: their identities and types.

An identity is a string that no other variable of the query has, so it also serves as the name of a
column. One variable of each name has that name as its identity, and the others get a suffix.
"""

from collections.abc import Mapping

from rayft.graph.cypher.syntax.kinds import ANY, ENTITIES, PATH
from rayft.graph.cypher.syntax.variables import numbered_name


class VariableTable:
    """Assigns unique identities to variables, and records their types.

    Attributes:
        numbers: the position of each variable in the order of declarations.
        types: the kind of each variable where it is declared.
        surviving_types: the kinds that still hold after the deletions so far.
    """

    def __init__(self, unsuffixed: Mapping[str, int]) -> None:
        """Create an empty table.

        ``unsuffixed`` maps a name to the number of the only variable that may use it without a
        suffix.
        """
        self.numbers: dict[str, int] = {}
        self.types: dict[str, str] = {}
        self.surviving_types: dict[str, str] = {}
        self._unsuffixed = unsuffixed
        # The last suffix that each name has used.
        self._suffixes: dict[str, int] = {}
        # The variables whose surviving kinds the next deletion makes unknown.
        self._entities: list[str] = []

    @property
    def has_suffixes(self) -> bool:
        """Whether any identity so far differs from its variable's name."""
        return bool(self._suffixes)

    def declare(self, name: str, kind: str) -> str:
        """Add a variable, and return its identity."""
        identity = name
        number = len(self.numbers)
        # Add a suffix if the name is taken, or is reserved for another variable.
        while identity in self.numbers or self._unsuffixed.get(identity, number) != number:
            self._suffixes[name] = self._suffixes.get(name, 0) + 1
            identity = numbered_name(name, self._suffixes[name])
        self.numbers[identity] = number
        self.set_kind(identity, kind)
        return identity

    def set_kind(self, identity: str, kind: str) -> None:
        self.types[identity] = self.surviving_types[identity] = kind
        if kind.endswith((*ENTITIES, PATH)):
            self._entities.append(identity)

    def note_deletion(self) -> None:
        """Forget the kinds of all entity and path variables so far, as they may now be deleted."""
        self.surviving_types.update(dict.fromkeys(self._entities, ANY))
        self._entities.clear()
