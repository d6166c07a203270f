"""The one HTTP client: it fetches files for LOAD CSV and for imports, and the keys of issuers.

``urllib3`` makes each request. Its timeouts cover single reads only, so a download has a thread of
its own. The caller only waits, and can give up at any moment, even while a name is looked up.
Redirects are followed here, because each address must be checked before its name is looked up.

``download`` is the entry point. Its caller sets the limits, and the addresses that are allowed, in
``DownloadRules``.
"""

from __future__ import annotations

import base64
import ipaddress
import re
import socket
import threading
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from email.message import Message
from functools import cache
from http import HTTPStatus
from math import inf
from typing import IO, TYPE_CHECKING, Any, Final
from urllib.parse import quote, unquote, urljoin

from msgspec import Struct

from rayft._lazy_modules import LazyModule
from rayft.actors.base.peer_certificates import verifying_context

if TYPE_CHECKING:
    from http import client as http_client
    from urllib import request as system_proxies

    import urllib3
else:
    http_client = LazyModule("http.client")
    system_proxies = LazyModule("urllib.request")
    urllib3 = LazyModule("urllib3")


_CHECK_SECONDS: Final = 0.05
_PIECE_BYTES: Final = 1 << 20
_INTERIM_ANSWERS_MAX: Final = 100  # such as 103 Early Hints, before the answer itself
_PHRASES: Final = {status.value: status.phrase for status in HTTPStatus}


class DownloadFailed(OSError):
    """A download failed. The message shows no more of the URL than its host and port."""


class DownloadRules(Struct, frozen=True, kw_only=True):
    """The limits and permissions of a download. Redirects from HTTPS to HTTP are never allowed."""

    silence_seconds_max: float
    redirects_max: int
    uses_proxy: bool  # whether variables such as ``https_proxy`` and ``no_proxy`` apply
    seconds_max: float = inf  # includes the redirects
    bytes_max: float = inf
    too_large: str = ""  # the message for a body above ``bytes_max``
    # Gets each address before it is used, and raises ``DownloadFailed`` to refuse it.
    admit: Callable[[urllib3.util.Url], None] = lambda _: None


def download(
    url: str,
    file: IO[bytes],
    rules: DownloadRules,
    *,
    login: str = "",
    accept: str = "*/*",
    check: Callable[[], None] = lambda: None,
) -> Message:
    """Write the body at ``url`` to ``file``, and return the headers. Raises ``DownloadFailed``.

    ``login`` is "user:password", which no redirect gets. ``check`` is called many times a second,
    and raises to end the download.
    """
    work = _Download(file, rules, accept)
    deadline = time.monotonic() + rules.seconds_max
    thread = threading.Thread(target=work.run, args=(url, login), name="download", daemon=True)
    thread.start()
    try:
        while thread.is_alive():
            check()
            if time.monotonic() > deadline:
                raise DownloadFailed(f"the download takes more than {rules.seconds_max:g} s")
            thread.join(_CHECK_SECONDS)
    finally:
        work.abort()
    if work.failure:
        raise DownloadFailed(work.failure)
    return work.headers


class _Download:
    """The requests for one file, which another thread can abort."""

    def __init__(self, file: IO[bytes], rules: DownloadRules, accept: str) -> None:
        self._file = file
        self._request_headers = {"User-Agent": "Rayft", "Accept": accept}
        self._rules = rules
        self._socket: socket.socket | None = None
        self._is_aborted = False
        # why it failed; ``run`` empties it after a success
        self.failure = "the download has failed"
        self.headers = Message()

    def abort(self) -> None:
        self._is_aborted = True
        if self._socket is not None:
            with suppress(OSError):
                self._socket.shutdown(socket.SHUT_RDWR)  # wakes the thread that is reading

    def run(self, url: str, login: str) -> None:
        """Fetch ``url`` and follow its redirects. The outcome is left in ``failure``."""
        redirects = 0
        scheme = "http"  # after the first HTTPS address, only HTTPS is allowed
        try:
            while True:
                address = urllib3.util.parse_url(url)
                self._rules.admit(address)
                if address.scheme not in (scheme, "https"):
                    raise DownloadFailed("the host has named an address without encryption")
                if not (location := self._get(address, "" if redirects else login)):
                    break
                scheme = address.scheme or ""
                url = urljoin(url, location)
                redirects += 1
                if redirects > self._rules.redirects_max:
                    raise DownloadFailed(f"there are more than {redirects - 1} redirects")
            self.failure = ""
        except (OSError, ValueError, urllib3.exceptions.HTTPError) as error:
            self.failure = f"{'after a redirect, ' * bool(redirects)}{_reason(error)}"

    def _get(self, address: urllib3.util.Url, login: str) -> str:
        """Write the body to the file and return "", or return a redirect's location."""
        url = address._replace(auth=None, fragment=None).url
        with self._manager(address) as manager, ExitStack() as stack:
            self._make_abortable(manager.connection_from_url(url), stack)
            response = manager.request(
                "GET",
                url,
                headers=self._request_headers | _basic_auth_header("Authorization", login),
                timeout=self._rules.silence_seconds_max,
                retries=False,
                redirect=False,
                preload_content=False,
                decode_content=False,
            )
            stack.enter_context(response)
            if self._rules.redirects_max and (location := response.get_redirect_location()):
                return _address_in_header(location)
            self._save(response)
        return ""

    def _manager(self, address: urllib3.util.Url) -> urllib3.PoolManager:
        """Make the ``urllib3`` manager for one request, with the system's proxy if that applies."""
        proxies = system_proxies.getproxies() if self._rules.uses_proxy else {}
        url = proxies.get(address.scheme or "")
        if not url or _is_exempt(address, proxies.get("no", "")):
            return urllib3.PoolManager(ssl_context=verifying_context())
        proxy = urllib3.util.parse_url(url if "://" in url else f"http://{url}")
        login = _basic_auth_header("Proxy-Authorization", unquote(proxy.auth or ""))
        return urllib3.ProxyManager(proxy.url, proxy_headers=login, ssl_context=verifying_context())

    def _make_abortable(self, pool: Any, stack: ExitStack) -> None:
        """Keep a duplicate of the socket for ``abort``, since ``urllib3`` cannot end a request."""

        class Connection(pool.ConnectionCls):  # type: ignore[misc]
            response_class = _final_response_class()

            def connect(connection) -> None:
                super().connect()
                duplicate = socket.socket(fileno=socket.dup(connection.sock.fileno()))
                self._socket = stack.enter_context(duplicate)
                if self._is_aborted:
                    self.abort()

        pool.ConnectionCls = Connection

    def _save(self, response: urllib3.BaseHTTPResponse) -> None:
        """Write a response's body to the file, unless it is an error, a web page or too large."""
        if response.status != HTTPStatus.OK:
            phrase = _PHRASES.get(response.status, "")
            raise DownloadFailed(f"the host answers {response.status} {phrase}".rstrip())
        for name, value in response.headers.items():
            self.headers[name] = value
        size = 0
        while size + (response.length_remaining or 0) <= self._rules.bytes_max:
            piece = response.read(_PIECE_BYTES)
            if not size and piece.lstrip()[:14].lower().startswith((b"<!doctype html", b"<html")):
                raise DownloadFailed("it is a web page; use the address of the raw file")
            if not piece or self._is_aborted:
                return
            size += self._file.write(piece)
        raise DownloadFailed(self._rules.too_large)


@cache
def _final_response_class() -> type:
    """A response that skips all interim answers (RFC 9110, 15.2). Python's skips only 100."""

    class FinalResponse(http_client.HTTPResponse):
        def begin(self) -> None:
            for _ in range(_INTERIM_ANSWERS_MAX):
                self.headers = None  # type: ignore[assignment]  # as before the first answer
                super().begin()
                if not HTTPStatus.PROCESSING <= self.status < HTTPStatus.OK:
                    return

    return FinalResponse


def _address_in_header(value: str) -> str:
    """Read an address as browsers do: as UTF-8, although Python decodes headers as Latin-1.

    Other bytes are escaped. So is a lone %, for which ``urllib3`` would escape each % once more.
    """
    text = value.encode("latin-1").decode(errors="surrogateescape")
    return re.sub(
        r"[\udc80-\udcff]|%(?![0-9a-fA-F]{2})",
        lambda found: quote(found[0], errors="surrogateescape"),
        text,
    )


def _is_exempt(address: urllib3.util.Url, no_proxy: str) -> bool:
    """Whether a host is reached without the proxy. As for curl, ``no_proxy`` may name networks."""
    for entry in no_proxy.split(","):
        with suppress(ValueError):  # the host or the entry is a name
            host = ipaddress.ip_address((address.host or "").strip("[]"))
            if host in ipaddress.ip_network(entry.strip(), strict=False):
                return True
    return bool(system_proxies.proxy_bypass(address.netloc or ""))


def _basic_auth_header(header: str, login: str) -> dict[str, str]:
    return {header: f"Basic {base64.b64encode(login.encode()).decode()}"} if login else {}


def _reason(error: BaseException) -> str:
    """Describe a failure. Other errors than the system's may quote the URL or the answer."""
    if isinstance(error, ValueError) and not isinstance(error, OSError):
        return "the address is not valid"
    cause: BaseException | None = error
    while cause is not None and not isinstance(cause, OSError):
        cause = cause.__cause__ or cause.__context__
    return str(cause or "the host's answer is damaged, or the connection ended before the file did")
