"""Sends batches together with the check that their keys are still free (``key_checks.py``)."""

from collections.abc import Collection, Sequence
from typing import Any, Final

import msgspec
import numpy as np

from rayft.bolt.status import FORBIDDEN
from rayft.client.errors import QueryError
from rayft.client.job_handle import JobHandle
from rayft.graph.library.procedures.bulk_procedures import MERGE_ROWS
from rayft.graph.library.procedures.key_checks import KeyCheck, KeyRule, within
from rayft.graph.storage.read_dependencies import Confirmation
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.write_set_codec import encode
from rayft.graph.values.vector import BoolArray, IntArray
from rayft.transfer.entity_batches import Batch

# How often the same rows are looked up. Each further attempt needs a new write of another client.
ATTEMPTS_MAX: Final = 50
# The most ranges of seen ids in a check. They take up to 1 MiB of its message.
_SEEN_RANGES_MAX: Final = 50_000


class CreatedIds:
    """The ids of the nodes, or of the relationships, that one run has created."""

    def __init__(self, *, of_nodes: bool) -> None:
        self._of_nodes = of_nodes
        self._bounds: IntArray = np.empty(0, np.int64)

    def add(self, first: int, count: int) -> None:
        self._bounds = _joined(np.append(self._bounds, [first, first + count]))

    def contains(self, ids: IntArray) -> BoolArray:
        return within(ids, self._bounds)

    def check(self, rules: Collection[KeyRule], seen: IntArray) -> KeyCheck:
        """Build the check of ``rules``. These ids and the ranges ``seen`` are no duplicates."""
        bounds = _joined(np.append(self._bounds, seen))
        return KeyCheck(self._of_nodes, tuple(rules), tuple(bounds.tolist()))


def id_ranges(ids: IntArray) -> IntArray:
    """The bounds of ascending ranges that hold ``ids``. If too many, the oldest are joined."""
    bounds = _joined(np.column_stack([ids, ids + 1]).ravel())
    return np.concatenate([bounds[:1], bounds[1:][1 - 2 * _SEEN_RANGES_MAX :]])


def _joined(bounds: IntArray) -> IntArray:
    """Sort pairs of bounds, and join the ranges that touch or overlap."""
    if not len(bounds):
        return bounds
    starts = np.sort(bounds[::2])
    stops = np.sort(bounds[1::2])
    has_gap = stops[:-1] < starts[1:]
    return np.column_stack([starts[np.r_[True, has_gap]], stops[np.r_[has_gap, True]]]).ravel()


def key_rule(batch: Batch, name: str) -> KeyRule:
    """Describe how a batch's rows are identified. Rows without a key need equal properties."""
    keys = tuple(batch.properties) if batch.match_by is None else batch.match_by
    if batch.single:
        return KeyRule(name, ends=(1,) if batch.single[0] else (0,))
    return KeyRule(name, ends=(0, 1) if batch.ends else (), keys=keys)


def confirm(database: JobHandle, confirmations: Sequence[Confirmation], name: str = "") -> None:
    """Name the entities that an input has, so that no revert of earlier commits drops them."""
    if confirmations:
        _send_alone(database, KeyCheck(True, (), (), tuple(confirmations)), name)


def confirm_keys(database: JobHandle, keys: Sequence[tuple[str, tuple[str, ...]]]) -> None:
    """Name the labels and keys whose constraints a load needs, so that no revert drops those."""
    try:
        _send_alone(database, KeyCheck(True, (), (), constrained=tuple(keys)))
    except QueryError as error:
        if error.code != FORBIDDEN:  # a user may only be allowed ``rayft.import.create``
            raise


def _send_alone(database: JobHandle, check: KeyCheck, name: str = "") -> None:
    text = f"CALL {MERGE_ROWS}($rows, $check) YIELD first RETURN first"
    database.run(text, {"rows": encode(WriteSet()), "check": msgspec.to_builtins(check)}, name)


class CheckedWrites:
    """Writes batches with their checks, or without them once the database has refused a check."""

    def __init__(self, database: JobHandle) -> None:
        self._database = database
        self.are_checked = True

    def run(
        self,
        procedure: str,
        rest: str,
        parameters: dict[str, Any],
        name: str,
        check: KeyCheck,
        before: str = "",
    ) -> list[list[Any]]:
        """Run the clauses ``before``, write ``$rows``, and run the clauses ``rest``.

        ``procedure`` writes the rows if the user may not have them checked.
        """
        if self.are_checked:
            text = f"{before}CALL {MERGE_ROWS}($rows, $check) YIELD first {rest}"
            try:
                checked = {**parameters, "check": msgspec.to_builtins(check)}
                return self._database.run(text, checked, name)
            except QueryError as error:
                if error.code != FORBIDDEN:  # a user may only be allowed ``rayft.import.create``
                    raise
        text = f"{before}CALL {procedure}($rows) YIELD first {rest}"
        rows = self._database.run(text, parameters, name)
        self.are_checked = False
        return rows
