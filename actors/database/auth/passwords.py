"""Password hashing and verification.

Only a salted scrypt hash is kept, as one string with its parameters, in the form that other
software writes too::

    $scrypt$ln=14,r=8,p=5$<salt>$<hash>          both in base64 without padding

A later version can thus raise the cost and still verify old hashes. The parameters are a low-memory
set from OWASP's recommendations: 16 MiB and about 0.3 s of a core. This cost is intended, so
hashing must never run in an event loop's thread. It releases the GIL.
"""

import base64
import hashlib
import hmac
import re
import secrets

# Longer passwords are refused, since nobody would type them.
PASSWORD_BYTES_MAX = 1_024
# scrypt's parameters: the base-2 logarithm of its cost, its block size, and its parallelism.
_LOG_N = 14
_R = 8
_P = 5
_SALT_BYTES = 16
_HASH_BYTES = 32
_MEMORY_BYTES_MAX = 256 * 2**20
_HASH = re.compile(r"\$scrypt\$ln=(\d{1,2}),r=(\d{1,2}),p=(\d{1,2})\$([\w+/-]+)\$([\w+/-]+)\Z")


def is_allowed(password: str) -> bool:
    """Whether a password is allowed, that is, has 1 to ``PASSWORD_BYTES_MAX`` bytes."""
    return 1 <= len(password.encode("utf-8", "replace")) <= PASSWORD_BYTES_MAX


def hash_password(password: str) -> str:
    """Hash a password with a new salt. This takes a third of a second."""
    salt = secrets.token_bytes(_SALT_BYTES)
    digest = _scrypt(password, salt, _LOG_N, _R, _P)
    return f"$scrypt$ln={_LOG_N},r={_R},p={_P}${_encode(salt)}${_encode(digest)}"


def is_hash(text: str) -> bool:
    """Whether a text has the form of a password hash."""
    return _HASH.match(text) is not None


def blank_hashes(data: bytes) -> bytes:
    """Overwrite the salt and digest of each hash in ``data`` with zeros, keeping its length."""
    # "A" is the base64 digit for zero.
    return re.sub(
        rb"(\$scrypt\$ln=\d+,r=\d+,p=\d+)\$([\w+/-]+)\$([\w+/-]+)",
        lambda found: b"$".join((found[1], b"A" * len(found[2]), b"A" * len(found[3]))),
        data,
    )


def is_own_hash(text: str) -> bool:
    """Whether a hash has exactly our scrypt parameters.

    With other parameters, checking a password could take arbitrarily long.
    """
    match = _HASH.match(text)
    if match is None or tuple(map(int, match.groups()[:3])) != (_LOG_N, _R, _P):
        return False
    try:
        return [len(_decode(part)) for part in match.groups()[3:]] == [_SALT_BYTES, _HASH_BYTES]
    except ValueError:
        return False


def matches(password: str, kept: str) -> bool:
    """Whether a password matches the hash ``kept``. The comparison takes constant time."""
    match = _HASH.match(kept)
    if match is None:
        raise ValueError("the password cannot be checked, because its stored hash is malformed")
    log_n, r, p = (int(number) for number in match.groups()[:3])
    salt, digest = (_decode(text) for text in match.groups()[3:])
    return hmac.compare_digest(_scrypt(password, salt, log_n, r, p), digest)


def _scrypt(password: str, salt: bytes, log_n: int, r: int, p: int) -> bytes:
    return hashlib.scrypt(
        password.encode("utf-8", "surrogatepass"),
        salt=salt,
        n=1 << log_n,
        r=r,
        p=p,
        maxmem=_MEMORY_BYTES_MAX,
        dklen=_HASH_BYTES,
    )


def _encode(data: bytes) -> str:
    return base64.b64encode(data).decode("ascii").rstrip("=")


def _decode(text: str) -> bytes:
    return base64.b64decode(text + "=" * (-len(text) % 4))


# A dummy hash that is checked for unknown users, so that their logins take just as long. Its salt
# and hash are random, so no password is known that it matches.
NO_PASSWORD = (
    f"$scrypt$ln={_LOG_N},r={_R},p={_P}"
    f"${_encode(secrets.token_bytes(_SALT_BYTES))}${_encode(secrets.token_bytes(_HASH_BYTES))}"
)
