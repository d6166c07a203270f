"""Tries a host's certificate with gRPC, by which Ray's processes talk.

gRPC brings its own TLS library, which knows fewer kinds of keys and signatures than Python's. With
a certificate that it cannot use, Ray waits for minutes and names no cause.
"""

from codecs import BOM_UTF8
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from rayft.actors.base.addresses import write_host_port
from rayft.actors.base.config import ConfigurationError

# A trial that takes longer refuses nothing, because the host may only be busy.
TRIAL_SECONDS_MAX = 10.0
_SOURCE = "TLS between hosts"
_CURVES = {"secp256r1": "P-256", "secp384r1": "P-384", "secp521r1": "P-521"}


def try_with_grpc(paths: Sequence[str], subject: str) -> None:
    """Raise ``ConfigurationError`` unless gRPC connects to itself with these files.

    ``paths`` names the certificate, the key and the authorities. ``subject`` is the address or name
    that other hosts dial.
    """
    contents = [Path(path).read_bytes() for path in paths]
    chain, key, trusted = contents
    if reason := _handshake_problem(chain, key, trusted, subject):
        for path, content in zip(paths, contents, strict=True):
            if content.startswith(BOM_UTF8):
                message = f"Ray's gRPC cannot read {path}, which begins with a byte order mark"
                raise ConfigurationError(_SOURCE, "", message, "save it without one")
        own, *issuers = _key_kinds(chain) + _key_kinds(trusted)
        raise ConfigurationError(
            _SOURCE,
            "",
            f"Ray's gRPC cannot use the certificate in {paths[0]}, whose key is {own}, with "
            f"authorities whose keys are {' and '.join(sorted(set(issuers)))} ({reason})",
            "use keys of RSA, P-256 or P-384, and signatures with SHA-256",
        )


def _handshake_problem(chain: bytes, key: bytes, trusted: bytes, subject: str) -> str:
    import grpc

    server = grpc.server(ThreadPoolExecutor(1))
    listening = grpc.ssl_server_credentials([(key, chain)], trusted, require_client_auth=True)
    dialing = grpc.ssl_channel_credentials(trusted, key, chain)
    try:
        port = server.add_secure_port("127.0.0.1:0", listening)
    except RuntimeError:
        return "it cannot load the files"
    options = [
        ("grpc.enable_http_proxy", 0),
        ("grpc.ssl_target_name_override", write_host_port(subject, port)),
    ]
    server.start()
    try:
        with grpc.secure_channel(f"ipv4:127.0.0.1:{port}", dialing, options) as channel:
            channel.unary_unary("/rayft/trial")(b"", timeout=TRIAL_SECONDS_MAX)
    except grpc.RpcError as error:
        # The server has no methods, so it answers UNIMPLEMENTED after a handshake.
        if error.code() == grpc.StatusCode.UNAVAILABLE:
            return str(error.details()).rpartition(f":{port}: ")[2]
    finally:
        server.stop(None).wait(TRIAL_SECONDS_MAX)
    return ""


def _key_kinds(pem: bytes) -> list[str]:
    from cryptography import x509

    return [_key_kind(one) for one in x509.load_pem_x509_certificates(pem)]


def _key_kind(certificate: Any) -> str:
    from cryptography.exceptions import UnsupportedAlgorithm
    from cryptography.hazmat.primitives.asymmetric import ec

    try:
        key = certificate.public_key()
    except UnsupportedAlgorithm, ValueError:
        return "of an unknown kind"
    if isinstance(key, ec.EllipticCurvePublicKey):
        return str(_CURVES.get(key.curve.name, key.curve.name))
    return type(key).__name__.removesuffix("PublicKey")
