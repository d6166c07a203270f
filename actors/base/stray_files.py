"""Lists and removes folders, ignoring the files that desktops and file systems leave there.

Such a *stray* file is not ours, and is never a reason to refuse or to wait. So every listing of a
folder goes through these functions. A stray that only describes its folder is deleted with that
folder. Any other may hold somebody's data, or cannot be deleted, so it stays, and its folder too.
"""

import os
import re
import shutil
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

# The strays that only describe their folder, and are deleted with it.
_DESCRIBING = (
    # macOS. Where a file system has no extended attributes, those of X are in the file ._X.
    r"\.DS_Store|\._.*|\.localized|Icon\r|\.AppleDouble|__MACOSX|\.VolumeIcon\.icns",
    r"\.metadata_never_index|\.com\.apple\.timemachine\..*|\.apdisk",
    # Windows, and its alternate data streams as WSL shows them.
    r"(eh)?Thumbs\.db|desktop\.ini|.*:Zone\.Identifier",
    # KDE, GNOME, Synology and QNAP.
    r"\.directory|\.hidden|@eaDir|\.@__thumb",
)
# The strays that are never deleted.
_LASTING = (
    # The top of a volume.
    r"lost\+found|System Volume Information|aquota\.(user|group)",
    r"\.Spotlight-V100|\.fseventsd|\.TemporaryItems|\.DocumentRevisions-V100",
    # Snapshots and trash.
    r"[.~#]snapshot|\.snapshots|\.snap|\.zfs|@Recently-Snapshot",
    r"\.Trash(es|-\d+)?|\$RECYCLE\.BIN|[.#@]recycle",
    # A deleted file that is still open, on NFS, FUSE, SMB and AFS.
    r"\.nfs.*|\.fuse_hidden.*|\.smbdelete.*|\.__smb.*|\.__afs.*",
    # The markers of Syncthing and Dropbox, and the lock of a file that LibreOffice shows.
    r"\.stfolder|\.stversions|\.stignore|\.dropbox(\.attr|\.cache)?|\.~lock\..*#",
)
_DESCRIBING_NAME = re.compile("|".join(_DESCRIBING), re.IGNORECASE)
_STRAY_NAME = re.compile("|".join(_DESCRIBING + _LASTING), re.IGNORECASE)


def is_stray(name: str) -> bool:
    """Whether a desktop or a file system leaves files or folders of this name."""
    return _STRAY_NAME.fullmatch(name) is not None


def without_strays(names: Iterable[str]) -> list[str]:
    """The names that are not those of strays, sorted."""
    return sorted(name for name in names if not is_stray(name))


def own_names(folder: Path | int) -> list[str]:
    """The sorted names in a folder or its descriptor, without strays. Raises ``OSError``."""
    return without_strays(os.listdir(folder))


def own_paths(folder: Path) -> list[Path]:
    """The sorted paths in a folder, without strays. Raises ``OSError``."""
    return [folder / name for name in own_names(folder)]


def has_lasting_strays(folder: Path) -> bool:
    """Whether a folder has a stray that is not deleted with it. Raises ``OSError``."""
    strays = filter(is_stray, os.listdir(folder))
    return not all(map(_DESCRIBING_NAME.fullmatch, strays))


def remove_folder(folder: Path) -> None:
    """Remove an empty folder, unless strays keep it.

    Raises ``OSError`` if it has other files, or is no folder.
    """
    # A link, or a folder with files of ours, goes straight to ``rmdir``, which raises the error.
    if not (folder.is_symlink() or own_names(folder)):
        for name in filter(_DESCRIBING_NAME.fullmatch, os.listdir(folder)):
            # The stray may be a folder or a file, so one of these two calls fails.
            shutil.rmtree(folder / name, ignore_errors=True)
            with suppress(OSError):
                (folder / name).unlink()
        if os.listdir(folder):
            return  # the remaining strays keep the folder, which is no error
    folder.rmdir()


def remove_tree(path: Path) -> None:
    """Remove a file, a link, or a folder with its contents, if it exists. Raises ``OSError``."""
    if path.is_symlink() or not path.is_dir():
        path.unlink(missing_ok=True)
        return
    for inner in own_paths(path):
        remove_tree(inner)
    with suppress(OSError):  # it is a mount point, or a desktop has just left another file
        remove_folder(path)
