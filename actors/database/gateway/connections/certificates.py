"""Loads a gateway's TLS certificate, and reloads it when its files change.

``CertificateFiles`` builds a TLS context from a certificate and its key. After a reload, open
connections keep their old context. If the new files are unusable (partly written, expired, or with
a mismatched key), the old certificate stays in use, and an error is logged.
"""

from __future__ import annotations

import os
import ssl
from datetime import UTC, datetime, timedelta
from typing import NoReturn

from rayft.actors.base.config import ConfigurationError, refuse_flag
from rayft.actors.base.logs import log
from rayft.actors.database.gateway.bolt_settings import CERT_FLAG, KEY_FLAG

__all__ = ["CertificateFiles"]


# The operator is warned this long before a certificate expires.
EXPIRY_NOTICE = timedelta(days=14)
# The size limit for certificate and key files.
FILE_BYTES_MAX = 1 * 2**20


class CertificateFiles:
    """The TLS context of a certificate and its key, which is reloaded when the files change.

    The constructor raises ``ConfigurationError`` if the files cannot be used.
    """

    def __init__(self, certificate: str, key: str) -> None:
        self._certificate = certificate
        self._key = key
        self._seen = self._signature()
        self._loaded = self._seen
        self.context, self.expires = _load(certificate, key)

    @property
    def warning(self) -> str:
        """A warning if the certificate expires soon; otherwise empty."""
        if self.expires - datetime.now(UTC) > EXPIRY_NOTICE:
            return ""
        return f"the certificate in {self._certificate} expires on {_shown(self.expires)}"

    def refresh(self) -> None:
        """Reload the certificate if its files have changed, and were stable since the last call."""
        before, self._seen = self._seen, self._signature()
        if self._seen != before or self._seen == self._loaded:
            return
        self._loaded = self._seen
        try:
            self.context, self.expires = _load(self._certificate, self._key)
        except ConfigurationError as error:
            log.error("a new certificate cannot be used; the old one stays", reason=str(error))
        else:
            log.info("a new certificate is in use", expires=self.expires.isoformat())

    def _signature(self) -> tuple[tuple[int, ...], ...]:
        """A fingerprint of the files' status, which changes whenever they do. It follows links."""
        found: list[tuple[int, ...]] = []
        for path in (self._certificate, self._key):
            try:
                status = os.stat(path)
            except OSError:
                found.append((0,))
            else:
                found.append((status.st_ino, status.st_size, status.st_mtime_ns))
        return tuple(found)


def _load(certificate: str, key: str) -> tuple[ssl.SSLContext, datetime]:
    """Load a certificate and key, and return a server's TLS context and the time of expiry."""
    expires = _check_dates(certificate, _read(CERT_FLAG, certificate))
    _read(KEY_FLAG, key)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.options |= ssl.OP_NO_RENEGOTIATION

    def password() -> NoReturn:  # else OpenSSL asks for it on the terminal
        remedy = "name a key without a password, in a file that only the database's user can read"
        refuse_flag(KEY_FLAG, f"{key} is encrypted", remedy)

    try:
        context.load_cert_chain(certificate, key, password)
    except ssl.SSLError as error:
        if error.reason == "KEY_VALUES_MISMATCH":
            message = f"{key} is not the key of the certificate in {certificate}"
            refuse_flag(KEY_FLAG, message, "name the key that this certificate was made for")
        message = f"{certificate} and {key} cannot be used ({error.reason or error})"
        remedy = "name a certificate, followed by those of its issuers, and its key, both in PEM"
        refuse_flag(CERT_FLAG, message, remedy)
    return context, expires


def _read(flag: str, path: str) -> bytes:
    try:
        with open(path, "rb") as file:
            data = file.read(FILE_BYTES_MAX + 1)
    except OSError as error:
        message = f"{path} cannot be read: {error.strerror}"
        refuse_flag(flag, message, "name a file that the user who starts the database can read")
    if len(data) > FILE_BYTES_MAX or b"-----BEGIN" not in data:
        refuse_flag(flag, f"{path} is not a PEM file", "name one that begins with -----BEGIN")
    return data


def _check_dates(path: str, pem: bytes) -> datetime:
    """Check that a file's first certificate is valid now, and return when it expires."""
    from cryptography import x509  # needed only where there is a certificate

    try:
        certificate = x509.load_pem_x509_certificate(pem)
    except ValueError as error:
        message = f"{path} holds no certificate ({error})"
        refuse_flag(CERT_FLAG, message, "name a file with a certificate in PEM")
    now = datetime.now(UTC)
    begins: datetime = certificate.not_valid_before_utc
    expires: datetime = certificate.not_valid_after_utc
    if expires < now:
        message = f"the certificate in {path} expired on {_shown(expires)}"
        refuse_flag(CERT_FLAG, message, "renew it")
    if begins > now:
        message = f"the certificate in {path} is not valid before {_shown(begins)}"
        refuse_flag(CERT_FLAG, message, "wait, or correct this machine's clock")
    return expires


def _shown(time: datetime) -> str:
    return f"{time:%Y-%m-%d %H:%M} UTC"
