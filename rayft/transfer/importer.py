"""Imports the nodes and relationships of files into a running cluster, each exactly once.

Rows are sent in columnar batches, with one autocommit statement per batch. That statement also
notes the batch in the import's progress (``progress.py``), with its row count and the ids of its
new entities. A rerun of the same import reads these notes to find where to resume. Row counts are
enough for that, because the files yield the same rows in the same order each time. ``forget``
deletes the progress when the import is complete.

A batch has an idempotency key, derived from its position. So it can be sent again when its outcome
is not known, and when an earlier process has left it in flight: the database applies it once.

The statement also checks that no other client has created an entity with the key of a new row
since the batch was looked up. If one has, nothing is written, and the rows are looked up again.

If the database rejects a batch because of one row, such as one that violates a constraint, the
batch is bisected until that row is found. The row is then skipped.

``Importer.run`` writes in two *phases*: all nodes, and then all relationships. ``check`` is the dry
run that precedes it. ``NOWHERE`` in place of an id means that a row has no entity in the graph.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from operator import attrgetter
from typing import Final

import numpy as np
from msgspec import structs

from rayft.actors.base.thread_pool import ThreadPool
from rayft.client.errors import QueryError
from rayft.client.job_handle import JobHandle
from rayft.graph.cypher.syntax.literals import quoted_name
from rayft.graph.errors import GraphError, LimitError, message_of
from rayft.graph.library.procedures.bulk_procedures import CREATE_ROWS, MERGE_ROWS
from rayft.graph.library.procedures.key_checks import OUTDATED
from rayft.graph.storage.base.distinct import distinct, without
from rayft.graph.storage.read_dependencies import Confirmation, bounds_of
from rayft.graph.storage.sources import NODES, RELATIONSHIPS, BatchNote, LoadRecord
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.write_set_codec import encode
from rayft.graph.values.arrow_texts import ArrowTexts
from rayft.graph.values.nested.float_lists import FloatLists
from rayft.graph.values.temporal.vector import TemporalVector
from rayft.graph.values.vector import IntArray
from rayft.option_spelling import option
from rayft.transfer.checked_writes import ATTEMPTS_MAX, CheckedWrites
from rayft.transfer.constraints import BatchCheck
from rayft.transfer.entities import Skipped
from rayft.transfer.entity_batches import (
    GRAPH_IDS,
    Batch,
    Keys,
    Matching,
)
from rayft.transfer.existing import SEVERAL, Existing, ExistingMatches
from rayft.transfer.id_table import NOWHERE
from rayft.transfer.keyed_rows import KeyedRows
from rayft.transfer.later_loads.repetition import Overlaps
from rayft.transfer.loads import ImportStopped
from rayft.transfer.progress import Progress, forget, unfinished_loads
from rayft.transfer.questions import Choice, OpenQuestions, Question
from rayft.transfer.refresh.shared_entities import SharedEntities, updates
from rayft.transfer.refresh.stored import ids_where
from rayft.transfer.tables.table import BLOCK_ROWS

# A batch above this encoded size is split in half, because other clients wait while it is written.
BATCH_BYTES: Final = 4 * 2**20
# The most bytes of one row. A message of Bolt has at most 16 MiB.
ROW_BYTES_MAX: Final = 16 * 2**20 - 2**16
_SMALL_VALUES: Final = (ArrowTexts, FloatLists, TemporalVector)  # these have far lower limits
# Without a tolerance, the most foreign keys without a node. More suggest a wrong mapping.
DANGLING_MAX: Final = 1_000
SKIPPED_KEPT: Final = 1_000  # the most skipped rows whose lines are kept for the report
SHOWN_MAX: Final = 20  # the examples that a report shows for each kind of problem
_REFUSED: Final = -3  # the placeholder id of a row that a dry run rejects
# Errors that a single row can cause. Any other error would affect every row.
OF_ROWS: Final = ("Neo.ClientError.Schema.", "Neo.ClientError.Statement.")
# Errors that a batch can cause by being larger than usual: a trigger's limits, and a quota.
_OF_SIZE: Final = (
    "Neo.ClientError.Transaction.TransactionHookFailed",
    "Neo.ClientError.General.LimitReached",
)


class TooManyBadRows(ImportStopped):
    """The same import would stop at the same row again."""


@dataclass
class ImportReport:
    """The counts of an import's rows, including those of its earlier runs."""

    nodes: int = 0  # the number of created nodes
    relationships: int = 0
    existing: int = 0  # rows that matched an existing node or relationship
    replaced: int = 0  # relationships that were deleted because a foreign key has changed
    resumed: int = 0  # rows that earlier runs had dealt with
    statements: dict[str, int] = field(default_factory=dict)  # the statement count of each script
    skipped_count: int = 0
    skipped_references: int = 0  # how many of ``skipped_count`` are foreign keys, not whole rows
    kept_references: int = 0  # how many of those are stored as properties
    skipped: list[Skipped] = field(default_factory=list)  # the first ``SKIPPED_KEPT`` skipped rows
    # The line numbers of all skipped rows, by file.
    left_out: dict[str, list[int]] = field(default_factory=dict)
    overlaps: Overlaps = field(default_factory=Overlaps, compare=False)  # only of a dry run

    def exceeds(self, tolerance: int | None) -> bool:
        """Whether there are too many bad rows. Without a tolerance, nothing may be lost."""
        if tolerance is None:
            return self.skipped_count > min(self.kept_references, DANGLING_MAX)
        return self.skipped_count > tolerance

    def bad_row_questions(self, tolerance: int | None) -> list[Question]:
        """After a dry run, return a question if there are too many bad rows."""
        if not self.exceeds(tolerance):
            return []
        count = self.skipped_count
        allowed = f", and only {tolerance:,} are allowed" if tolerance else ""
        what = "bad row or reference" if count == 1 else "bad rows or references"
        text = f"the input has {count:,} {what}{allowed}. Correct it, or import the rest, in which:"
        meaning = "import the rest"
        if self.skipped_references:
            meaning += ", and keep a foreign key without its node as a property"
        choice = Choice(meaning, (("bad-tolerance", count),))
        return [Question(text, (choice,), tuple(self.problems()))]

    def refuse_bad_rows(self, tolerance: int | None) -> None:
        """After a dry run, raise ``OpenQuestions`` if there are too many bad rows."""
        if questions := self.bad_row_questions(tolerance):
            raise OpenQuestions(questions)

    def skip(self, row: Skipped) -> None:
        self.skipped_count += 1
        self.skipped_references += row.is_reference
        self.kept_references += row.is_kept
        if not row.is_reference:
            self.left_out.setdefault(row.origin.file, []).append(row.origin.line)
        if len(self.skipped) < SKIPPED_KEPT:
            self.skipped.append(row)

    def summary(self) -> list[str]:
        """The lines that say what was imported."""
        lines = [
            f"{name}: {count:,} statements" for name, count in self.statements.items() if count
        ]
        if lines and not (self.nodes or self.relationships or self.existing):
            return lines
        said = f"{self.nodes:,} nodes and {self.relationships:,} relationships"
        if self.existing:
            said += f" are new; {self.existing:,} were in the graph already"
        if self.replaced:
            said += f"; {self.replaced:,} relationships were deleted, as foreign keys have changed"
        if self.resumed:
            said += f"; {self.resumed:,} rows of them had been imported before"
        return [*lines, said]

    def problems(self) -> list[str]:
        """The lines that count and list what was not imported."""
        rows, references = self.skipped_count - self.skipped_references, self.skipped_references
        lines = []
        for count, is_reference, one, many in (
            (rows, False, "row was left out", "rows were left out"),
            (references, True, "reference does not fit", "references do not fit"),
        ):
            if count:
                remark = "; the rows themselves are imported" if is_reference and not rows else ""
                listed = [f"  {row}" for row in self.skipped if row.is_reference == is_reference]
                lines += [f"{count:,} {one if count == 1 else many}{remark}:", *listed[:SHOWN_MAX]]
                lines += ["  ..."] * (count > SHOWN_MAX)
        return lines


@dataclass(slots=True)
class _BatchWork:
    """A batch of an import, with its matches in the graph and its rejected rows."""

    batch: Batch
    matches: ExistingMatches  # its ``ids`` later also get the ids of newly created nodes
    lost: dict[int, str]  # rows that are left out, and why
    # Whether some end nodes predate the import. If so, deleting the imported nodes would not undo
    # these relationships.
    ends_were_there: bool = False
    # The rows whose foreign key values are stored as properties of their node.
    keeping: IntArray = field(default_factory=lambda: np.arange(0))

    def skipped(self) -> Iterator[Skipped]:
        batch = self.batch
        yield from batch.skipped
        for row, reason in self.lost.items():
            if batch.own_end is None:
                yield Skipped(batch.origin(row), reason)
            elif batch.ends[batch.own_end][row] >= 0:
                # Report the reference only if the row's own node exists. A rejected node has
                # already been reported.
                outcome = "is not stored" if batch.drops_key_values else "stays a property"
                text = f"{reason}; the value {outcome}"
                yield Skipped(batch.origin(row), text, True, not batch.drops_key_values)


class Importer:
    """Imports sources into a cluster, and resumes an earlier run of the same import.

    ``name`` identifies the import: a digest of its input, or a random id if it cannot be resumed.
    ``files`` describes the input in messages. ``progress`` is called with the row count of each
    batch that is read.
    """

    def __init__(
        self,
        cluster: JobHandle,
        name: str,
        files: str,
        *,
        skipped_max: int | None,
        progress: Callable[[int], None] = lambda rows: None,
    ) -> None:
        self._cluster = cluster
        self._name = name
        self._files = files
        self._skipped_max = skipped_max
        self._on_rows_read = progress
        self._progress: Progress | None = None  # set when ``run`` begins
        self._existing = Existing(cluster)
        self._writes = CheckedWrites(cluster)
        self._has_old_nodes = False  # whether any row has matched an existing node
        self.report = ImportReport()

    def run(self, rows: KeyedRows) -> ImportReport:
        """Import everything that was not imported yet.

        Raises:
            ImportStopped: too many rows had to be left out, or the cluster does not answer.
        """
        record = LoadRecord("rows", self._cluster.token, self._files, self._cluster.source)
        self._progress = Progress.begin(self._cluster, self._name, record)
        self._import_phase(NODES, rows.nodes(), rows)
        self._import_phase(RELATIONSHIPS, rows.relationships(), rows)
        return self.report

    @property
    def is_empty(self) -> bool:
        """Whether this import, with its earlier runs, has dealt with no row so far."""
        report = self.report
        return not (report.nodes or report.relationships or report.existing or report.resumed)

    def forget(self) -> None:
        """Delete the import's progress, so that the same command restarts."""
        if self._progress:
            forget(self._cluster, [self._progress])

    @property
    def _begun(self) -> Progress:
        assert self._progress, "batches are written only during ``run``"
        return self._progress

    def _skip(self, row: Skipped) -> None:
        self.report.skip(row)
        if self.report.exceeds(self._skipped_max):
            raise TooManyBadRows(
                f"{str(row).rstrip('.')}. The input has more bad rows than "
                f"{option('bad-tolerance')} allows "
                f"({self._skipped_max or 0:,})"
            )

    def _import_phase(self, phase: int, batches: Iterator[Batch], rows: KeyedRows) -> None:
        """Send the rows of one phase, except those that an earlier run has recorded."""
        notes = [note for note in self._begun.record.batches if note.phase == phase]
        notes.sort(key=lambda note: -note.first_row)  # the next note is the last one
        place = 0  # the number of the phase's rows before the current batch
        for batch in _ahead(batches):
            self._on_rows_read(len(batch) + len(batch.skipped))
            work = _looked_up(batch, self._existing, self.report)
            for row in work.skipped():
                self._skip(row)
            if batch.own_end is not None and batch.key_values:
                work.keeping = self._rows_that_keep_keys(work, batch.ends[batch.own_end])
            # An earlier run may have written this batch in several parts, each with a note.
            done = 0
            while notes and notes[-1].first_row < place + len(batch):
                assert notes[-1].first_row == place + done, "batches are done one after another"
                done += self._resume(notes.pop(), work, done)
            if done < len(batch):
                self._send(phase, place, work, done, len(batch))
            if phase == NODES:
                rows.table.add_graph_ids(np.maximum(work.matches.ids, NOWHERE))
            place += len(batch)

    def _rows_that_keep_keys(self, work: _BatchWork, nodes: IntArray) -> IntArray:
        """Return the rows whose foreign key values must be stored as properties of their node.

        That is the case if the reference is dangling, or if the node has the property already.
        """
        keeps = np.zeros(len(nodes), np.bool_)
        keeps[list(work.lost)] = True
        for name, values in work.batch.key_values.items():
            # Keep the values of a composite key that is only partly filled.
            if work.batch.matching is Matching.REMOVE:
                keeps |= ~values.null_mask()
            if self._has_old_nodes:
                has = f"x.{quoted_name(name)} IS NOT NULL"
                keeps |= np.isin(nodes, ids_where(self._cluster, nodes, has))
        return np.flatnonzero(keeps & (nodes >= 0))

    def _resume(self, note: BatchNote, work: _BatchWork, start: int) -> int:
        """Account for the rows from ``start`` on that an earlier run wrote. Returns their count."""
        count = note.row_count
        if note.refusal is not None:
            work.matches.ids[start] = NOWHERE
            self._skip(Skipped(work.batch.origin(start), note.refusal))
        else:
            self._count(note)
            # If every row created an entity, the ids are consecutive. Otherwise the lookup in the
            # graph has already found the ids of all rows.
            if note.created == count:
                work.matches.ids[start : start + count] = note.first_id + np.arange(count)
        self.report.resumed += count
        return count

    def _send(
        self, phase: int, place: int, work: _BatchWork, start: int, stop: int, attempt: int = 1
    ) -> None:
        """Write a batch's rows ``start`` to ``stop``. ``place`` is its row offset in the phase."""
        note = BatchNote(phase, first_row=place + start, row_count=stop - start)
        name = f"{self._begun.record.token}/{phase}/{place + start}+{stop - start}"
        try:
            if self._write(note, name, work, start, stop):
                return
        except (QueryError, GraphError) as error:  # GraphError: a value cannot be encoded
            # A stale lookup is repeated, and a single refused row is left out. For any other error
            # that a row may have caused, the rows are halved below.
            codes = (*OF_ROWS, *_OF_SIZE) if stop - start > BLOCK_ROWS else OF_ROWS
            if error.code == OUTDATED and attempt < ATTEMPTS_MAX:
                self._match_again(work, start)
                # Fewer rows are less likely to meet the writes of a busy client again.
                if attempt == 1 or stop - start == 1:
                    self._send(phase, place, work, start, stop, attempt + 1)
                    return
            elif isinstance(error, QueryError) and not error.code.startswith(codes):
                raise
            elif stop - start == 1:
                reason = message_of(error).partition("\n")[0]
                noting = self._begun.noting(structs.replace(note, refusal=reason))
                text = f"WITH null AS first {noting.text}"
                self._cluster.run(text, noting.parameters, f"{name}/left out")
                work.matches.ids[start] = NOWHERE
                self._skip(Skipped(work.batch.origin(start), reason))
                return
        middle = (start + stop) // 2
        self._send(phase, place, work, start, middle)
        self._send(phase, place, work, middle, stop)

    def _write(self, note: BatchNote, name: str, work: _BatchWork, start: int, stop: int) -> bool:
        """Write some rows in one statement. Returns False if they are too large for that."""
        batch = work.batch
        if _matrix_bytes(batch, start, stop) > BATCH_BYTES and stop - start > 1:
            return False
        rows = np.arange(start, stop)
        if batch.matching is Matching.REMOVE:
            rows = rows[:0]
        elif work.lost:
            rows = without(rows, np.fromiter(work.lost, dtype=np.int64))
        is_new = work.matches.ids[rows] == NOWHERE
        new = rows[is_new]  # the rows that create an entity
        old = rows[~is_new]  # the rows that have found one
        # The relationships that these rows' foreign keys no longer give.
        stale = [
            one for row, ids in work.matches.stale.items() if start <= row < stop for one in ids
        ]
        # An undo must delete these relationships one by one, since their nodes may stay.
        undone_by_id = bool(batch.ends) and (work.ends_were_there or self._has_old_nodes)
        keeping = work.keeping[(start <= work.keeping) & (work.keeping < stop)]
        touches_older = bool(len(old) or len(keeping) or stale or undone_by_id)
        note = structs.replace(
            note, created=len(new), found=len(old), replaced=len(stale), touches_older=touches_older
        )
        shared = SharedEntities(
            self._cluster, of_nodes=not batch.ends, yields=not self._cluster.source
        )
        data = encode(_write_set(shared, work, new, old, stale, keeping), matrices=True)
        if len(data) > BATCH_BYTES and stop - start > 1:
            return False
        check_size(data)
        check = self._existing.check(batch, work.matches, new)
        listed = tuple(shared.assumed.values())
        check = structs.replace(check, confirmations=_confirmations(work, old), listed=listed)
        noting = self._begun.noting(note)
        parameters = {**noting.parameters, "rows": data}
        procedure = MERGE_ROWS if touches_older else CREATE_ROWS
        answer = self._writes.run(procedure, f"{noting.text} RETURN first", parameters, name, check)
        if len(new):
            # A batch that was already applied returns no row, so its note is read.
            self._note_ids(work, new, answer[0][0] if answer else self._noted_first_id(note))
        self._count(note)
        return True

    def _noted_first_id(self, note: BatchNote) -> int | None:
        """The first id of a committed batch. None if another run has written its rows otherwise."""
        stored = unfinished_loads(self._cluster, self._name).get(self._name)
        rows = attrgetter("phase", "first_row", "row_count", "created")
        notes = stored.record.batches if stored else ()
        return next((other.first_id for other in notes if rows(other) == rows(note)), None)

    def _note_ids(self, work: _BatchWork, new: IntArray, first: int | None) -> None:
        """Record the ids of the rows ``new``. Without ``first``, another run has written them."""
        if first is not None:
            work.matches.ids[new] = first + np.arange(len(new))
            if self._writes.are_checked:  # otherwise ``first`` may not be a relationship's id
                self._existing.created(work.batch).add(first, len(new))
        elif work.batch.is_keyed:
            self._match_again(work, new.item(0))
        elif not work.batch.ends:
            raise ImportStopped("another run of the same import has overtaken this one")

    def _match_again(self, work: _BatchWork, start: int) -> None:
        """Look up a batch's rows from ``start`` on again, because another client has written."""
        batch = work.batch
        self._existing.note_refused(batch)
        matches = self._existing.matches(batch.take(np.arange(start, len(batch))))
        work.matches.ids[start:] = matches.ids
        work.matches.stale = {start + row: ids for row, ids in matches.stale.items()}
        work.matches.seen = matches.seen
        for row in (start + np.flatnonzero(matches.ids == SEVERAL)).tolist():
            if row not in work.lost:
                work.lost[row] = not_found(batch.keys[0], row, True)
                self._skip(Skipped(batch.origin(row), work.lost[row]))

    def _count(self, note: BatchNote) -> None:
        if note.phase == NODES:
            self.report.nodes += note.created
            self._has_old_nodes |= note.found > 0
        else:
            self.report.relationships += note.created
        self.report.existing += note.found
        self.report.replaced += note.replaced


def check(
    rows: KeyedRows,
    database: JobHandle | None,
    progress: Callable[[int], None] = lambda rows: None,
) -> ImportReport:
    """Report what an import would do, without writing."""
    report = ImportReport()
    existing = Existing(database) if database else None
    constraints = BatchCheck(database) if database else None

    def counted(batch: Batch) -> tuple[IntArray, int]:
        progress(len(batch) + len(batch.skipped))
        work = _looked_up(batch, existing, report, rows)
        if existing and batch.is_keyed and report.overlaps.has_unchallenged_guess(batch):
            report.overlaps.note_change(batch, existing.first_change(batch, work.matches))
        work.lost = dict(unwritable(batch)) | work.lost
        if constraints:
            constraints.refuse(batch, work.matches.ids, work.lost)
        for row in work.skipped():
            report.skip(row)
        work.matches.ids[list(work.lost)] = _REFUSED
        old = int(np.count_nonzero(work.matches.ids >= 0))
        report.existing += old
        report.overlaps.count(batch, work.matches.ids != _REFUSED, work.matches.ids >= 0)
        return work.matches.ids, len(batch) - len(work.lost) - old

    for batch in rows.nodes():
        ids, new = counted(batch)
        report.nodes += new
        # Nothing is written, so new nodes get placeholder ids above any real id.
        ids = np.where(ids == NOWHERE, 2**48 + rows.table.known + np.arange(len(ids)), ids)
        rows.table.add_graph_ids(np.maximum(ids, NOWHERE))
    for batch in rows.relationships():
        if batch.matching is not Matching.REMOVE:
            report.relationships += counted(batch)[1]
    return report


def _looked_up(
    batch: Batch,
    existing: Existing | None,
    report: ImportReport,
    dry_run: KeyedRows | None = None,
) -> _BatchWork:
    """Look up in the graph a batch's unknown end nodes, and then its rows."""
    work = _BatchWork(batch, ExistingMatches(np.full(len(batch), NOWHERE, np.int64)), {})
    for end, (keys, ids) in enumerate(zip(batch.keys, batch.ends, strict=False)):
        work.ends_were_there |= keys.space == GRAPH_IDS
        missing = np.flatnonzero(ids == NOWHERE)
        if len(missing) and existing and keys.identity and keys.identity.label:
            ids[missing] = existing.nodes_with(keys.take(missing))
            work.ends_were_there |= bool((ids[missing] >= 0).any())
        if dry_run and len(missing := np.flatnonzero(ids == NOWHERE)):
            ids[missing] = dry_run.planned(keys.take(missing))
        if end == batch.own_end and batch.file in report.left_out:
            # A skipped row may share its id with another node. That node must not get the
            # relationship for the skipped row's foreign key.
            ids[np.isin(batch.lines, report.left_out[batch.file])] = NOWHERE
        for row in np.flatnonzero(ids < 0).tolist():
            work.lost.setdefault(row, not_found(keys, row, ids[row] == SEVERAL))
    work.lost = {} if batch.matching is Matching.REMOVE else dict(sorted(work.lost.items()))
    if existing and len(batch):
        work.matches = existing.matches(batch)
    for row in np.flatnonzero(work.matches.ids == SEVERAL).tolist():
        work.lost[row] = not_found(batch.keys[0], row, True)
    return work


def _matrix_bytes(batch: Batch, start: int, stop: int) -> int:
    """A lower bound on the encoded size of the embeddings in the rows ``start`` to ``stop``."""
    columns = [column for column in batch.properties.values() if isinstance(column, FloatLists)]
    return sum(4 * one.width * int((~one.null_mask()[start:stop]).sum()) for one in columns)


def _write_set(
    shared: SharedEntities,
    work: _BatchWork,
    new: IntArray,
    old: IntArray,
    stale: Sequence[int],
    keeping: IntArray,
) -> WriteSet:
    """Build the changes of one statement. ``Importer._write`` says what the arguments hold."""
    batch = replace(work.batch, keys=())
    created = batch if len(new) == len(batch) else batch.take(new)
    changes = created.with_source(shared.database.source).write_set()
    update = changes.set_relationship_property if batch.ends else changes.set_node_property
    for name in batch.new_properties if len(old) else ():
        update(work.matches.ids[old], name, batch.properties[name].take(old))
    if len(old) and batch.match_by is not None:
        ids, rows = work.matches.ids[old], batch.take(old)
        for entities, name, values in updates(shared, rows, ids):
            update(entities, name, values)
        for kind, labels in enumerate(() if batch.ends else batch.names):
            for label in labels[1:]:
                changes.add_label(ids[rows.kinds == kind], label)
    if len(keeping) and batch.own_end is not None:
        for name, values in batch.key_values.items():
            changes.set_node_property(
                batch.ends[batch.own_end][keeping], name, values.take(keeping)
            )
    if stale:
        changes.delete_relationships(stale)
    return changes


def _confirmations(work: _BatchWork, old: IntArray) -> tuple[Confirmation, ...]:
    """Name the entities of the rows ``old``, with the keys by which they were found."""
    batch = work.batch
    compared = tuple(name for name in batch.properties if name not in batch.new_properties)
    keys = compared if batch.match_by is None else batch.match_by
    is_updated = bool(batch.properties.keys() - set(keys))
    kinds = batch.kinds[old]
    ids = work.matches.ids[old]
    return tuple(
        Confirmation(not batch.ends, name, keys, bounds, False)
        for kind in distinct(kinds).tolist()
        for bounds in [() if is_updated else bounds_of(distinct(ids[kinds == kind]))]
        for name in batch.names[kind]
    )


def unwritable(batch: Batch, first: int = 0) -> Iterator[tuple[int, str]]:
    """Yield each row that no message can hold, numbered from ``first``, with the reason."""
    columns = batch.properties.values()
    if not batch.maps and all(one.typed or isinstance(one, _SMALL_VALUES) for one in columns):
        return
    batch = replace(batch, keys=(), ends=[ids.clip(0) for ids in batch.ends])
    try:
        check_size(encode(batch.write_set(), matrices=True))
    except GraphError as error:
        if len(batch) == 1:
            yield first, message_of(error).partition("\n")[0]
        for half in np.array_split(np.arange(len(batch)), 2) if len(batch) > 1 else ():
            yield from unwritable(batch.take(half), first + half.item(0))


def check_size(row: bytes) -> None:
    """Raise ``LimitError`` if no message can hold this encoded row."""
    if len(row) > ROW_BYTES_MAX:
        raise LimitError(f"the row has {len(row):,} bytes, and at most {ROW_BYTES_MAX:,} fit")


def not_found(keys: Keys, row: int, several: bool) -> str:
    where = f" in the id space {keys.space}" if keys.space else ""
    return f"{'several nodes have' if several else 'no node has'} the id {keys.shown(row)}{where}"


def _ahead[T](items: Iterator[T]) -> Iterator[T]:
    """Iterate over items, prefetching the next one in a thread."""
    with ThreadPool(1) as thread:
        following = thread.submit(next, items, None)
        while (item := following.result()) is not None:
            following = thread.submit(next, items, None)
            yield item
