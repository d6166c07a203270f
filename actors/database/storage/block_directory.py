"""The block files in a server's directory of snapshots: their numbers, and how long they live."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from weakref import WeakValueDictionary

from rayft.actors.base import limits
from rayft.actors.database.storage.block_files import (
    BlockFile,
    BlockWriter,
    Place,
    file_name,
    file_number,
)
from rayft.actors.database.storage.checkpoint import Checkpoint, Manifest
from rayft.actors.database.storage.damage import Damage, OnDamage
from rayft.actors.database.storage.disk import Disk
from rayft.graph.errors import CorruptionError

__all__ = ["BlockDirectory", "Draft"]


@dataclass(frozen=True, slots=True, eq=False)
class Draft:
    """A checkpoint that is being written or received: the one that it builds on, and its file."""

    base: Checkpoint
    file: BlockWriter


class BlockDirectory:
    """Opens, creates and removes block files. Thread-safe.

    ``base`` is the newest checkpoint that the server has opened or written.
    """

    def __init__(self, disk: Disk, directory: str, on_damage: OnDamage) -> None:
        self.base = Checkpoint.empty()
        self._disk = disk
        self._directory = directory
        self.damage = Damage(on_damage)
        # Whether checkpoints are taken to free disk space, and the files that they are to empty.
        self.frees_space = False
        self.to_empty: frozenset[int] = frozenset()
        self._lock = threading.RLock()
        self._base_name = ""
        self._drafts: set[Draft] = set()
        self._open: WeakValueDictionary[int, BlockFile] = WeakValueDictionary()
        self._next_number = max(self._numbers(), default=0) + 1

    def open(self, manifest: Manifest) -> Checkpoint:
        """Map a manifest's files. Raises ``CorruptionError`` if one is missing or too short."""
        files = {}
        for number, length in manifest.lengths.items():
            path = self._path(number)
            try:
                file = self._open.get(number) or BlockFile(self._disk, path, self._on_bad_block)
            except FileNotFoundError:
                raise CorruptionError(f"its file {path} is missing") from None
            if file.size < length:
                raise CorruptionError(f"its file {path} ends too early")
            files[number] = self._open[number] = file
        return Checkpoint(manifest, files)

    def named_base(self) -> tuple[str, Checkpoint]:
        with self._lock:
            return self._base_name, self.base

    def has_old_files_open(self) -> bool:
        """Whether something still refers to a file that the base does not use."""
        with self._lock:
            return any(number not in self.base.files for number in self._open)

    def room_bytes(self) -> int:
        """How much a checkpoint may still write. One that frees space uses most of the reserve."""
        parts = 8 if self.frees_space else 2
        return self._disk.free_bytes() - limits.DISK_FREE_BYTES_MIN // parts

    def _on_bad_block(self, place: Place, what: str, was_viewed: bool) -> bytes:
        name, damage = place[0], self.damage
        if was_viewed:
            damage.on_rot(what)
        if (copy := damage.copies.get(name)) is not None:
            return copy
        base = self.base
        if place == base.manifest.settled:  # no other server has these rows
            damage.on_damage(what)
        if (row := base.table.get(name)) is not None and row.place != place:
            return base.read_at(row.place)
        damage.missing[name] = what
        return damage.on_missing(name, what)

    def offer(self, name: bytes, data: Callable[[], bytes]) -> None:
        """Take a block that is at hand as a good copy, if the stored one is damaged."""
        base = self.base
        row = base.table.get(name)
        if row is not None and not base.files[row.file].is_sound(row.place):
            self.damage.mend(name, data())

    def build_on(self, name: str, checkpoint: Checkpoint) -> None:
        """Make the checkpoint with that name the base, unless the base is a later one."""
        with self._lock:
            if name >= self._base_name:
                self._base_name, self.base = name, checkpoint
                self._open.update(checkpoint.files)

    def forget(self, name: str) -> None:
        """Stop building on the checkpoint with that name, which is being removed."""
        with self._lock:
            if name == self._base_name:
                self._base_name, self.base = "", Checkpoint.empty()

    def begin(self) -> Draft:
        """Begin a checkpoint. Its base's files and its own are kept until ``end``."""
        with self._lock:
            file = BlockWriter(self._disk, self._directory, self._next_number, self._on_bad_block)
            self._next_number += 1
            draft = Draft(self.base, file)
            self._drafts.add(draft)
            return draft

    def end(self, draft: Draft) -> None:
        """End a checkpoint whose manifest is in the directory now, or never will be."""
        draft.file.close()
        with self._lock:
            self._drafts.discard(draft)

    def remove_unused(self, stored: Callable[[], Iterable[Checkpoint]]) -> None:
        """Remove the files that no draft and no checkpoint in the directory (``stored``) uses.

        No draft begins or ends between the two looks, so each file is found by one of them.
        """
        with self._lock:
            used = {draft.file.number for draft in self._drafts}
            for checkpoint in (self.base, *(draft.base for draft in self._drafts), *stored()):
                used.update(checkpoint.files)
            unused = sorted(set(self._numbers()) - used)
        for number in unused:
            if (file := self._open.get(number)) is not None:
                file.is_left = True
            self._disk.remove(self._path(number))

    def _numbers(self) -> list[int]:
        numbers = map(file_number, self._disk.names(self._directory))
        return [number for number in numbers if number is not None]

    def _path(self, number: int) -> str:
        return f"{self._directory}/{file_name(number)}"
