"""Serves the static files of the web page, from ``rayft/page/``.

A Content-Security-Policy lets the page load only these files and connect only to this server, and
forbids inline scripts. Browsers ask each time whether a file has changed, because old modules would
not fit those of a newer version.
"""

from collections.abc import Iterator
from functools import cache
from importlib import resources
from importlib.resources.abc import Traversable

from rayft.actors.base.stray_files import is_stray

_PREFIX = "/browser/"
_TYPES = {
    "html": "text/html",
    "css": "text/css",
    "js": "text/javascript",
    "svg": "image/svg+xml",
}
_POLICY = "; ".join(
    (
        "default-src 'none'",
        "script-src 'self'",
        "style-src 'self'",
        "img-src 'self'",
        "connect-src 'self'",
        "base-uri 'none'",
        "form-action 'none'",
        "frame-ancestors 'none'",
    )
)


def web_file(path: str, accept: str) -> tuple[str, dict[str, str]] | None:
    """The text and headers of the web page's file at ``path``; None if there is none.

    ``accept`` is the request's Accept header, which distinguishes browsers from other programs.
    """
    if path in ("/", _PREFIX, _PREFIX[:-1]):
        name = "index.html" if "text/html" in accept or path != "/" else ""
    else:
        name = path.removeprefix(_PREFIX) if path.startswith(_PREFIX) else ""
    text = page_files().get(name)
    if text is None:
        return None
    return text, {
        "Content-Type": f"{_TYPES[name.rpartition('.')[2]]}; charset=utf-8",
        "Content-Security-Policy": _POLICY,
        "X-Content-Type-Options": "nosniff",
        "Referrer-Policy": "no-referrer",
        "Cache-Control": "no-cache",
        "Vary": "Accept",
    }


@cache
def page_files() -> dict[str, str]:
    """Load all files of the web page, keyed by relative path. They are few and small."""
    return dict(_files_below(resources.files("rayft") / "page", ""))


def _files_below(folder: Traversable, prefix: str) -> Iterator[tuple[str, str]]:
    for entry in folder.iterdir():
        if is_stray(entry.name):
            continue
        if entry.is_dir():
            yield from _files_below(entry, f"{prefix}{entry.name}/")
        elif entry.name.rpartition(".")[2] in _TYPES:
            yield prefix + entry.name, entry.read_text("utf-8")
