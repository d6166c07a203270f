"""Writes a checkpoint's new blocks, and the blocks that it moves out of old files.

The live blocks are found by counting references, which visits only the directories that are new or
no longer used. So an unchanged graph costs nothing, and neither do the blocks that graphs share.

A checkpoint is a tree of blocks. A *directory* block lists other blocks, a *leaf* holds data, and
the *top* is the root of a graph's tree. A *place* is the tuple (block name, file number, offset,
size). The *base* is the previous checkpoint. The *settled* block holds the sorted table of all
blocks (``block_table.py``). To *mend* a damaged block is to write a good copy of it.
"""

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from math import inf
from typing import Any

from msgspec import Struct

from rayft.actors.base import limits
from rayft.actors.base.errors import NoDiskRoom
from rayft.actors.database.storage.block_directory import BlockDirectory, CheckpointDraft
from rayft.actors.database.storage.block_files import SYNC_BYTES, BlockFile, MappedBlock, Place
from rayft.actors.database.storage.block_table import Row
from rayft.actors.database.storage.checkpoint import (
    Checkpoint,
    CheckpointManifest,
    StoredGraph,
    StoredGraphs,
)
from rayft.actors.database.storage.checkpoint_catalog import CheckpointCatalog
from rayft.actors.database.storage.damage import DamageError
from rayft.actors.database.storage.holes import dead_spans
from rayft.actors.database.storage.merging import blocks_to_move, files_to_empty
from rayft.actors.database.storage.roots import ChangedRoots, Changes, Roots, StoredRoot, opened
from rayft.actors.database.storage.uploaded_blocks import UploadedBlocks, UploadedGraph
from rayft.graph.branches.root_sharing import unfilled_index
from rayft.graph.errors import CorruptionError
from rayft.graph.storage.base.blocks import (
    DirectoryReader,
    MendingSink,
    SeparatingSink,
    Steps,
    blocks_of,
)
from rayft.graph.storage.store import Root
from rayft.graph.storage.stored.roots import searches_of, write_root
from rayft.graph.storage.stored.searches import mark_damaged_segments


class WrittenCheckpoint(Struct, frozen=True):
    """A new checkpoint, with the numbers of bytes that it has added and moved."""

    checkpoint: Checkpoint
    graphs: StoredGraphs
    new_bytes: int
    moved_bytes: int
    oldest_merged: float  # the lowest number of a file from which blocks have moved

    def sizes(self) -> dict[str, int]:
        """The checkpoint's sizes, as fields for a log message."""
        return {
            "new_bytes": self.new_bytes,
            "moved_bytes": self.moved_bytes,
            "all_bytes": self.checkpoint.size,
            "files": len(self.checkpoint.files),
        }


class CheckpointWriter(MendingSink, SeparatingSink):
    """Writes the blocks of a new checkpoint. It is the ``Sink`` to which graphs are written.

    ``rest`` is called after each piece of work, and may sleep. While ``defers_merges()``, adjacency
    runs and files are merged only as far as a bulk load can afford.
    """

    def __init__(
        self,
        draft: CheckpointDraft,
        blocks: BlockDirectory,
        rest: Callable[[], None],
        defers_merges: Callable[[], bool] = lambda: False,
    ) -> None:
        self._base = base = draft.base
        self._file = draft.file
        self._lasting = draft.lasting
        self._prepared = draft.prepared
        self._runs = draft.runs
        self._draft = draft
        self._blocks = blocks
        self._renumbered: dict[int, BlockFile] = {}
        self._rest = rest
        self._defers_merges = defers_merges
        # Merged runs take room beside the old ones, and so do dead blocks that are left in place.
        self._has_spare_room = blocks.room_bytes() > base.size
        self._table = base.table.copy()
        # The places of the new blocks, by name.
        self._added = dict(draft.prepared.places) if draft.prepared else {}
        # The directory blocks already copied from other checkpoints.
        self._copied_directories: set[bytes] = set()
        self._room_checked_at = (
            -SYNC_BYTES
        )  # ``_written_bytes`` at the last check for free disk space
        # The stored graphs that this checkpoint includes unchanged.
        self.taken_over: list[StoredGraph] = []
        # The intact copies of damaged blocks that this checkpoint writes.
        self.mended: Mapping[bytes, bytes | memoryview] = {}

    def keep(self, name: bytes) -> bool:
        """Whether this checkpoint can refer to a block without being given its bytes."""
        return name in self._added or self._base.table.get(name) is not None

    def put(self, name: bytes, data: bytes) -> None:
        if not self.keep(name):
            self._added[name] = self._add(name, data)

    def put_run(self, name: bytes, data: bytes) -> None:
        # The runs of a load die together. Their file then goes whole, and no other block must move.
        if not self._defers_merges():
            self.put(name, data)
        elif not self.keep(name):
            self._check_room(len(data))
            self._added[name] = self._runs.add(name, data)

    def offer(self, name: bytes, data: bytes) -> None:
        self._blocks.offer(name, lambda: data)

    def _add(self, name: bytes, data: bytes) -> Place:
        self._check_room(len(data))
        return self._file.add(name, data)

    @property
    def _written_bytes(self) -> int:
        return self._file.size + self._runs.size

    def _check_room(self, size: int) -> None:
        """Raise ``NoDiskRoom`` if ``size`` bytes do not fit. It checks only now and then."""
        if self._written_bytes + size - self._room_checked_at >= SYNC_BYTES:
            self._room_checked_at = self._written_bytes
            if self._blocks.room_bytes() < size:
                raise NoDiskRoom(self._written_bytes + size)

    def find(self, name: bytes) -> MappedBlock | None:
        if self._prepared and (found := self._prepared.find(name)):
            return found
        if found := self._runs.find(name):
            return found
        place = self._added.get(name)
        return self._base.find(name) if place is None else MappedBlock(self._file, place)

    def write(self, roots: Roots, databases: Sequence[Mapping[Any, Any]]) -> WrittenCheckpoint:
        """Write the graphs and the directory of databases durably, but not the manifest.

        Raises ``NoDiskRoom`` before the disk is full.
        """
        catalog = self._write_graphs_and_catalog(roots, databases)

        # The reference counts determine which blocks are live.
        if not self._update_reference_counts(catalog.top, self._base.manifest.top):
            # A directory block that is still in use is damaged, too.
            with suppress(CorruptionError):
                self._recount_references(catalog.top)

        # Move blocks: good copies of damaged ones, and those of files that are to be emptied.
        mended = self._write_mended_blocks()
        new_bytes = self._written_bytes
        moved = mended + self._merge_files() + self._renumber_files()
        moved_bytes = self._written_bytes - new_bytes + self._lasting.size

        settled = self._table.settled.place
        is_settled_damaged = settled is not None and settled[0] in self.mended
        self._table.finish(self._add, must_settle=is_settled_damaged or settled in moved)
        checkpoint = self._finish_files(catalog)
        oldest_merged = min((file for _, file, _, _ in moved), default=inf)
        return WrittenCheckpoint(
            checkpoint, StoredGraphs(checkpoint), new_bytes, moved_bytes, oldest_merged
        )

    def _write_graphs_and_catalog(
        self, roots: Roots, databases: Sequence[Mapping[Any, Any]]
    ) -> CheckpointCatalog:
        """Write the new blocks of the changed graphs, and the catalog that lists all graphs."""
        catalog = self._base.catalog
        tops = dict[int, bytes | None]()
        # A damaged page of the catalog is written again from memory.
        if self._blocks.damage.missing:
            tops = {number: catalog.top_of(number) for number in catalog.numbers()}
            catalog = CheckpointCatalog()
        changes = self._changed_graphs(roots)
        for number, top in tops.items():
            if top and number not in changes:
                tops[number] = self._with_sound_indexes(StoredGraph(self._base, top)) or top
        for number, root in changes.items():
            try:
                tops[number] = None if root is None else self._write_any_graph(root)
            except DamageError as error:
                error.graph = number
                raise
        return catalog.changed(tops, databases, self)

    def _finish_files(self, catalog: CheckpointCatalog) -> Checkpoint:
        """Make the new files durable, and open the result as a ``Checkpoint``."""
        base = self._base
        table = self._table
        self._runs.finish()
        self._lasting.finish()
        files = {**base.files, **self._file.finish(), **self._lasting.files, **self._renumbered}
        files.update(self._runs.files)
        files.update(self._prepared.files if self._prepared else {})
        manifest = CheckpointManifest.of(catalog.top, table, files)
        checkpoint = Checkpoint(manifest, files, base.shared)
        if table.settled is not base.table.settled:
            table.settled = checkpoint.map_settled()  # replace the in-memory copy by the mapped one
        checkpoint.table = table
        checkpoint.catalog = catalog
        return checkpoint

    def _changed_graphs(self, roots: Roots) -> Changes:
        """The graphs that may have changed since the previous checkpoint."""
        if isinstance(roots, ChangedRoots):
            stored = roots.stored
            if isinstance(stored, StoredGraphs) and stored.checkpoint is self._base:
                return roots.changes
        return {**dict.fromkeys(self._base.catalog.numbers()), **roots}

    def _write_any_graph(self, root: Root | StoredRoot) -> bytes:
        """Write those of a graph's blocks that are new, and return the name of its top block."""
        if isinstance(root, UploadedBlocks):
            return self._run_steps(root.write(self))
        if isinstance(root, UploadedGraph):
            self._copy_tree(root.top, root.blocks)
            return root.top
        if not isinstance(root, StoredGraph):
            return self._write_graph(opened(root))
        if self._blocks.damage.missing and (top := self._with_sound_indexes(root)):
            return top
        self._copy_tree(root.top, root.checkpoint)
        self.taken_over.append(root)
        return root.top

    def _with_sound_indexes(self, graph: StoredGraph) -> bytes | None:
        """Rewrite a stored graph if one of its search indexes has a damaged block.

        Returns the name of the new top block, or None if nothing was rewritten.
        """
        missing = self._blocks.damage.missing
        source = graph.checkpoint
        with suppress(CorruptionError):  # the graph itself is damaged, and needs a repair
            searches = searches_of(DirectoryReader(source, graph.top))
            if searches and any(name in missing for name in blocks_of(searches, source)):
                return self._write_graph(graph.open(unfilled_index))
        return None

    def _copy_tree(self, top: bytes, source: Checkpoint | UploadedBlocks) -> None:
        """Copy the missing blocks under ``top`` from ``source``, without opening the graph."""
        row = self._base.table.get(top)
        if (row is not None and row.as_directory) or top in self._copied_directories:
            return
        listed = DirectoryReader(source, top)
        for name in listed.directories:
            self._copy_tree(name, source)
        for name in (*listed.leaves, top):
            listed.block(name).keep(self)
            self._rest()
        self._copied_directories.add(top)

    def _write_graph(self, root: Root) -> bytes:
        if missing := self._blocks.damage.missing:
            mark_damaged_segments(root, set(missing))
        defers = self._defers_merges if self._has_spare_room else lambda: True
        steps = write_root(root, self, with_searches=True, may_narrow=True, defers_merges=defers)
        return self._run_steps(steps)

    def _run_steps(self, steps: Steps[bytes]) -> bytes:
        """Run a generator of writing steps to its end, and return the top block that it names."""
        try:
            while True:
                next(steps)
                self._rest()
        except StopIteration as end:
            top: bytes = end.value
            return top

    def _update_reference_counts(self, top: bytes, old_top: bytes) -> bool:
        """Update the reference counts, as the tree at ``top`` replaces the one at ``old_top``.

        The trees are visited level by level, so that shared subtrees cancel out. Returns False if
        an obsolete directory is damaged, so that its references could not be subtracted.
        """
        is_exact = True
        directory_changes = Counter([top])
        leaf_changes = Counter[bytes]()
        directory_changes.subtract([old_top] if old_top else [])
        while directory_changes:
            level = directory_changes
            directory_changes = Counter()
            for name, change in level.items():
                if not change:
                    continue
                row = self._current_row(name)
                self._table.set(row._replace(as_directory=row.as_directory + change))
                # ``row`` has the old count. A directory that becomes live adds a reference to each
                # block that it lists, and one that dies takes those away.
                if not row.as_directory:
                    listed = DirectoryReader(self, name)
                    directory_changes.update(listed.directories)
                    leaf_changes.update(listed.leaves)
                elif not row.as_directory + change:
                    try:
                        listed = DirectoryReader(self, name)
                        directory_changes.subtract(listed.directories)
                        leaf_changes.subtract(listed.leaves)
                    except CorruptionError:
                        is_exact = False
                self._rest()
        for name, change in leaf_changes.items():
            if change:
                row = self._current_row(name)
                self._table.set(row._replace(as_leaf=row.as_leaf + change))
        return is_exact

    def _recount_references(self, top: bytes) -> None:
        """Recompute all reference counts from scratch, by reading every directory block."""
        directories = Counter([top])
        leaves = Counter[bytes]()
        waiting = [top]
        while waiting:
            listed = DirectoryReader(self, waiting.pop())
            waiting += dict.fromkeys(name for name in listed.directories if name not in directories)
            directories.update(listed.directories)
            leaves.update(listed.leaves)
            self._rest()
        for name, file, offset, size, *counts in self._table.rows().tolist():
            if counts != [leaves[name], directories[name]]:
                self._table.set(Row(name, file, offset, size, leaves[name], directories[name]))

    def _write_mended_blocks(self) -> list[Place]:
        """Write the intact copies of damaged blocks, and return the blocks' old locations."""
        self.mended = self._blocks.damage.copies.copy()
        rows = filter(None, map(self._table.get, self.mended))
        damaged = [row for row in rows if row.file in self._base.files]
        for row in damaged:
            self._base.files[row.file].is_left = True
            _, file, offset, _ = self._add(row.name, bytes(self.mended[row.name]))
            self._table.set(row._replace(file=file, offset=offset))
        return [row.place for row in damaged]

    def _current_row(self, name: bytes) -> Row:
        """A block's table row with its current reference counts, which may be zero."""
        if (row := self._table.get(name)) is not None:
            return row
        if (place := self._added.get(name)) is not None:
            return Row(*place)
        if (row := self._base.table.get(name)) is not None:
            return Row(*row.place)
        raise CorruptionError(f"block {name.hex()} of the stored graph is missing")

    def _renumber_files(self) -> list[Place]:
        """Give new numbers to the files in which holes will be punched (``holes.py``).

        Like ``_merge_files``, this returns the old places of the affected blocks.
        """
        table = self._table
        settled = self._table.settled.place
        moved = list[Place]()
        wanted = self._blocks.to_renumber.intersection(table.used, self._base.files)
        if not wanted:
            return []
        all_rows = table.rows()
        for old_number in sorted(wanted):
            new_number, file = self._blocks.renumber(self._draft, self._base.files[old_number])
            if file is None:
                continue
            is_in_old_file = all_rows["file"] == old_number
            rows = [Row(*row) for row in all_rows[is_in_old_file].tolist()]
            file.unreachable = dead_spans([(row.offset, row.size) for row in rows], file.size)
            self._base.files[old_number].is_left = True
            self._renumbered[new_number] = file
            for row in rows:
                table.set(row._replace(file=new_number))
                moved.append(row.place)
            moved += [settled] if settled is not None and settled[1] == old_number else []
            self._rest()
        return moved

    def _merge_files(self) -> list[Place]:
        """Move blocks out of old files, and return their old places.

        These may include the block table's own sorted block, which the caller must then rewrite.
        """
        table = self._table
        files = self._base.files
        settled = self._table.settled.place

        def places_in(file: int) -> list[Place]:
            places = [row[:4] for row in table.rows(file).tolist()]
            return [*places, settled] if settled is not None and settled[1] == file else places

        used = {number: size for number, size in table.used.items() if number in files}
        sizes = {number: file.size for number, file in files.items()}
        room = self._blocks.room_bytes()
        uses_lasting_files = False
        if self._blocks.frees_space:
            emptied = files_to_empty(used, self._blocks.to_empty, room)
            moved = [place for file in emptied for place in places_in(file)]
            uses_lasting_files = (
                sum([used[file] for file in emptied]) >= self._lasting.file_bytes // 2
            )
        else:
            room -= limits.DISK_FREE_BYTES_MIN // 2
            is_loading = self._has_spare_room and self._defers_merges()
            written = self._written_bytes
            moved = blocks_to_move(used, sizes, places_in, written, room, is_loading=is_loading)
        for place in moved:
            files[place[1]].is_left = True
            if place != settled:
                # A damaged block is reported by the read, and is not moved.
                with suppress(CorruptionError):
                    # Directory blocks stay out of the long-lived files, because any write below one
                    # replaces it.
                    row = self._current_row(place[0])
                    target = (
                        self._lasting if uses_lasting_files and not row.as_directory else self._file
                    )
                    _, file, offset, _ = target.add(row.name, self._base.read_at(place))
                    table.set(row._replace(file=file, offset=offset))
                self._rest()
        return moved
