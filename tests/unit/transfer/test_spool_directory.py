"""Large temporary files go to a disk, unless the user has chosen their directory."""

import os
import tempfile
from pathlib import Path
from types import SimpleNamespace

import psutil
import pytest

from rayft.transfer.sources import spool_directory, spool_file


@pytest.mark.parametrize(
    ("file_system", "is_named", "expected"),
    [("tmpfs", False, "disk"), ("tmpfs", True, "usual"), ("ext4", False, "usual")],
)
def test_the_spool_is_not_kept_in_memory(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, file_system: str, is_named: bool, expected: str
) -> None:
    types = {tmp_path / "usual": file_system, tmp_path / "disk": "ext4"}
    for path in types:
        path.mkdir()
    mounts = [SimpleNamespace(mountpoint=str(path), fstype=kind) for path, kind in types.items()]
    monkeypatch.setattr(psutil, "disk_partitions", lambda **_: mounts)
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "usual"))
    monkeypatch.setenv("TMPDIR", str(tmp_path / "usual") if is_named else "")
    monkeypatch.setattr(spool_directory, "_ON_DISK", str(tmp_path / "disk"))
    monkeypatch.setattr(spool_file, "_MEMORY_BYTES", 1)
    opened = []
    real_open = os.open
    monkeypatch.setattr(os, "open", lambda *given: opened.append(given[0]) or real_open(*given))
    spool = spool_file.SpoolFile()
    assert spool.get(spool.add(b"rows")) == b"rows"
    spool.close()
    assert Path(opened[0]).is_relative_to(tmp_path / expected)
