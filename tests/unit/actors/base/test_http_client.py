"""Proxies, redirects and slow hosts. The host and the proxy are servers on the loopback address."""

import io
import os
import threading
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from rayft.actors.base.http_client import DownloadFailed, DownloadRules, download

OK = b"HTTP/1.1 200 OK\r\n"


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.server.asked.append((self.path, self.headers["Proxy-Authorization"]))
        if self.path == "/trickle":
            self.wfile.write(OK)
            with suppress(OSError):
                while not self.server.hung_up.wait(0.01):
                    self.wfile.write(b"x")
            self.server.hung_up.set()
        elif self.path == "/moved":  # the body never comes
            self.wfile.write(b"HTTP/1.1 302 Found\r\nLocation: /a\r\nContent-Length: 9\r\n\r\n")
            self.rfile.read(1)
        elif self.path.startswith("/to/"):
            location = bytes.fromhex(self.path.removeprefix("/to/"))
            self.wfile.write(b"HTTP/1.1 302 Found\r\nLocation: " + location + b"\r\n\r\n")
        elif self.path.startswith("/hints/"):
            hints = b"HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\n" * int(self.path[7:])
            self.wfile.write(b"HTTP/1.1 102 Processing\r\n\r\n" + hints + OK + b"\r\ndata")
        else:
            self.wfile.write(OK + b"\r\ndata")

    def do_CONNECT(self):
        self.server.asked.append((self.path, self.headers["Proxy-Authorization"]))
        self.wfile.write(b"HTTP/1.1 407 Proxy Authentication Required\r\n\r\n")


@contextmanager
def serving():
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.name = f"127.0.0.1:{server.server_port}"
        server.asked = []
        server.hung_up = threading.Event()
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield server
        server.shutdown()


@pytest.fixture
def host(monkeypatch):
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)
    with serving() as server:
        yield server


def get(url, **rules):
    usual = {"silence_seconds_max": 30, "redirects_max": 1, "uses_proxy": False}
    download(url, file := io.BytesIO(), DownloadRules(**usual | rules))
    return file.getvalue()


def test_a_proxy_is_used_only_where_the_rules_and_the_variables_say_so(host, monkeypatch):
    url = f"http://{host.name}/a"
    with serving() as proxy:
        for name in ("http_proxy", "https_proxy"):
            monkeypatch.setenv(name, f"ada:p%40ss@{proxy.name}")
        assert get(url) == get(url, uses_proxy=True) == b"data"
        with pytest.raises(DownloadFailed, match="407"):
            get(f"https://{host.name}/a", uses_proxy=True)
        monkeypatch.setenv("no_proxy", "127.0.0.1")
        assert get(url, uses_proxy=True) == b"data"
    assert proxy.asked == [(url, "Basic YWRhOnBAc3M="), (host.name, "Basic YWRhOnBAc3M=")]
    assert host.asked == [("/a", None)] * 2


def test_the_body_of_a_redirect_is_not_read(host):
    assert get(f"http://{host.name}/moved") == b"data"
    with pytest.raises(DownloadFailed, match="302 Found"):
        get(f"http://{host.name}/moved", redirects_max=0)


def test_the_deadline_ends_a_connection_whose_headers_never_end(host):
    with pytest.raises(DownloadFailed, match="takes more than 1 s"):
        get(f"http://{host.name}/trickle", seconds_max=1)
    assert host.hung_up.wait(20)


@pytest.mark.parametrize(
    ("location", "path"),
    [
        ("/städte.csv?à".encode(), "/st%C3%A4dte.csv?%C3%A0"),
        ("/städte.csv".encode("latin-1"), "/st%E4dte.csv"),
        (b"/st%C3%A4dte.csv", "/st%C3%A4dte.csv"),
        (b"/100% of st%C3%A4dte", "/100%25%20of%20st%C3%A4dte"),
    ],
)
def test_the_address_of_a_redirect_is_encoded_once(host, location, path):
    assert get(f"http://{host.name}/to/{location.hex()}") == b"data"
    assert host.asked[-1] == (path, None)


@pytest.mark.parametrize(
    ("no_proxy", "is_direct"), [("a.invalid, ::1, 127.0.0.0/8", True), ("127.1.0.0/16", False)]
)
def test_no_proxy_may_name_a_network(host, monkeypatch, no_proxy, is_direct):
    with serving() as proxy:
        monkeypatch.setenv("http_proxy", proxy.name)
        monkeypatch.setenv("no_proxy", no_proxy)
        assert get(f"http://{host.name}/a", uses_proxy=True) == b"data"
    assert (len(host.asked), len(proxy.asked)) == (is_direct, not is_direct)


def test_interim_answers_are_skipped(host):
    assert get(f"http://{host.name}/hints/2") == b"data"
    with pytest.raises(DownloadFailed, match="103 Early Hints"):
        get(f"http://{host.name}/hints/200")
