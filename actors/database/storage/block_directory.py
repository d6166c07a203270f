"""Manages the block files in a server's snapshot directory: numbers, opens and removes them.

A checkpoint (``checkpoint.py``) stores its graphs as blocks in several such files
(``block_files.py``), and later checkpoints share most of them. This module also marks the blocks of
missing files as damaged, and repairs blocks from their files' parity.

A *place* is the tuple (block name, file number, offset, size). A *draft* is a checkpoint under
construction, and a *series* a set of additional files that are written beside it. The *settled*
block holds the sorted table of a checkpoint's blocks (``block_table.py``). A *spare* is a second
copy of such metadata (``spares.py``).

A checkpoint is written in these steps (``snapshots.py``)::

  draft = blocks.begin()             # protects its files and its predecessor's from removal
  ...                                # write the blocks to draft.file, and then the manifest
  blocks.build_on(name, checkpoint)  # the next checkpoint shares this one's blocks
  blocks.end(draft)
  blocks.remove_unused(...)          # deletes the files that no checkpoint needs any more
"""

import threading
from collections.abc import Callable, Iterable
from math import inf
from weakref import WeakValueDictionary

from msgspec import Struct, field

from rayft.actors.base import limits
from rayft.actors.base.logs import log
from rayft.actors.database.storage.block_files import (
    BlockFile,
    BlockWriter,
    Place,
    file_name,
    file_number,
)
from rayft.actors.database.storage.checkpoint import Checkpoint, CheckpointManifest
from rayft.actors.database.storage.damage import Damage, Keeper
from rayft.actors.database.storage.disk import Disk
from rayft.actors.database.storage.file_series import FileSeries
from rayft.actors.database.storage.merging import lasting_file_bytes
from rayft.actors.database.storage.spares import Spares
from rayft.graph.errors import CorruptionError


class CheckpointDraft(Struct, frozen=True, eq=False):
    """A checkpoint that is being written or received, with its predecessor and its new files."""

    base: Checkpoint
    file: BlockWriter
    runs: FileSeries  # one file for the sorted runs of a bulk load
    lasting: FileSeries  # receives the leaf blocks that are moved out of emptied files
    prepared: FileSeries | None  # files written beforehand, whose blocks the checkpoint can reuse
    links: list[int] = field(default_factory=list)  # the new numbers of old files


class BlockDirectory:
    """Opens, creates and removes block files. Thread-safe.

    ``base`` is the newest checkpoint that the server has opened or written.
    """

    def __init__(self, disk: Disk, directory: str, keeper: Keeper) -> None:
        self.base = Checkpoint.empty()
        self._disk = disk
        self._directory = directory
        self.damage = Damage(keeper)
        self.spares = Spares(disk, directory)
        # Whether checkpoints are taken to free disk space, and the files that they are to empty.
        self.frees_space = False
        self.to_empty: frozenset[int] = frozenset()
        self.to_renumber: frozenset[int] = frozenset()  # see ``holes.py``
        self._lock = threading.RLock()
        self._base_name = ""
        self._drafts: set[CheckpointDraft] = set()
        self._series: set[FileSeries] = set()
        self._prepared: FileSeries | None = None
        self._open_files: WeakValueDictionary[int, BlockFile] = WeakValueDictionary()
        self._next_number = max(self._numbers_on_disk(), default=0) + 1

    def open(self, manifest: CheckpointManifest, *, may_lack: bool = False) -> Checkpoint:
        """Map a manifest's files.

        Raises ``CorruptionError`` if a file is missing or too short, unless ``may_lack`` is set.
        """
        files = {}
        for number, length in manifest.lengths.items():
            file = self._open_files.get(number)
            file = file or BlockFile(self._disk, self._path(number), length, self._on_bad_block)
            if file.loss and not may_lack:
                raise CorruptionError(f"its file {file.loss}")
            files[number] = self._open_files[number] = file
        with self._lock:  # never reuse the number of a listed file, even if that file is missing
            self._next_number = max(self._next_number, max(files, default=0) + 1)
        return Checkpoint(manifest, files)

    def note_losses(self) -> None:
        """Mark as damaged the newest checkpoint's blocks that lie in missing or truncated files."""
        base = self.base
        damage = self.damage
        for number, file in base.files.items():
            if file.loss:
                for name, _, offset, size, *_ in base.table.rows(number).tolist():
                    if offset + size > file.present_bytes and name not in damage.copies:
                        damage.missing[name] = file.loss

    def named_base(self) -> tuple[str, Checkpoint]:
        with self._lock:
            return self._base_name, self.base

    def has_old_files_open(self) -> bool:
        """Whether a file that the newest checkpoint does not use is still open."""
        with self._lock:
            return any(number not in self.base.files for number in self._open_files)

    def room_bytes(self) -> int:
        """The bytes that a checkpoint may still write.

        A checkpoint that frees space may use most of the disk's reserve.
        """
        # Leave an eighth of the reserve free while freeing space, and otherwise half of it.
        reserve_divisor = 8 if self.frees_space else 2
        return self._disk.free_bytes() - limits.DISK_FREE_BYTES_MIN // reserve_divisor

    def _on_bad_block(self, place: Place, what: str, was_viewed: bool) -> bytes:
        """Return a good copy of a block that cannot be read, or else have the keeper raise.

        It tries a copy that a repair has obtained, then a spare, and then another place in the
        newest checkpoint. ``was_viewed`` says that the damaged bytes were in use already.
        """
        name = place[0]
        damage = self.damage
        if was_viewed:
            damage.keeper.on_rot(what)
        if (copy := damage.copies.get(name)) is not None:
            return bytes(copy)
        base = self.base
        is_opening = not base.manifest.top or (place == base.manifest.settled and not was_viewed)
        if is_opening and (copy := self.spares.block(name)) is not None:
            log.critical("a damaged block was read from its spare", reason=what)
            damage.mend(name, copy)
            return copy
        # This block holds the block table, of which no other server has a copy.
        if place == base.manifest.settled:
            damage.keeper.on_damage(what)
        if (row := base.table.get(name)) is not None and row.place != place:
            return base.read_at(row.place)
        damage.missing[name] = what
        return damage.keeper.on_missing(name, what)

    def correct(self, names: Iterable[bytes]) -> None:
        """Repair the damaged blocks ``names`` from their files' parity, if possible. Slow."""
        base = self.base
        rows = list(filter(None, map(base.table.get, names)))
        for number in sorted({row.file for row in rows}):
            places = [row.place for row in rows if row.file == number]
            for name, data in base.files[number].corrected(places):
                self.damage.mend(name, data)

    def correct_all(self) -> None:
        """Verify all blocks, and repair the damaged ones from their files' parity if possible."""
        places = [row[:4] for row in self.base.table.rows().tolist()]
        self.correct(place[0] for place in places if not self.base.files[place[1]].is_sound(place))

    def offer(self, name: bytes, data: Callable[[], bytes]) -> None:
        """Use ``data()`` to repair the block ``name``, if its stored copy is damaged."""
        base = self.base
        row = base.table.get(name)
        if row is not None and not base.files[row.file].is_sound(row.place):
            self.damage.mend(name, data())

    def build_on(self, name: str, checkpoint: Checkpoint) -> None:
        """Make the checkpoint with that name the base, unless the base is a later one."""
        with self._lock:
            if name >= self._base_name:
                self._base_name = name
                self.base = checkpoint
                self._open_files.update(checkpoint.files)

    def forget(self, name: str) -> None:
        """Stop building on the checkpoint with that name, which is being removed."""
        with self._lock:
            if name == self._base_name:
                self._base_name, self.base = "", Checkpoint.empty()

    def begin(self) -> CheckpointDraft:
        """Start a new checkpoint. Its files and its predecessor's are kept until ``end``."""
        with self._lock:
            runs = self.begin_series(inf)
            draft = CheckpointDraft(
                self.base, self._new_file(), runs, self.begin_series(), self._prepared
            )
            self._drafts.add(draft)
            return draft

    def end(self, draft: CheckpointDraft) -> None:
        """Release a draft, after its checkpoint's manifest was written or it was abandoned."""
        draft.file.close()
        draft.runs.close()
        draft.lasting.close()
        with self._lock:
            self._drafts.discard(draft)
            self.end_series(draft.runs)
            self.end_series(draft.lasting)

    def _new_file(self) -> BlockWriter:
        with self._lock:
            number = self._next_number
            self._next_number = self._next_number + 1
        return BlockWriter(self._disk, self._directory, number, self._on_bad_block)

    def renumber(self, draft: CheckpointDraft, file: BlockFile) -> tuple[int, BlockFile | None]:
        """Hard-link a block file under a new number, and return the number and the new file.

        The file is None if it cannot be linked. The link is protected from removal until ``end``.
        """
        with self._lock:
            number = self._next_number
            self._next_number = self._next_number + 1
            draft.links.append(number)
        return number, file.linked(self._disk, self._path(number))

    def begin_series(self, file_bytes: float | None = None) -> FileSeries:
        """Begin a series of files, which are kept until ``end_series``."""
        with self._lock:
            series = FileSeries(self._new_file, file_bytes or lasting_file_bytes(self.base.size))
            self._series.add(series)
            return series

    def prepare(self, series: FileSeries) -> None:
        """Offer a finished series' files to the checkpoints that begin before ``end_series``."""
        with self._lock:
            if series in self._series:
                self._prepared = series
                self._open_files.update(series.files)

    def end_series(self, series: FileSeries) -> None:
        with self._lock:
            self._series.discard(series)
            if series is self._prepared:
                self._prepared = None

    def remove_unused(self, stored: Callable[[], Iterable[Checkpoint]]) -> None:
        """Remove the block files that no draft and no finished checkpoint (``stored``) uses.

        Drafts and checkpoints are scanned under one lock, so no file is missed because its draft
        became a checkpoint in between.
        """
        with self._lock:
            # List the files first, because a series may create another one meanwhile.
            present = set(self._numbers_on_disk())
            used = {n for draft in self._drafts for n in (draft.file.number, *draft.links)}
            for series in (*self._series, *(draft.prepared for draft in self._drafts)):
                used.update(series.numbers if series else ())
            for checkpoint in (self.base, *(draft.base for draft in self._drafts), *stored()):
                used.update(checkpoint.files)
            unused = sorted(present - used)
        for number in unused:
            if (file := self._open_files.get(number)) is not None:
                file.is_left = True
            self._disk.remove(self._path(number))

    def _numbers_on_disk(self) -> list[int]:
        numbers = map(file_number, self._disk.names(self._directory))
        return [number for number in numbers if number is not None]

    def _path(self, number: int) -> str:
        return f"{self._directory}/{file_name(number)}"
