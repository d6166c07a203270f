"""Host certificates with any kind of key, which trustme does not make."""

import ipaddress
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed448, ed25519, rsa

_KEYS = {
    "RSA": partial(rsa.generate_private_key, 65537, 2048),
    "P-256": partial(ec.generate_private_key, ec.SECP256R1()),
    "P-384": partial(ec.generate_private_key, ec.SECP384R1()),
    "P-521": partial(ec.generate_private_key, ec.SECP521R1()),
    "secp256k1": partial(ec.generate_private_key, ec.SECP256K1()),
    "Ed25519": ed25519.Ed25519PrivateKey.generate,
    "Ed448": ed448.Ed448PrivateKey.generate,
}


def write_host_tls(folder: Path, address: str, kind: str, authority_kind: str = "P-256") -> None:
    """Write the files of a folder ``host_tls``, with a new authority."""
    key = _KEYS[kind]()
    signer = _KEYS[authority_kind]()
    digest = None if authority_kind.startswith("Ed") else hashes.SHA256()
    places = [x509.IPAddress(ipaddress.ip_address(address))]
    now = datetime.now(UTC)
    folder.mkdir(parents=True, exist_ok=True)
    for name, owner, extension in (
        ("ca", signer, x509.BasicConstraints(ca=True, path_length=None)),
        ("host", key, x509.SubjectAlternativeName(places)),
    ):
        builder = x509.CertificateBuilder(
            issuer_name=x509.Name.from_rfc4514_string("CN=ca"),
            subject_name=x509.Name.from_rfc4514_string(f"CN={name}"),
            public_key=owner.public_key(),
            serial_number=x509.random_serial_number(),
            not_valid_before=now - timedelta(days=1),
            not_valid_after=now + timedelta(days=100),
        )
        certificate = builder.add_extension(extension, critical=False).sign(signer, digest)
        (folder / f"{name}.crt").write_bytes(certificate.public_bytes(serialization.Encoding.PEM))
    plain = serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    (folder / "host.key").write_bytes(key.private_bytes(serialization.Encoding.PEM, *plain))
