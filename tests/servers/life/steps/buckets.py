"""Backups in an object store whose policy may forbid deleting."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, ClassVar

import fsspec
from fsspec.implementations.memory import MemoryFileSystem

from rayft.backup.locations import location_of
from rayft.cli.backup_commands import backup, restore
from tests.servers.life.life import Life, step
from tests.servers.life.site import Site
from tests.servers.life.steps.backups import command

# What broken uploads leave behind.
_EMPTY = "rayft-20200101T000000Z.backup", "upload.backup", "rayft-0123456789abcdef.lease"


class Bucket(MemoryFileSystem):
    """A store in memory that renames by deleting, and refuses a range behind an object's end."""

    protocol = "bucket"
    async_impl, mirror_sync_methods = True, False  # as the clients of object stores
    store: ClassVar[dict[str, Any]] = {}
    pseudo_dirs: ClassVar[list[str]] = [""]
    may_delete = True

    @classmethod
    def _strip_protocol(cls, path: str) -> str:
        return super()._strip_protocol(path.removeprefix("bucket://"))

    def rm_file(self, path: str) -> None:
        if not self.may_delete:
            raise PermissionError("Access Denied")
        super().rm_file(path)

    def cat_file(self, path: str, start: int | None = None, end: int | None = None) -> bytes:
        if end is not None and (start or 0) >= self.size(path):
            raise OSError("The requested range is not satisfiable")
        return super().cat_file(path, start, end)


fsspec.register_implementation("bucket", Bucket)


@contextmanager
def _protected() -> Iterator[None]:
    Bucket.may_delete = False
    try:
        yield
    finally:
        Bucket.may_delete = True


@step(1)
def back_up_to_a_bucket(life: Life) -> None:
    """Backups work without the right to delete, and pruning does once that is granted."""
    site, url = life.site, f"bucket://{life.folder.name}/{next(life.numbers)}"
    life.stack.callback(Bucket.store.clear)
    folder, file = location_of(url), f"{url}-single/friday.backup"
    with _protected():
        said = [command(life, backup, site, target, "--force") for target in (file, file)]
        said += [command(life, backup, site, url, "--keep=1") for _ in range(2)]
    assert "Nothing was done" not in str(said) and len(folder.names()) == 2
    with Site(1) as other:
        command(life, restore, other, life.choose([file, url]))
        for name, database in life.model.databases.items():
            assert other.graph(name) == database.graph, f"{name} differs after the restore"
    for name in _EMPTY:
        folder.write(name, b"")
    command(life, backup, site, url, "--keep=1", "--self_contained")
    left = [name for name, size in (folder.sizes() | folder.sizes("blocks")).items() if size]
    assert len(left) == 1, f"pruning has left {left}"
    assert not [name for name in folder.sizes() if name.endswith(".lease")]
