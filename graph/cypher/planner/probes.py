"""Probes: requests to ``Statistics.measure`` for sizes that depend on parameter values.

``statements/measurements.py`` measures them, and ``statements/plan_variants.py`` replaces a plan
when they have changed much.
"""

from collections.abc import Callable

from msgspec import Struct

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.plan import HIDDEN, KeyRange
from rayft.graph.cypher.syntax.variables import descendants, free_variables, rewrite

SAMPLED_VALUE = f"{HIDDEN}sampled"
# An equality is measured if its property has at most this many distinct values. More values are
# taken to be equally frequent, which saves a measurement in each run of a lookup.
SKEWED_VALUES_MAX = 32


class IndexProbe(Struct, frozen=True):
    """Asks for the number of entries in a range of an index."""

    entity: str
    label: str
    keys: tuple[str, ...]
    bounds: KeyRange


class SampleProbe(Struct, frozen=True):
    """Asks for the number of entities whose property ``key`` passes ``test``.

    The test reads the property's value as the variable ``SAMPLED_VALUE``.
    """

    entity: str
    label: str | None
    key: str
    test: s.Expression


class ListProbe(Struct, frozen=True):
    """Asks for the length of the list ``members``."""

    members: s.Expression


Probe = IndexProbe | SampleProbe | ListProbe
# A function that answers a probe. It returns None for a size that cannot be known before the
# statement runs.
Measure = Callable[[Probe], float | None]


def not_measured(_: Probe) -> None:
    """The default ``Measure``, for planning without parameter values. It always returns None."""


def sample_probe(entity: str, label: str | None, test: s.Expression) -> SampleProbe | None:
    """Return a sampling probe for a predicate that reads exactly one property, or else None."""
    read = {
        part
        for part in descendants(test)
        if isinstance(part, s.Property) and isinstance(part.subject, s.Variable)
    }
    if len(read) != 1:
        return None
    value = read.pop()
    test = rewrite(test, lambda part: s.Variable(SAMPLED_VALUE) if part == value else None)
    is_closed = free_variables(test) == {SAMPLED_VALUE}
    return SampleProbe(entity, label, value.key, test) if is_closed else None
