"""Erased values leave a real btrfs device, which keeps an extent while a part of it is in use."""

import gc
import os
import shutil
import subprocess
from contextlib import suppress

import pytest
from test_erasure import cluster, erase_and_check, large  # noqa: F401

# ruff: noqa: F811  # the fixtures
pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(
        os.geteuid() != 0 or not shutil.which("mkfs.btrfs"), reason="needs root and btrfs-progs"
    ),
]


def execute(*words):
    subprocess.run(words, check=True, timeout=60)


def allocated_extents(path):
    with path.open("rb", buffering=0) as file, suppress(OSError):  # no data follows
        while True:
            start = file.seek(file.tell(), os.SEEK_DATA)
            yield os.pread(file.fileno(), file.seek(start, os.SEEK_HOLE) - start, start)


@pytest.fixture
def device(tmp_path_factory):
    path = tmp_path_factory.mktemp("btrfs") / "device"
    execute("truncate", "--size=1G", path)
    execute("mkfs.btrfs", "--quiet", path)
    yield path
    path.unlink()


@pytest.fixture
def tmp_path(tmp_path, device):
    execute("mount", "-o", "loop", device, tmp_path)
    yield tmp_path
    execute("umount", "--lazy", tmp_path)


def test_no_erased_value_stays_on_the_device(cluster, large, tmp_path, device):
    def has_secret():
        for _ in range(2):  # an extent is free only after the next commit
            execute("btrfs", "filesystem", "sync", tmp_path)
        execute("fstrim", tmp_path)
        return any(b"secret" in extent for extent in allocated_extents(device))

    assert has_secret()
    erase_and_check(cluster, tmp_path)
    gc.collect()  # closes the files of the server before its restart
    assert not has_secret()
