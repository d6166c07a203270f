"""Encodes the conflicts that prevent a branch's merge or a revert.

The leader finds the conflicts. A gateway shows them as the rows of a result, and a refused
statement lists them in its error message.
"""

import hashlib
from collections.abc import Iterator, Sequence
from itertools import islice
from typing import Any, Final

from rayft.actors.database.rpc.dialects import HANDLE_DIALECT
from rayft.bolt import status as codes
from rayft.bolt.hydration import packer_for
from rayft.bolt.limits import RESULTS
from rayft.bolt.records import decode_parameters
from rayft.graph.branches.conflicts import COLUMNS, Describer, Reason, Sides, in_revert
from rayft.graph.branches.merge import BranchMerge
from rayft.graph.errors import GraphError
from rayft.graph.storage.base.property_types import shown_value

# The size limit of the conflict list, which is one reply. The first row to exceed it is the last.
_ROWS_BYTES_MAX: Final = 16 * 2**20
_CONFLICTS_IN_ERROR: Final = 10
_STATE_BYTES: Final = 16
_UNRESOLVABLE: Final = (
    "ON CONFLICT cannot resolve these conflicts: correct the data, or drop the constraint"
)
_UNLISTED: Final = "The conflicts are in indexes or constraints, which this user may not list."


def _rows(planned: BranchMerge, sees_schema: bool) -> Iterator[dict[str, Any]]:
    """Yield a row for each conflict.

    A user who may not list indexes and constraints (``sees_schema``) gets no conflicts between
    their definitions, and no names of them.
    """
    describer = Describer(planned.visible.views)
    for conflict in planned.conflicts:
        planned.check()
        row = describer.row(conflict)
        if sees_schema or conflict.rule is None:
            yield row
        elif conflict.reason is not Reason.SCHEMA:
            yield row | {"name": None}


def encode_rows(planned: BranchMerge, sees_schema: bool) -> list[bytes]:
    """Encode a merge's conflicts as PackStream maps, up to the size limit of a reply."""
    encoded = []
    size = 0
    for packed in map(packer_for(HANDLE_DIALECT).pack, _rows(planned, sees_schema)):
        encoded.append(packed)
        if (size := size + len(packed)) > _ROWS_BYTES_MAX:
            break
    return encoded


def state_of(encoded: Sequence[bytes]) -> str:
    """The digest of a list of conflicts, by which an update names those that it may resolve."""
    return hashlib.blake2b(b"".join(encoded), digest_size=_STATE_BYTES).hexdigest()


def decode_row(encoded: bytes) -> list[Any]:
    """Decode a conflict row into a list of values, in the order of ``COLUMNS``."""
    return list(map(decode_parameters(encoded, HANDLE_DIALECT, RESULTS).get, COLUMNS))


def decode_revert_row(encoded: bytes) -> list[Any]:
    """Decode a conflict row into a list of values, in the order of ``REVERT_COLUMNS``."""
    return list(in_revert(decode_parameters(encoded, HANDLE_DIALECT, RESULTS)).values())


def conflict_error(
    branch: str, planned: BranchMerge, sees_schema: bool, *, is_reviewed: bool
) -> GraphError:
    """Build the error for a merge with conflicts. Its message lists the first few."""
    lines = "\n".join(map(_line, islice(_rows(planned, sees_schema), _CONFLICTS_IN_ERROR)))
    remedy = "Make the two sides agree, or add ON CONFLICT KEEP BRANCH or ON CONFLICT KEEP PARENT"
    if is_reviewed:
        remedy = (
            f"Run UPDATE BRANCH `{branch}` with ON CONFLICT KEEP BRANCH or KEEP PARENT, and review "
            "the result"
        )
    elif planned.winner is not None:
        remedy = _UNRESOLVABLE
    count = planned.conflict_count
    return GraphError(
        f"The branch '{branch}' has {count} conflict{'s' * (count > 1)} with its parent. Nothing "
        f"was done. SHOW BRANCH CONFLICTS `{branch}` has the list. {remedy}.\n"
        f"{lines or _UNLISTED}",
        code=codes.MERGE_CONFLICT,
    )


def revert_error(planned: BranchMerge, sees_schema: bool) -> GraphError:
    """Build the error for a revert with conflicts. Its message lists the first few."""
    rows = map(in_revert, islice(_rows(planned, sees_schema), _CONFLICTS_IN_ERROR))
    lines = "\n".join(_line(row, ("before", "after", "present")) for row in rows)
    remedy = "Correct the data, or add ON CONFLICT KEEP PRESENT or ON CONFLICT KEEP PAST"
    if planned.winner is not None:
        remedy = _UNRESOLVABLE
    count = planned.conflict_count
    return GraphError(
        f"The revert has {count} conflict{'s' * (count > 1)} with later commits. Nothing was done. "
        f"SHOW REVERT CONFLICTS has the list. {remedy}.\n{lines or _UNLISTED}",
        code=codes.MERGE_CONFLICT,
    )


def _line(row: dict[str, Any], names: Sequence[str] = Sides._fields) -> str:
    """Describe one conflict for an error message. ``names`` are the columns with its values."""
    subject = row["entity"]
    if row["key"] is not None:
        labels = "".join(f":{label}" for label in row["labels"])
        key = ", ".join(f"{name:.100}: {_shown(value)}" for name, value in row["key"].items())
        pattern = f"{labels:.200} {{{key}}}".strip()
        subject += f" {row['id']} ({pattern})"
    if row["name"]:
        subject += f" `{row['name']:.100}`"
    if row["kind"] != Reason.PROPERTY.value:
        return f"{subject}: {row['reason']}"
    sides = ", ".join(f"{side} {_shown(row[side])}" for side in names)
    return f"{subject}: {row['reason']} ({sides})"


def _shown(value: Any) -> str:
    return "null" if value is None else shown_value(value)[:100]
