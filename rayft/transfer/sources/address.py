"""Parses source URLs, such as ``postgresql://ada@host/shop``, and hides their secrets.

``str(address)`` has no secret, and is the only form that messages, mapping files and the records
of an import may contain. Errors of libraries pass through ``reading``, which removes secrets.

``is_address`` tells a URL from a local path, and ``SourceAddress.parse`` splits it into its parts.
"""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from importlib import import_module
from types import ModuleType
from typing import Final
from urllib.parse import quote, unquote

from rayft.transfer.entities import FileProblem

PASSWORD_VARIABLE: Final = "RAYFT_SOURCE_PASSWORD"  # noqa: S105
CONNECT_TIMEOUT_SECONDS: Final = 20

_DATABASES: Final = ("postgresql", "mysql")
_SCHEMES: Final = (*_DATABASES, "s3", "https", "http", "iceberg")
_ALIASES: Final = {"postgres": "postgresql", "mariadb": "mysql", "s3a": "s3"}
# Also accepts JDBC's ``jdbc:mysql://`` and SQLAlchemy's ``mysql+pymysql://``.
_SCHEME: Final = re.compile(r"(?:jdbc:)?([a-z][a-z\d]*)(?:\+\w+)?://", re.IGNORECASE)
_HOST: Final = r"(?:\[[^\]@]*\]|[^\[:@/?#,]*)(?::\d+)?"
_HOSTS: Final = rf"(?P<host>{_HOST}(?:,{_HOST})*)"
# These patterns match what follows ``://`` for a database, for HTTP, and for S3 or Iceberg.
# Passwords may contain unescaped @, / and ?. So the login ends at the first @ that is followed by a
# valid host and path.
_DATABASE_URL: Final = re.compile(
    rf"(?:(?P<login>.*?)@)??{_HOSTS}(?P<path>/[^?@]*)?(?:\?(?P<query>[\w-]+=.*|))?", re.DOTALL
)
_WEB_URL: Final = re.compile(
    rf"(?:(?P<login>.*?)@)??{_HOSTS}(?P<path>/[^?#]*)?(?:\?(?P<query>[^#]*))?(?:#.*)?", re.DOTALL
)
_STORE_URL: Final = re.compile(r"(?P<host>[\w.-]+)(?P<path>/.*)?", re.DOTALL)
_SECRET_NAME: Final = re.compile(r"passw|pwd|secret|token|scram", re.IGNORECASE)
_PASSWORD_SETTING: Final = re.compile(r"(?:password|pwd) *=", re.IGNORECASE)
_HIDDEN: Final = "***"


@dataclass(frozen=True, slots=True)
class SourceLogin:
    """The login for SQL databases whose address has none."""

    user: str = ""
    password: str = field(default="", repr=False)


@dataclass(frozen=True, slots=True)
class SourceAddress:
    """A parsed address. ``path`` and ``query`` are percent-encoded as the user wrote them."""

    scheme: str
    host: str  # host[:port], or the name of an S3 bucket or Iceberg catalog
    path: str
    query: str = field(default="", repr=False)
    user: str = field(default="", repr=False)  # kept out of repr: for HTTP, it may be a token
    password: str = field(default="", repr=False)

    @classmethod
    def parse(cls, text: str) -> SourceAddress:
        """Parse a URL. Raises ``FileProblem``, whose message omits the possibly secret text."""
        start = _SCHEME.match(text)
        assert start is not None, "callers ask is_address first"
        scheme = _ALIASES.get(start[1].lower(), start[1].lower())
        if scheme not in _SCHEMES:
            known = ", ".join(f"{one}://" for one in _SCHEMES)
            raise FileProblem(f"tables cannot be read from {scheme}://, only from {known}")
        form = (
            _DATABASE_URL if scheme in _DATABASES else _WEB_URL if "http" in scheme else _STORE_URL
        )
        if (found := form.fullmatch(text, start.end())) is None:
            rest = "NAME/PATH, without a login" if form is _STORE_URL else "USER@HOST:PORT/NAME"
            raise FileProblem(f"the address is not valid. Its form is {scheme}://{rest}")
        parts = found.groupdict("")
        user, _, password = map(unquote, parts.get("login", "").partition(":"))
        address = cls(scheme, parts["host"], parts["path"], parts.get("query", ""), user, password)
        # As in ``/shop&password=x``, a misplaced password would be printed as a part of the path.
        if address.is_database and has_password(unquote(str(address))):
            raise FileProblem(
                "the address is not valid. Put ? before its first parameter, and & before the next"
            )
        # This text is an earlier ``str(address)``, which a mapping file has saved.
        if _HIDDEN in (address.user, address.query):
            raise FileProblem(
                f"a mapping does not save the login or query of {address}, which may be secret. "
                "Pass the whole address together with the mapping"
            )
        return address

    @property
    def is_database(self) -> bool:
        return self.scheme in _DATABASES

    @property
    def has_files(self) -> bool:
        """Whether the address names a file or folder, as opposed to a database or catalog."""
        return self.scheme in ("s3", "https", "http")

    @property
    def parameters(self) -> dict[str, str]:
        pairs = (pair.partition("=") for pair in self.query.split("&") if pair)
        return {unquote(name): unquote(value) for name, _, value in pairs}

    def with_login(self, login: SourceLogin) -> SourceAddress:
        """Return a copy of this address, with a missing user or password from ``login``."""
        user = self.user or self.parameters.get("user") or login.user
        password = self.password or self.parameters.get("password") or login.password
        return replace(self, user=user, password=password)

    def __str__(self) -> str:
        """The URL without secrets. On the web, the user and the query may be tokens, too."""
        user = _HIDDEN if self.user or self.password else ""
        query = _HIDDEN if self.query else ""
        if self.is_database:
            pairs = [(n, v) for n, v in self.parameters.items() if v and not _SECRET_NAME.search(n)]
            user = quote(self.user, safe="")
            query = "&".join(f"{n}={quote(v)}" for n, v in pairs)
        return f"{self.scheme}://{user and user + '@'}{self.host}{self.path}{query and '?' + query}"

    def without_secrets(self, text: str) -> str:
        """Replace this address's secrets in a message, plain or percent-encoded, by ``***``."""
        secrets = [value for name, value in self.parameters.items() if _SECRET_NAME.search(name)]
        secrets += [self.password] if self.is_database else [self.password, self.user, self.query]
        for secret in sorted(filter(None, secrets), key=len, reverse=True):
            text = text.replace(secret, _HIDDEN).replace(quote(secret, safe=""), _HIDDEN)
        return text


def is_address(text: object) -> bool:
    """Whether an argument is an address, and not the name of a local file."""
    return isinstance(text, str) and _SCHEME.match(text) is not None


def has_password(text: str) -> bool:
    """Whether a text sets a password, as the connection strings of libpq and ODBC do."""
    return _PASSWORD_SETTING.search(text) is not None


def library(module: str, purpose: str, packages: str) -> ModuleType:
    """Import an optional module. Raises ``FileProblem`` with the command that installs it."""
    try:
        return import_module(module)
    except ImportError as error:
        raise FileProblem(
            f"{purpose} needs an optional package ({error}). Install it: pip install {packages}"
        ) from None


@contextmanager
def reading(what: str, address: SourceAddress | None = None) -> Iterator[None]:
    """Turn any failure of a source's library into a ``FileProblem`` without secrets."""
    try:
        yield
    except FileProblem, MemoryError:
        raise
    except Exception as error:  # the libraries share no base class
        reason = str(error) or type(error).__name__
        reason = " ".join((address.without_secrets(reason) if address else reason).split())
        reason = reason.partition(" Query was:")[0].rstrip(".")
        if "No space left" in reason:
            reason += ". The variable TMPDIR names the directory for the temporary copy"
        elif address and address.is_database and not address.password and "password" in reason:
            reason += f". Set the variable {PASSWORD_VARIABLE}"
        raise FileProblem(f"{what} cannot be read: {reason}. Nothing was written") from None
