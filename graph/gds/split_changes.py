"""Commits a change of the catalog that is too large for one transaction, in several.

All but the last transaction fill a draft (``graph/storage/projections/catalog.py``). So the change
appears at once, or not at all. The leader drops a draft whose statement has ended.
"""

from collections.abc import Iterator
from functools import partial
from typing import TYPE_CHECKING

from msgspec.structs import replace

from rayft.graph.cypher.runtime.budget import Budget, WritePart
from rayft.graph.errors import ErrorText, LimitError, too_large
from rayft.graph.storage.projections.catalog import (
    DRAFT_OWNER,
    CatalogAction,
    CatalogChange,
    slice_name,
)
from rayft.graph.storage.write_set import WriteSet

if TYPE_CHECKING:
    from rayft.graph.cypher.operators.writes.procedure_writes import ProcedureWrites


# A transaction takes the limit of a transaction divided by this, so servers need little memory.
_LIMIT_DIVISOR = 8
# A checkpoint stores a slice as one block, which should be small enough for repair by parity.
_SLICE_BYTES_MAX = 4 * 2**20

Slices = dict[str, memoryview]


def needs_own_statement(size_bytes: int, bytes_max: int) -> LimitError:
    """The error for a large change of a projection in a statement that cannot be split."""
    return too_large(
        ErrorText(
            f"The projection would grow by about {-(-size_bytes >> 20)} MiB, but a transaction may "
            f"write at most {bytes_max >> 20} MiB.",
            "Run this call as a statement of its own, outside an explicit transaction and without "
            "a rayft.transaction_id. It is then committed in parts, and appears at once.",
        )
    )


def split(change: CatalogChange, draft_id: int, budget: Budget) -> Iterator[WritePart]:
    """Yield the transactions that make a change. ``draft_id`` must be a new random number."""
    assert budget.write_bytes_max is not None and not change.removed
    draft = CatalogChange(CatalogAction.CREATE, DRAFT_OWNER, f"{draft_id:x}", draft_id, 0)
    for slices in _portions(change, budget.write_bytes_max // _LIMIT_DIVISOR):
        yield WritePart(0, partial(_add_slices, draft, slices), is_projection=True)
        draft = replace(draft, action=CatalogAction.ALTER)
    # The last transaction makes the change without its data, and moves the draft's data into it.
    empty = replace(change, added={})
    attached = replace(empty, action=CatalogAction.ATTACH, removed=(draft.name,))
    yield WritePart(0, partial(_apply, (empty, attached)), is_projection=True)


def _portions(change: CatalogChange, bytes_max: int) -> Iterator[Slices]:
    """Cut a change's parts into slices, and yield those in groups of at most ``bytes_max``."""
    step = min(_SLICE_BYTES_MAX, bytes_max)
    portion: Slices = {}
    size = 0
    for name, data in change.added.items():
        for number, start in enumerate(range(0, len(data), step)):
            view = memoryview(data)[start : start + step]
            if size + len(view) > bytes_max:
                yield portion
                portion = {}
                size = 0
            portion[slice_name(name, number)] = view
            size += len(view)
    yield portion


def _add_slices(draft: CatalogChange, slices: Slices, writes: ProcedureWrites) -> None:
    added = {name: view.tobytes() for name, view in slices.items()}
    _apply((replace(draft, added=added),), writes)


def _apply(changes: tuple[CatalogChange, ...], writes: ProcedureWrites) -> None:
    writes.apply(WriteSet(projections=changes))
