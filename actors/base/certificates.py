"""Loads a TLS certificate, reloads it when its files change, and says when it expires.

After a reload, open connections keep their old context. If the new files are unusable (partly
written, expired, or with a mismatched key), the old certificate stays in use.

``bolt_certificate`` loads the certificate that a gateway shows its clients, and
``host_certificate`` the one for connections between hosts. Both return a ``CertificateFiles``,
whose owner calls ``refresh`` now and then, and takes ``loaded`` for each new connection.
"""

import hashlib
import os
import ssl
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from functools import partial
from typing import Any, NamedTuple, NoReturn

from rayft.actors.base.config import COMMAND_LINE, ConfigurationError
from rayft.actors.base.logs import log

# The operator is warned during this last part of a certificate's life. Tools renew one when
# between a half and a sixth is left, so a certificate that is being renewed never warns.
NOTICE_FRACTION = 1 / 8
NOTICE_SECONDS_MAX = 30 * 86_400
# The size limit for certificate and key files.
FILE_BYTES_MAX = 1 * 2**20
# Unusable files are tried again at this interval, because they may only be dated ahead.
RETRY_SECONDS = 5.0
# The round trips that a TLS handshake takes at most.
_HANDSHAKE_ROUNDS = 4


class Validity(NamedTuple):
    """The period in which a certificate is valid, in seconds since 1970."""

    expires: float
    begins: float

    @property
    def notice_seconds(self) -> float:
        """How long before the expiry the operator is warned."""
        return min((self.expires - self.begins) * NOTICE_FRACTION, NOTICE_SECONDS_MAX)

    def is_ending(self, now: float) -> bool:
        return self.expires - now < self.notice_seconds

    def expiry_text(self, now: float) -> str:
        return f"{'expired' if self.expires < now else 'expires'} on {_utc_text(self.expires)}"


class BoltCertificate(NamedTuple):
    """A gateway's certificate for its clients."""

    context: ssl.SSLContext
    validity: Validity
    leaf: bytes  # the gateway's own certificate in DER, without its issuers


class HostCertificate(NamedTuple):
    """A host's certificate for both ends of connections, with the authorities that it trusts."""

    listening: ssl.SSLContext  # for accepted connections
    dialing: ssl.SSLContext  # for the connections that this host opens
    validity: Validity
    authority: Validity  # of the issuer that expires first
    trusted: str  # a digest of the trusted certificates
    root_count: int  # the self-signed ones among them
    subject: str = ""  # the first of the host's address and name for which it is valid


class _File(NamedTuple):
    """A PEM file, and the setting that names it."""

    source: str
    setting: str
    path: str

    def refuse(self, message: str, remedy: str) -> NoReturn:
        raise ConfigurationError(self.source, self.setting, message, remedy)


class CertificateFiles[Loaded]:
    """The last usable contents of a certificate's files. Any thread may use it.

    The constructor raises ``ConfigurationError`` if the files cannot be used. ``needs_restart``
    tells whether sound new contents must wait for the next start.
    """

    def __init__(
        self,
        paths: Sequence[str],
        load: Callable[[], Loaded],
        needs_restart: Callable[[Loaded], bool] = lambda _: False,
    ) -> None:
        self._paths = paths
        self._load = load
        self._needs_restart = needs_restart
        self._lock = threading.Lock()
        self._current_signature = self._signature()
        self._tried_signature = self._current_signature
        self._retry_at = 0.0
        self.loaded = load()  # for new connections
        self.newest = self.loaded  # for the next start
        self.problem = ""  # why the files cannot be used as they are now

    def refresh(self, *, at_once: bool = False) -> None:
        """Reload changed files, either ``at_once`` or if they were stable since the last call."""
        with self._lock:
            before = self._current_signature
            self._current_signature = self._signature()
            if self._current_signature != before and not at_once:
                return
            if self._current_signature != self._tried_signature or (
                self.problem and time.monotonic() > self._retry_at
            ):
                self._reload()

    def _reload(self) -> None:
        self._tried_signature = self._current_signature
        self._retry_at = time.monotonic() + RETRY_SECONDS
        try:
            self.newest = self._load()
        except ConfigurationError as error:
            problem = f"{error.message}: {error.remedy}"
            if problem != self.problem:
                log.error("a new certificate cannot be used; the old one stays", reason=problem)
            self.problem = problem
        else:
            self.problem = ""
            if self._needs_restart(self.newest):
                log.info("a new certificate waits for the next start", file=self._paths[0])
            else:
                self.loaded = self.newest
                log.info("a new certificate is in use", file=self._paths[0])

    def _signature(self) -> tuple[tuple[int, ...], ...]:
        """A fingerprint of the files' status, which changes whenever they do. It follows links."""
        statuses: list[tuple[int, ...]] = []
        for path in self._paths:
            try:
                status = os.stat(path)
            except OSError:
                statuses.append((0,))
            else:
                statuses.append((status.st_ino, status.st_size, status.st_ctime_ns))
        return tuple(statuses)


def bolt_certificate(certificate: str, key: str) -> CertificateFiles[BoltCertificate]:
    """Load a gateway's certificate. Raises ``ConfigurationError``."""
    certificate_file = _File(COMMAND_LINE, "--bolt_cert_file", certificate)
    key_file = _File(COMMAND_LINE, "--bolt_key_file", key)
    return CertificateFiles((certificate, key), partial(_load_for_bolt, certificate_file, key_file))


def host_certificate(paths: Sequence[str], *subjects: str) -> CertificateFiles[HostCertificate]:
    """Load a host's certificate, key and authorities. Raises ``ConfigurationError``.

    The certificate must be valid for one of ``subjects``, which are addresses or names. Other hosts
    expect the first, so a renewal that lacks it does not replace the loaded certificate.
    """
    certificate, key, authority = (_File("TLS between hosts", "", path) for path in paths)
    load = partial(_load_for_host, certificate, key, authority, subjects)
    return CertificateFiles(paths, load, lambda renewed: renewed.subject in subjects[1:])


def _load_for_bolt(certificate: _File, key: _File) -> BoltCertificate:
    from cryptography.hazmat.primitives.serialization import Encoding

    chain = _current_chain(certificate)
    # ``Validity`` sorts by expiry, so this is the certificate of the chain that expires first.
    validity = min([_validity(chain[0]), *_issuers(chain[0], chain)])
    context = _tls_context(ssl.PROTOCOL_TLS_SERVER, certificate, key)
    return BoltCertificate(context, validity, chain[0].public_bytes(Encoding.DER))


def _load_for_host(
    certificate: _File, key: _File, authority: _File, subjects: Sequence[str]
) -> HostCertificate:
    chain = _current_chain(certificate)
    trusted = _certificates(authority)
    listening = _tls_context(ssl.PROTOCOL_TLS_SERVER, certificate, key)
    dialing = _tls_context(ssl.PROTOCOL_TLS_CLIENT, certificate, key)
    try:
        for context in (listening, dialing):
            context.verify_mode = ssl.CERT_REQUIRED
            context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
            context.load_verify_locations(authority.path)
        subject = _valid_subject(listening, dialing, subjects)
    except OSError as error:
        reason = getattr(error, "verify_message", error)
        certificate.refuse(
            f"other hosts would refuse the certificate in {certificate.path} ({reason})",
            f"issue one for {' or '.join(subjects) or 'this host'}, by a valid authority in "
            f"{authority.path}",
        )
    validity = _validity(chain[0])
    issuer = min(_issuers(chain[0], [*chain, *trusted]), default=validity)
    digest = hashlib.sha256(b"".join(sorted({one.signature for one in trusted}))).hexdigest()
    root_count = len({one for one in trusted if one.issuer == one.subject})
    return HostCertificate(listening, dialing, validity, issuer, digest, root_count, subject)


def _valid_subject(
    listening: ssl.SSLContext, dialing: ssl.SSLContext, subjects: Sequence[str]
) -> str:
    """The first subject with which a handshake succeeds. Raises the last one's ``OSError``."""
    *others, last = subjects or [""]
    for subject in others:
        with suppress(ssl.SSLCertVerificationError):
            _connect_to_itself(listening, dialing, subject)
            return subject
    _connect_to_itself(listening, dialing, last)
    return last


def _connect_to_itself(listening: ssl.SSLContext, dialing: ssl.SSLContext, address: str) -> None:
    """Perform a handshake in memory, which checks the files as another host would."""
    to_server = ssl.MemoryBIO()
    to_client = ssl.MemoryBIO()
    dialing.check_hostname = bool(address)
    client = dialing.wrap_bio(to_client, to_server, server_hostname=address or None)
    dialing.check_hostname = True
    server = listening.wrap_bio(to_server, to_client, server_side=True)
    for end in (client, server) * _HANDSHAKE_ROUNDS:
        with suppress(ssl.SSLWantReadError):
            end.do_handshake()


def _tls_context(protocol: ssl._SSLMethod, certificate: _File, key: _File) -> ssl.SSLContext:
    # Called only for its checks, whose messages are clearer than those of OpenSSL.
    _read(key)
    context = ssl.SSLContext(protocol)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.options |= ssl.OP_NO_RENEGOTIATION

    def password() -> NoReturn:  # else OpenSSL asks for it on the terminal
        remedy = "name a key without a password, in a file that only the database's user can read"
        key.refuse(f"{key.path} is encrypted", remedy)

    try:
        context.load_cert_chain(certificate.path, key.path, password)
    except OSError as error:
        reason = getattr(error, "reason", "") or error
        if reason == "KEY_VALUES_MISMATCH":
            message = f"{key.path} is not the key of the certificate in {certificate.path}"
            key.refuse(message, "name the key that this certificate was made for")
        message = f"{certificate.path} and {key.path} cannot be used ({reason})"
        remedy = "name a certificate, followed by those of its issuers, and its key, both in PEM"
        certificate.refuse(message, remedy)
    return context


def _read(file: _File) -> bytes:
    try:
        with open(file.path, "rb") as opened:
            data = opened.read(FILE_BYTES_MAX + 1)
    except OSError as error:
        message = f"{file.path} cannot be read: {error.strerror}"
        file.refuse(message, "name a file that the user who starts the database can read")
    if len(data) > FILE_BYTES_MAX or b"-----BEGIN" not in data:
        file.refuse(f"{file.path} is not a PEM file", "name one that begins with -----BEGIN")
    return data


def _certificates(file: _File) -> list[Any]:
    from cryptography import x509  # needed only where there is a certificate

    try:
        return list(x509.load_pem_x509_certificates(_read(file)))
    except (ValueError, x509.InvalidVersion) as error:
        message = f"{file.path} holds no certificate ({error})"
        file.refuse(message, "name a file with a certificate in PEM")


def _current_chain(file: _File) -> list[Any]:
    """The certificates of a file, whose first one must be valid now."""
    chain = _certificates(file)
    validity = _validity(chain[0])
    now = time.time()
    if validity.expires < now:
        file.refuse(f"the certificate in {file.path} {validity.expiry_text(now)}", "renew it")
    if validity.begins > now:
        message = f"the certificate in {file.path} is not valid before {_utc_text(validity.begins)}"
        file.refuse(message, "wait, or correct this machine's clock")
    return chain


def _issuers(certificate: Any, candidates: Sequence[Any]) -> list[Validity]:
    """The validity of each issuer above a certificate. Of a renewed issuer, the newest counts."""
    path = [certificate]
    while issuers := [one for one in candidates if _has_issued(one, path[-1])]:
        newest = max(issuers, key=_validity)
        if newest in path:
            break
        path.append(newest)
    return [_validity(one) for one in path[1:]]


def _has_issued(issuer: Any, certificate: Any) -> bool:
    from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm

    try:
        certificate.verify_directly_issued_by(issuer)
    except ValueError, TypeError, InvalidSignature, UnsupportedAlgorithm:
        return False
    return True


def _validity(certificate: Any) -> Validity:
    expires = certificate.not_valid_after_utc.timestamp()
    return Validity(expires, certificate.not_valid_before_utc.timestamp())


def _utc_text(seconds: float) -> str:
    return f"{datetime.fromtimestamp(seconds, UTC):%Y-%m-%d %H:%M} UTC"
