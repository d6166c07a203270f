"""The conditions of property-based privileges: ``GRANT ... FOR (n:Doc) WHERE n.team IN ['a']``.

A condition tests one property with Cypher's three-valued logic, and its privilege applies only
where the result is true. So neither a grant nor a denial applies to an entity that lacks the
property, unless the condition is IS NULL. ``restricted/value_tests.py`` evaluates conditions.

The command-line tool imports this module at start-up. The value codec needs NumPy, so it is
imported lazily.
"""

import json
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from rayft._lazy_modules import LazyModule

if TYPE_CHECKING:
    from rayft.graph.storage.base import value_codec
else:
    value_codec = LazyModule("rayft.graph.storage.base.value_codec")


# Placeholders for the current user's name and roles. ``for_user`` substitutes the values.
USERNAME: Final = "username()"
ROLES: Final = "roles()"


class PropertyCondition(NamedTuple):
    """A test of one property against a constant."""

    key: str
    # A comparison, IS NULL or IN. For a property that is a list: HAS, if it must contain the
    # operand, or HAS ANY, if it must contain an element of the operand.
    operator: str
    operand: str  # a constant encoded by ``operand_of``, or USERNAME or ROLES
    negated: bool

    @property
    def value(self) -> Any:
        """The constant that the operand encodes."""
        return value_codec.decode_value(bytes.fromhex(self.operand))

    def for_user(self, name: str, roles: Sequence[str]) -> PropertyCondition:
        """Replace ``username()`` or ``roles()`` by its value."""
        if self.operand not in (USERNAME, ROLES):
            return self
        return self._replace(operand=operand_of(sorted(roles) if self.operand == ROLES else name))

    def encode(self) -> str:
        """Serialise the condition for the log and for snapshots."""
        return json.dumps(self)

    @staticmethod
    def decode(text: str) -> PropertyCondition:
        return PropertyCondition(*json.loads(text))


def operand_of(value: Any) -> str:
    """Encode a constant as a hex string, which is hashable and distinguishes 1 from true."""
    return value_codec.encode_value(value).hex()
