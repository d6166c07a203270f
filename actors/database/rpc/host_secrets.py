"""The secrets by which hosts know one another: Ray's token, and the certificates for TLS.

Ray takes both from the environment, once. So the ``rayft`` command puts them there
(``use_host_secrets``), and all processes of the host inherit them. A change goes from host to host,
and meanwhile the bridge and the channels must connect unequal hosts. The operator allows that by a
file in the durability directory, which is read for each new connection, or by a variable:

    auth_token.old    RAYFT_OLD_AUTH_TOKEN     this token is accepted, too
    allow_plaintext   RAYFT_ALLOW_PLAINTEXT    a host with TLS also talks to hosts without
"""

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
from rayft.actors.base.config import is_loopback
from rayft.actors.base.errors import RayftError
from rayft.actors.database.rpc.grpc_trial import try_with_grpc
from rayft.actors.database.rpc.ray_registry import ray_token, uses_tls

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
# What the certificate may be for, separated by spaces. The host goes by the first.
_SUBJECTS = "RAYFT_HOST_SUBJECTS"
_RAY_CERTIFICATE = "RAYFT_HOST_RAY_CERTIFICATE"
TOKEN_FILES = "RAYFT_HOST_TOKEN_FILES"  # noqa: S105  # where a start looks for the token, as JSON
_LOCKED_OUT = "which would lock it out"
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
        """Whether the host's present certificate files expire later than what Ray has read."""
        return RayCertificate.of(current).validity.expires > self.validity.expires

    def needs_restart(self, files: CertificateFiles[HostCertificate], now: float) -> bool:
        """Whether this certificate is about to expire, and a restart would load a better one."""
        expires, begins = self.validity
        # Restart when the notice period begins, or earlier if that leaves too little time.
        lead_seconds = max(
            self.validity.notice_seconds, min((expires - begins) / 2, RENEWAL_SECONDS_MIN)
        )
        is_usable = not files.problem and RayCertificate.of(files.newest).validity.expires > now
        return expires - now < lead_seconds and is_usable and self.is_superseded(files.newest)


def use_host_secrets(directory: Path) -> None:
    """Set up the environment from a durability directory. Call this before Ray is imported."""
    os.environ[_DIRECTORY] = str(directory.absolute())
    if is_tls_next():
        os.environ.update(zip(_TLS_FILES, _tls_paths(), strict=True), RAY_USE_TLS="1")


def check_certificate(address: str, name: str = "") -> None:
    """Check and note the certificate with which Ray is about to start at this host's address.

    A certificate that lacks the IP address must have the host's ``name``; see ``goes_by_name``.

    Raises:
        RayftError: TLS is on, and its files cannot be used. Ray would end without a word.
    """
    os.environ[_ADDRESS] = address
    is_named = name not in ("", address) and not is_loopback(name)
    subjects = [address, name] if is_named else [address]
    os.environ[_SUBJECTS] = " ".join(subjects)
    if uses_tls():
        loaded = host_certificate(_tls_paths(), *subjects).loaded
        try_with_grpc(_tls_paths(), loaded.subject)
        os.environ[_SUBJECTS] = " ".join(dict.fromkeys([loaded.subject, *subjects]))
        os.environ[_RAY_CERTIFICATE] = json.dumps(RayCertificate.of(certificate_files().loaded))


def goes_by_name() -> bool:
    """Whether this host's certificate has its name, and not its IP address.

    Ray and the channels check a certificate for whatever they have dialed. So such a host announces
    its name to both, and expects that the other hosts go by theirs.
    """
    return uses_tls() and own_subject() != own_address()


def own_subject() -> str:
    """The address or name for which other hosts check this host's certificate."""
    return os.environ.get(_SUBJECTS, "").partition(" ")[0]


def own_address() -> str:
    """This host's IP address; "" if the ``rayft`` command has not started its Ray."""
    return os.environ.get(_ADDRESS, "")


# --- TLS ------------------------------------------------------------------------------------------


def certificate_files() -> CertificateFiles[HostCertificate]:
    """This host's certificate as it is now. Raises ``RayftError`` if it never was usable."""
    files = _opened(_tls_paths(), *os.environ.get(_SUBJECTS, "").split())
    files.refresh(at_once=True)
    return files


_opened = lru_cache(maxsize=1)(host_certificate)


def tls_folder_files(directory: Path) -> list[Path]:
    """The certificate, the key and the authorities in a durability directory."""
    return [directory / TLS_FOLDER / name for name in _TLS_FILES.values()]


def _tls_paths() -> tuple[str, ...]:
    if is_tls_next():
        return tuple(map(str, tls_folder_files(Path(_path("")))))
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


def is_plaintext_next() -> bool:
    """Whether this host's TLS came from its durability directory, and the folder is gone."""
    folder = _path(TLS_FOLDER)
    is_from_folder = os.path.dirname(os.environ.get("RAY_TLS_SERVER_CERT", "")) == folder
    return uses_tls() and bool(folder) and is_from_folder and not os.path.isdir(folder)


def tls_lockout() -> str:
    """Why the other hosts would refuse this host's TLS after its next start, or ""."""
    if allows_plaintext():
        return ""
    if is_tls_next():
        return f"it requires TLS from its next start on, {_LOCKED_OUT}: create {PLAINTEXT_FILE}"
    if is_plaintext_next():
        return f"it has no TLS from its next start on, {_LOCKED_OUT}: restore {_path(TLS_FOLDER)}"
    return ""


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
    """The former token that the operator still has accepted during a change, or ""."""
    return os.environ.get("RAYFT_OLD_AUTH_TOKEN", "").strip() or _read(_path(OLD_TOKEN_FILE))


def next_token() -> str:
    """The token of this host's next start, if its file has been replaced since the last one."""
    running = _running_token()
    token_in_file = next(filter(None, map(_read, _token_files())), "")
    return token_in_file if running and token_in_file != running else ""


def token_lockout() -> str:
    """Why the other hosts would refuse this host's token after its next start, or ""."""
    running = _running_token()
    files = _token_files()
    if running and files and TOKEN_FILES in os.environ and not any(map(_read, files)):
        return f"it has no token for its next start, {_LOCKED_OUT}: restore {files[0]}"
    if not next_token() or old_token() == running:
        return ""
    has_copy = _read(_path("auth_token")) == running
    remedy = f"copy {_path('auth_token')} to" if has_copy else "put the present token into"
    return f"it takes another token at its next start, {_LOCKED_OUT}: {remedy} {OLD_TOKEN_FILE}"


def _running_token() -> str:
    return ray_token() and os.environ.get("RAY_AUTH_TOKEN", "").strip()


def _token_files() -> list[str]:
    listed = os.environ.get(TOKEN_FILES)
    return list(json.loads(listed)) if listed else [_path("auth_token")]


def _path(name: str) -> str:
    """The path of a file in the durability directory; "" if this process knows none."""
    directory = os.environ.get(_DIRECTORY)
    return os.path.join(directory, name) if directory else ""


def _read(path: str) -> str:
    try:
        return Path(path).read_text("utf-8").strip()
    except OSError, ValueError:
        return ""
