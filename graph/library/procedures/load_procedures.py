"""The procedures with which a load records its progress (``LoadRecord`` in ``storage/sources.py``).

Only ``rayft/transfer/progress.py`` calls them. A load calls ``begin`` once in each run. It calls
``noteBatch`` or ``advance`` in the transaction of each batch, and ``forget`` at its end.

A record names files, may quote a refused row, and tells ``rayft import --undo`` what to delete. So
only the user who has begun the load has access to it, besides users who may read and change the
whole graph. The ids in a record are those that its transactions have really created.
"""

from collections.abc import Iterator, Sequence
from itertools import batched
from typing import Any, Final

import msgspec
import numpy as np
from msgspec import structs

from rayft.graph.authorization.restricted.view import stored_root
from rayft.graph.cypher.operators.writes.statement_writer import writer_of
from rayft.graph.cypher.runtime.procedure import Call, Procedure, Procedures
from rayft.graph.errors import CypherArgumentError, ErrorText, too_large
from rayft.graph.storage.entity_changes import NewNode, NewRelationship
from rayft.graph.storage.sources import (
    NODES,
    BatchChange,
    BatchNote,
    LoadChange,
    LoadRecord,
    SourceChange,
)
from rayft.graph.storage.write_set import CreateNodes, CreateRelationships, WriteSet, ids_in

READ_LOADS: Final = "rayft.import.loads"
BEGIN_LOAD: Final = "rayft.import.begin"
NOTE_BATCH: Final = "rayft.import.noteBatch"
ADVANCE_LOAD: Final = "rayft.import.advance"
FORGET_LOADS: Final = "rayft.import.forget"
# The records are held in memory. This much holds the notes of a million batches of one user.
PROGRESS_BYTES_MAX: Final = 300 * 10**6
# The most bytes of one encoded argument. The importer shortens its texts to fit.
_ARGUMENT_BYTES_MAX: Final = 8 * 2**10
_NAME_CHARS_MAX: Final = 100
_NOTES_PER_ROW: Final = 1_000  # tuning only; tests vary it from 1 to 4

Row = tuple[Any, ...]


def caller_id(call: Call) -> str:
    """The id that marks the calling user as the owner of a record."""
    return call.budget.caller.identity or call.budget.caller.user


def apply_changes(call: Call, changes: Sequence[SourceChange]) -> None:
    """Add changes of records to the calling transaction."""
    writer_of(call.execution).apply(WriteSet(sources=tuple(changes)))


def own_loads(call: Call) -> dict[str, LoadRecord]:
    """The records to which the caller has access, by the loads' names."""
    loads = call.root.sources.loads
    if call.budget.caller.source_access().manages_loads:
        return dict(loads)
    owner = caller_id(call)
    return {name: load for name, load in loads.items() if load.owner == owner}


def unfinished_loads(call: Call) -> dict[str, LoadRecord]:
    """The caller's ``own_loads`` that are not void, sorted by name."""
    loads = own_loads(call)
    return {name: loads[name] for name in sorted(loads) if not _is_void(call, loads[name])}


def progress_text(load: LoadRecord) -> str:
    """Say how far a load has come, for SHOW SOURCES."""
    if load.kind == "rows":
        return f"{sum(note.row_count for note in load.batches):,} rows"
    return f"{load.done:,} {'statements' if load.kind == 'script' else 'batches'}"


def _is_void(call: Call, load: LoadRecord) -> bool:
    """Whether a load's writes have all been deleted, so that it must begin again."""
    return _has_lost_its_entities(call, load) or _is_graph_emptied(call, load)


def _has_lost_its_entities(call: Call, load: LoadRecord) -> bool:
    """Whether a load has created nodes or relationships, and none of them is left."""
    root = stored_root(call.root)
    has_created = False
    for note in (note for note in load.batches if note.created):
        call.budget.check()
        alive = root.nodes_alive if note.phase == NODES else root.relationships_alive
        if alive(np.arange(note.first_id, note.first_id + note.created)).any():
            return False
        has_created = True
    return has_created


def _is_graph_emptied(call: Call, load: LoadRecord) -> bool:
    """Whether all nodes that the graph had at a load's last write are deleted."""
    if not load.node_id_bound:
        return False
    start: int | None = 0
    while start is not None:
        call.budget.check()
        ids, start = stored_root(call.root).scan_nodes(None, start, 1)
        if len(ids):
            return bool(ids[0] >= load.node_id_bound)
    return True


def _node_id_bound(call: Call) -> int:
    root = stored_root(call.root)
    return root.next_node_id if root.node_count else 0


def _decoded[T](data: Any, kind: type[T]) -> T:
    problem = f"it must be a byte array of at most {_ARGUMENT_BYTES_MAX:,} bytes"
    if isinstance(data, bytes) and len(data) <= _ARGUMENT_BYTES_MAX:
        try:
            return msgspec.msgpack.decode(data, type=kind)
        except (msgspec.DecodeError, UnicodeError) as error:
            problem = str(error)
    raise CypherArgumentError(f"The progress of a load cannot be read: {problem}")


def _stored(call: Call, name: Any) -> LoadRecord | None:
    """The record of a load, or None if there is none. Raises if it is another user's."""
    if not isinstance(name, str) or len(name) > _NAME_CHARS_MAX or not name.isascii():
        raise CypherArgumentError(f"A load's name has up to {_NAME_CHARS_MAX} ASCII characters.")
    load: LoadRecord | None = call.root.sources.loads.get(name)
    if load is None or load.owner == caller_id(call):
        return load
    if call.budget.caller.source_access().manages_loads:
        return load
    if _is_void(call, load):
        return None
    cause = "Another user has begun to load the same input, and has not finished."
    remedy = "That user or an administrator can resume it, or run rayft import --undo or --forget."
    raise CypherArgumentError(ErrorText(cause, remedy))


def _check_room(call: Call, owner: str) -> None:
    loads = call.root.sources.loads.values()
    if sum([load.size_bytes for load in loads if load.owner == owner]) > PROGRESS_BYTES_MAX:
        cause = f"The progress of a user's loads can take at most {PROGRESS_BYTES_MAX:,} bytes."
        remedy = "SHOW SOURCES lists the unfinished loads, and DROP SOURCE forgets them."
        raise too_large(ErrorText(cause, remedy))


def _store(call: Call, name: str, given: LoadRecord, owner: str) -> None:
    """Store a load's record, with the fields that only the server may set."""
    _check_room(call, owner)
    # A retried task must skip its committed batches, whatever has become of their nodes. And a
    # load that has written nothing yet has nothing to lose.
    bound = _node_id_bound(call) if given.kind != "task" and given.done else 0
    record = structs.replace(given, batches=(), owner=owner, node_id_bound=bound)
    apply_changes(call, [LoadChange(name, record)])


def _load_rows(call: Call, arguments: Row) -> Iterator[Row]:
    """Yield the unfinished loads, or one of them. A record with many batches takes several rows."""
    (wanted,) = arguments or (None,)
    for name, load in unfinished_loads(call).items():
        if wanted in (None, name):
            for notes in [*batched(load.batches, _NOTES_PER_ROW, strict=False)] or [()]:
                yield name, msgspec.msgpack.encode(structs.replace(load, batches=notes))


def _begin(call: Call, arguments: Row) -> Iterator[Row]:
    """Store a load's record unless another run has done so, and yield the token that counts."""
    name, data = arguments
    load = _stored(call, name)
    if load is None or _is_void(call, load):
        void = own_loads(call).keys() - unfinished_loads(call).keys()
        apply_changes(call, [LoadChange(each) for each in sorted(void)])
        load = _decoded(data, LoadRecord)
        _store(call, name, load, caller_id(call))
    yield (load.token,)


def _advance(call: Call, arguments: Row) -> Iterator[Row]:
    """Store a record unless the stored one has come as far already, and yield whether it was."""
    name, data = arguments
    given = _decoded(data, LoadRecord)
    load = _stored(call, name)
    is_further = load is None or load.done < given.done
    if is_further:
        _store(call, name, given, caller_id(call) if load is None else load.owner)
    yield (is_further,)


def _note_batch(call: Call, arguments: Row) -> Iterator[Row]:
    """Note the batch that this transaction has written, with the first id that it has created."""
    name, data = arguments
    note = _decoded(data, BatchNote)
    if (load := _stored(call, name)) is None:
        return iter(())  # a load that was forgotten while it ran goes on without a record
    _check_room(call, load.owner)
    kinds = (
        (CreateNodes, NewNode) if note.phase == NODES else (CreateRelationships, NewRelationship)
    )
    ids = ids_in(writer_of(call.execution).write_set.steps, kinds)
    first_id = int(ids.min()) if len(ids) else 0
    if note.created != len(ids) or (len(ids) and ids.max() != first_id + len(ids) - 1):
        raise CypherArgumentError(f"{NOTE_BATCH} notes only what its transaction has created.")
    note = structs.replace(note, first_id=first_id)
    apply_changes(call, [BatchChange(name, note, _node_id_bound(call))])
    return iter(())


def _forget(call: Call, arguments: Row) -> Iterator[Row]:
    names = arguments[0]
    if not isinstance(names, list):
        raise CypherArgumentError(f"{FORGET_LOADS} takes a list of names.")
    forgotten = own_loads(call).keys() & {name for name in names if isinstance(name, str)}
    apply_changes(call, [LoadChange(name) for name in sorted(forgotten)])
    return iter(())


LOAD_PROCEDURES: Procedures = {
    READ_LOADS: Procedure(
        READ_LOADS,
        (("name", "any"),),
        (("name", "string"), ("record", "any")),
        rows=_load_rows,
        defaults=(None,),
        description="Lists the progress of the unfinished loads, for 'rayft import'.",
    ),
    BEGIN_LOAD: Procedure(
        BEGIN_LOAD,
        (("name", "string"), ("record", "any")),
        (("token", "string"),),
        rows=_begin,
        description="Records that 'rayft import' begins a load.",
        writes=True,
    ),
    NOTE_BATCH: Procedure(
        NOTE_BATCH,
        (("name", "string"), ("note", "any")),
        (),
        rows=_note_batch,
        description="Records a batch of rows that 'rayft import' writes.",
        writes=True,
    ),
    ADVANCE_LOAD: Procedure(
        ADVANCE_LOAD,
        (("name", "string"), ("record", "any")),
        (("advanced", "boolean"),),
        rows=_advance,
        description="Records how far a script, or the write of a Dataset, has come.",
        writes=True,
    ),
    FORGET_LOADS: Procedure(
        FORGET_LOADS,
        (("names", "any"),),
        (),
        rows=_forget,
        description="Drops the progress of loads, for 'rayft import'.",
        writes=True,
    ),
}
