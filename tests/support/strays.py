"""Leaves the files of desktops and file systems in folders."""

import os
from pathlib import Path

__all__ = ["LASTING", "litter"]

APPLE_DOUBLE = b"\x00\x05\x16\x07\x00\x02\x00\x00Mac OS X        \xff\xfe"
FILES = (".DS_Store", "Thumbs.db", "desktop.ini", ".directory", "Icon\r", "@eaDir/x/thumb.jpg")
LASTING = (".nfs000000000012abcd00000001", "lost+found/#12", ".snapshot/hourly.0/x", "#recycle/x")
STRAY_FOLDERS = {name.partition("/")[0] for name in FILES + LASTING if "/" in name}


def litter(top: Path, *, lasting: bool = True) -> None:
    """Put strays into a folder and all below it, with an AppleDouble twin of each entry."""
    for folder, folders, files in list(os.walk(top)):
        if any(part in STRAY_FOLDERS for part in Path(folder).parts):
            continue
        twins = [f"._{name}" for name in folders + files]
        for name in (*twins, *FILES, *LASTING * lasting):
            path = Path(folder, name)
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(APPLE_DOUBLE)
