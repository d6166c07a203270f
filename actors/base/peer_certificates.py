"""How a client decides whether to trust the certificate of a server.

A client that knows a host name verifies the certificate by its authorities (``verifying_context``).

A handle that logs in with a gateway's secret needs neither a name nor an authority. It was given
that gateway's own certificate together with the secret, and accepts exactly that one. After a
renewal, the gateway vouches for its new certificate by an HMAC under the secret
(``certificate_proof``), which the handle checks before it sends the secret. A relay in between
gains nothing from the proof, because it lacks the key of the certificate that the proof names.
"""

import hmac
import ssl
import time
from functools import lru_cache

# The field of HELLO that asks for the proof, and the field of the answer that holds it.
PROOF_FIELD = "rayft_certificate_proof"


def verifying_context(authority_file: str | None = None) -> ssl.SSLContext:
    """A client's context that verifies by the system's authorities, or by those in a file.

    From 3.13 on, Python's default also demands extensions that ``openssl req`` and MySQL leave out.
    Neo4j's driver does not, and an upgrade of Python must not lock a client out.
    """
    context = ssl.create_default_context(cafile=authority_file)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context


def is_pinned(presented: bytes, pem: str) -> bool:
    """Whether a certificate in DER is the one that its gateway published, and has not expired."""
    return ssl.DER_cert_to_PEM_cert(presented) == pem and time.time() <= _expiry(presented)


def certificate_proof(secret: str, certificate: bytes) -> bytes:
    """The proof that the owner of a secret serves a certificate, which is given in DER."""
    return hmac.digest(secret.encode(), PROOF_FIELD.encode() + certificate, "sha256")


@lru_cache(maxsize=16)
def _expiry(certificate: bytes) -> float:
    from cryptography import x509  # needed only where there is a certificate

    return x509.load_der_x509_certificate(certificate).not_valid_after_utc.timestamp()
