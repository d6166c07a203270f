"""The secrets by which hosts know one another: Ray's token, and the certificates for TLS.

Ray takes both from the environment, once. So the ``rayft`` command puts them there
(``use_host_secrets``), and all processes of the host inherit them. A change goes from host to host,
and meanwhile the bridge and the channels must connect unequal hosts. The operator allows that by a
file in the durability directory, which is read for each new connection, or by a variable:

    auth_token.old    RAYFT_OLD_AUTH_TOKEN     this token is accepted, too
    allow_plaintext   RAYFT_ALLOW_PLAINTEXT    a host with TLS also talks to hosts without
"""

from __future__ import annotations

import json
import os
from functools import lru_cache
from pathlib import Path
from typing import NamedTuple

from rayft.actors.base.certificates import (
    CertificateFiles,
    HostCertificate,
    Validity,
    host_certificate,
)
from rayft.actors.base.errors import RayftError
from rayft.actors.database.rpc.ray_registry import ray_token, uses_tls

__all__ = [
    "OLD_TOKEN_FILE",
    "PLAINTEXT_FILE",
    "RayCertificate",
    "accepted_tokens",
    "allows_plaintext",
    "certificate_files",
    "check_certificate",
    "is_tls_next",
    "next_token",
    "old_token",
    "ray_certificate",
    "use_host_secrets",
]

OLD_TOKEN_FILE = "auth_token.old"  # noqa: S105  # a file's name
PLAINTEXT_FILE = "allow_plaintext"
TLS_FOLDER = "host_tls"
_TLS_FILES = {
    "RAY_TLS_SERVER_CERT": "host.crt",
    "RAY_TLS_SERVER_KEY": "host.key",
    "RAY_TLS_CA_CERT": "ca.crt",
}
# The variables by which the command tells its processes what it has found.
_DIRECTORY = "RAYFT_HOST_DIRECTORY"
_ADDRESS = "RAYFT_HOST_ADDRESS"
_RAY_CERTIFICATE = "RAYFT_HOST_RAY_CERTIFICATE"
# The time that the hosts get for restarting in turn, if a certificate's life allows it.
RENEWAL_SECONDS_MIN = 600.0


class RayCertificate(NamedTuple):
    """What Ray read from the TLS files when this host started. It never reads them again."""

    validity: Validity
    trusted: str

    @staticmethod
    def of(certificate: HostCertificate) -> RayCertificate:
        return RayCertificate(min(certificate.validity, certificate.authority), certificate.trusted)

    def is_superseded(self, current: HostCertificate) -> bool:
        return RayCertificate.of(current).validity.expires > self.validity.expires

    def needs_restart(self, files: CertificateFiles[HostCertificate], now: float) -> bool:
        """Whether this certificate is about to expire, and a restart would load a better one."""
        expires, begins = self.validity
        ahead = max(self.validity.notice_seconds, min((expires - begins) / 2, RENEWAL_SECONDS_MIN))
        is_usable = not files.problem and RayCertificate.of(files.loaded).validity.expires > now
        return expires - now < ahead and is_usable and self.is_superseded(files.loaded)


def use_host_secrets(directory: Path) -> None:
    """Set up the environment from a durability directory. Call this before Ray is imported."""
    os.environ[_DIRECTORY] = str(directory.absolute())
    if is_tls_next():
        os.environ.update(zip(_TLS_FILES, _tls_paths(), strict=True), RAY_USE_TLS="1")


def check_certificate(address: str) -> None:
    """Check and note the certificate with which Ray is about to start at this host's address.

    Raises:
        RayftError: TLS is on, and its files cannot be used. Ray would end without a word.
    """
    os.environ[_ADDRESS] = address
    if uses_tls():
        os.environ[_RAY_CERTIFICATE] = json.dumps(RayCertificate.of(certificate_files().loaded))


# --- TLS ------------------------------------------------------------------------------------------


def certificate_files() -> CertificateFiles[HostCertificate]:
    """This host's certificate as it is now. Raises ``RayftError`` if it never was usable."""
    files = _opened(_tls_paths(), os.environ.get(_ADDRESS, ""))
    files.refresh(at_once=True)
    return files


_opened = lru_cache(maxsize=1)(host_certificate)


def _tls_paths() -> tuple[str, ...]:
    if is_tls_next():
        return tuple(_path(f"{TLS_FOLDER}/{name}") for name in _TLS_FILES.values())
    for name in _TLS_FILES:
        if not os.environ.get(name):
            raise RayftError(
                f"RAY_USE_TLS is set, and {name} does not name a file. SECURITY.md says how to set "
                "up TLS."
            )
    return tuple(os.path.expanduser(os.environ[name]) for name in _TLS_FILES)


def ray_certificate() -> RayCertificate | None:
    """None without TLS, or if the ``rayft`` command has not started this host's Ray."""
    if not (uses_tls() and os.environ.get(_RAY_CERTIFICATE)):
        return None
    validity, trusted = json.loads(os.environ[_RAY_CERTIFICATE])
    return RayCertificate(Validity(*validity), trusted)


def is_tls_next() -> bool:
    """Whether this host has no TLS yet, and its next start will switch TLS on."""
    return not os.environ.get("RAY_USE_TLS") and os.path.isdir(_path(TLS_FOLDER))


def allows_plaintext() -> bool:
    is_set = os.environ.get("RAYFT_ALLOW_PLAINTEXT", "").lower() in ("1", "true")
    return is_set or os.path.exists(_path(PLAINTEXT_FILE))


# --- Tokens ---------------------------------------------------------------------------------------


def accepted_tokens() -> list[str]:
    """The tokens that the bridge accepts, beginning with the one that this host's Ray has."""
    if not (old := old_token()):
        return [ray_token()]
    return list(dict.fromkeys([ray_token(), next_token() or old, old]))


def old_token() -> str:
    return os.environ.get("RAYFT_OLD_AUTH_TOKEN", "").strip() or _read(OLD_TOKEN_FILE)


def next_token() -> str:
    """The token in the durability directory, if it has been replaced since this host started."""
    running = os.environ.get("RAY_AUTH_TOKEN", "").strip()
    kept = _read("auth_token")
    return kept if running and ray_token() and kept != running else ""


def _path(name: str) -> str:
    """The path of a file in the durability directory; "" if this process knows none."""
    directory = os.environ.get(_DIRECTORY)
    return os.path.join(directory, name) if directory else ""


def _read(name: str) -> str:
    try:
        with open(_path(name), encoding="utf-8") as file:
            return file.read().strip()
    except (OSError, ValueError):
        return ""
