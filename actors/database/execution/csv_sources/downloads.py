"""Fetches files for LOAD CSV over HTTPS, from the hosts that the operator has allowed.

A query's text comes from a client, and the server sits inside the operator's network. So each
address, also that of each redirect, is checked before its name is looked up: it must be HTTPS, and
its host and port must be in the list. The connection goes to exactly that host, without a proxy,
and its certificate is verified.

The whole file is first saved to a temporary file, so no connection stays open while the query runs.
"""

import tempfile
import threading
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager
from typing import IO, TYPE_CHECKING, Final

from rayft.actors.base.addresses import write_host_port
from rayft.actors.base.http_client import DownloadFailed, DownloadRules, download

if TYPE_CHECKING:
    from urllib3.util import Url

HTTPS_PORT: Final = 443
SECONDS_MAX = 120.0  # the timeout for one download, including redirects
REDIRECTS_MAX: Final = 5
# How many downloads a server holds at one time, which bounds their disk space.
FILES_MAX: Final = 8
_SILENCE_SECONDS_MAX: Final = 20.0


class CsvDownloads:
    """Downloads files from the allowed ``hosts``, each ``host:port`` in lower case.

    Another name of an allowed host is refused. Thread-safe.
    """

    def __init__(self, hosts: Collection[str], bytes_max: int) -> None:
        self._hosts = hosts
        self._bytes_max = bytes_max
        self._download_slots = threading.BoundedSemaphore(FILES_MAX)

    @contextmanager
    def open(self, url: str, check: Callable[[], None]) -> Iterator[IO[bytes]]:
        """Download ``url``, and yield its body as a file. Raises ``DownloadFailed``.

        ``check`` is called many times a second, and raises if the query is to stop.
        """
        rules = DownloadRules(
            silence_seconds_max=_SILENCE_SECONDS_MAX,
            redirects_max=REDIRECTS_MAX,
            uses_proxy=False,
            seconds_max=SECONDS_MAX,
            bytes_max=self._bytes_max,
            too_large=f"it is larger than the {self._bytes_max >> 20} MiB that "
            "--import_download_limit allows",
            admit=self._admit,
        )
        if not self._download_slots.acquire(blocking=False):
            raise DownloadFailed(f"this server is reading {FILES_MAX} downloads; try again later")
        try:
            with tempfile.TemporaryFile(prefix="rayft-load-csv-") as file:
                download(url, file, rules, check=check)
                file.seek(0)
                yield file
        finally:
            self._download_slots.release()

    def _admit(self, address: Url) -> None:
        """Raise ``DownloadFailed`` unless an address is HTTPS, without a login, and allowed."""
        if address.scheme != "https" or not address.host:
            raise DownloadFailed("only addresses that begin with https:// and a host can be read")
        if address.auth is not None:
            raise DownloadFailed("an address cannot contain a login")
        port = HTTPS_PORT if address.port is None else address.port
        if (host_and_port := write_host_port(address.host.strip("[]"), port)) not in self._hosts:
            host = host_and_port.removesuffix(f":{HTTPS_PORT}")
            raise DownloadFailed(
                f"the host {host!r} is not among those that the operator has allowed with "
                "--import_hosts"
            )
