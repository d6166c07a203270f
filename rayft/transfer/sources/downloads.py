"""Downloads files from S3 and the web to a temporary folder, for the ordinary file readers.

An S3 folder is first mirrored as a tree of empty placeholder files. So the rules for local folders
decide which files to import, and only those are downloaded.

An import calls ``Downloads.local_path`` for each address, and ``fetch`` for the files it reads.
"""

import mimetypes
import shutil
import tempfile
import weakref
from collections.abc import Callable, Iterable
from contextlib import suppress
from email.message import Message
from functools import cached_property
from pathlib import Path, PurePosixPath
from typing import Any, Final
from urllib.parse import quote, unquote

from rayft.actors.base.http_client import DownloadRules, download
from rayft.transfer.entities import FileProblem
from rayft.transfer.sources.address import SourceAddress, library, reading
from rayft.transfer.sources.spool_directory import spool_directory
from rayft.transfer.tables.lake_folders import METADATA_FOLDERS
from rayft.transfer.tables.part_names import is_nameless, table_name
from rayft.transfer.tables.table import Table

_WEB_RULES: Final = DownloadRules(silence_seconds_max=60, redirects_max=10, uses_proxy=True)
# The most S3 objects under one address. Each becomes a local file.
_OBJECTS_MAX: Final = 200_000


class Downloads:
    """The temporary folder of one import, which ``close`` deletes."""

    def __init__(self) -> None:
        self.close: Callable[[], object] = lambda: None
        self._addresses: dict[str, str] = {}  # maps local paths to their URLs
        self._queries: dict[Path, str] = {}  # of the URLs of downloaded files; they may be secret
        self._listed: set[Path] = set()  # all placeholders that were created
        self._pending: set[Path] = set()  # those of them that are not downloaded yet

    @cached_property
    def _folder(self) -> Path:
        folder = Path(tempfile.mkdtemp(prefix="rayft-import-", dir=spool_directory())).resolve()
        self.close = weakref.finalize(self, shutil.rmtree, folder, ignore_errors=True)
        self._addresses[f"{folder / 's3'}/"] = "s3://"
        return folder

    def shown(self, text: str) -> str:
        """Replace the paths of downloaded files in a message with their URLs, without secrets."""
        for path, address in self._addresses.items():
            text = text.replace(path, address)
        return text

    def location_of(self, table: Table) -> str:
        """The location of a table, with the URL in place of a downloaded copy. Never show it."""
        if table.paths and (path := table.paths[0]) in self._queries:
            return f"{self.shown(str(path))} {self._queries[path]}"
        return self.shown(table.location)

    def local_path(self, address: SourceAddress) -> Path:
        """Return the local path for a remote file or folder. Raises ``FileProblem``.

        A file on the web is downloaded at once. Files on S3 are placeholders until ``fetch``.
        """
        with reading(str(address), address):
            return self._mirror_s3(address) if address.scheme == "s3" else self._from_web(address)

    def fetch(self, paths: Iterable[Path]) -> None:
        """Download the files among ``paths`` that are placeholders. Raises ``FileProblem``."""
        for path in sorted(self._pending.intersection(paths)):
            with reading(url := self.shown(str(path))):
                self._s3.get_file(url, str(path))
            self._pending.remove(path)

    @cached_property
    def _s3(self) -> Any:
        s3fs = library("s3fs", "S3", "s3fs")
        return s3fs.S3FileSystem(skip_instance_cache=True, use_listings_cache=False)

    def _mirror_s3(self, address: SourceAddress) -> Path:
        """Create a placeholder for each object under an S3 address, and return its local path."""
        top = f"{address.host}{address.path}".rstrip("/")
        is_file = False
        # If this check fails, the listing below reports why.
        with suppress(FileNotFoundError, PermissionError):
            is_file = not address.path.endswith("/") and self._s3.info(top)["type"] == "file"
        keys = [top] if is_file else self._s3.find(top)
        if not keys:
            raise FileNotFoundError("there is no such file or folder")
        if len(keys) > _OBJECTS_MAX:
            raise FileProblem(f"{address} has over {_OBJECTS_MAX:,} files: name folders within it")
        # Parquet files may be a part of a lake table, which only the folders above them can tell.
        if any(key.endswith(".parquet") for key in keys):
            keys += self._metadata_above(top)
        paths = [self._path_of(key) for key in keys if not key.endswith("/")]
        for folder in {path.parent for path in paths}:
            folder.mkdir(parents=True, exist_ok=True)
        for path in paths:
            if not path.exists():  # an empty object may mark a folder
                path.touch()
                self._listed.add(path)
                self._pending.add(path)
            elif path.is_file() and path not in self._listed:
                # Two object names have collided on a case-insensitive file system, as on macOS.
                raise FileProblem(f"{path} differs from another name only in case; rename one")
        self.fetch(self._path_of(top).glob("*.cypher"))  # the schema of an export of Kuzu
        return self._path_of(top)

    def _metadata_above(self, key: str) -> list[str]:
        """List the Delta Lake, Iceberg or Hudi metadata objects in the folders above an S3 key."""
        found = []
        for parent in PurePosixPath(key).parents[:-1]:
            for name in METADATA_FOLDERS:
                with suppress(FileNotFoundError, PermissionError):
                    entries = self._s3.ls(f"{parent}/{name}", detail=True)
                    found += [entry["name"] for entry in entries if entry["type"] == "file"]
        return found

    def _path_of(self, key: str) -> Path:
        if {"", ".", ".."} & set(key.split("/")):
            raise FileProblem(f"s3://{key} cannot be imported: its name has //, /./ or /../")
        return self._folder / "s3" / key

    def _from_web(self, address: SourceAddress) -> Path:
        """Download a file into a folder of its own, and return its path."""
        target = f"{address.path}?{address.query}" if address.query else address.path
        url = f"{address.scheme}://{address.host}" + quote(target, safe="%/?&=:;,+@!$'()*[]")
        login = f"{address.user}:{address.password}" if address.user or address.password else ""
        # The final name depends on the response's headers.
        part = self._folder / "part"
        with part.open("wb") as file:
            headers = download(url, file, _WEB_RULES, login=login)
        path = self._folder / str(len(self._addresses)) / _file_name(address, headers)
        path.parent.mkdir()
        self._addresses[str(path)] = str(address)
        self._queries[path] = address.query
        return part.rename(path)


def _file_name(address: SourceAddress, headers: Message) -> str:
    """Choose the local name of a download. Its stem names the table, its suffix the format."""
    name = PurePosixPath(unquote(address.path)).name.lstrip(".") or "table"
    if is_nameless(Path(name)):  # the local folder does not have the name of the remote one
        ending = "".join(Path(name).suffixes[-2 if name.endswith(".gz") else -1 :])
        name = table_name(Path(f"/table/{unquote(address.path)}")) + ending
    header_suffix = PurePosixPath(headers.get_filename("")).suffix
    if PurePosixPath(name).suffix:
        return name
    ending = header_suffix or mimetypes.guess_extension(headers.get_content_type()) or ""
    # Ignore a script extension that comes from the server's headers. Scripts are executed, so only
    # the user's URL may mark a file as one.
    return name if ending.lower().startswith((".cy", ".cql")) else name + ending
