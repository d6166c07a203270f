"""A pod's volumes as folders, with the links, owners and modes that a kubelet gives them."""

import os
import shutil
import tempfile
from collections.abc import Mapping
from pathlib import Path


def project(folder: Path, files: Mapping[str, bytes], mode: int, group: int) -> None:
    """Show the keys of a Secret or ConfigMap as files, which all change at once through a link."""
    folder.mkdir(exist_ok=True)
    current = folder / "..data"
    before = current.resolve() if current.exists() else None
    if before and {file.name: file.read_bytes() for file in before.iterdir()} == files:
        return
    version = Path(tempfile.mkdtemp(prefix="..", dir=folder))
    version.chmod(0o755)
    for name, content in files.items():
        (version / name).write_bytes(content)
        os.chown(version / name, 0, group)
        (version / name).chmod(mode | 0o440)
    (folder / "..next").symlink_to(version.name)
    (folder / "..next").replace(current)
    shown = {link.name for link in folder.iterdir() if not link.name.startswith("..")}
    for name in files.keys() - shown:
        (folder / name).symlink_to(f"..data/{name}")
    for name in shown - files.keys():
        (folder / name).unlink()
    if before:
        shutil.rmtree(before)


def give_to_group(disk: Path, group: int, policy: str) -> None:
    """What ``fsGroup`` does to a claim's files each time that a pod mounts it."""
    if policy == "OnRootMismatch" and disk.stat().st_gid == group:
        return
    for path in (disk, *disk.rglob("*")):
        if not path.is_symlink():
            os.chown(path, -1, group)
            path.chmod(path.stat().st_mode | (0o2770 if path.is_dir() else 0o660))
