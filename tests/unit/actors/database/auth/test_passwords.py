"""What is kept of passwords, and how long wrong ones are paid for."""

import pytest

from rayft.actors.database.auth import passwords
from rayft.actors.database.auth.passwords import NO_PASSWORD, hash_password, is_hash, matches
from rayft.actors.database.gateway.security import authentication
from rayft.actors.database.gateway.security.authentication import (
    ENTRIES_MAX,
    FREE_BY_ADDRESS,
    FREE_BY_USER,
    LoginFailures,
)

REAL_COST = passwords._LOG_N  # before ``cheap_passwords`` lowers it


def test_a_hash_knows_its_password_alone(monkeypatch: pytest.MonkeyPatch) -> None:
    """Also after the parameters have changed."""
    monkeypatch.setattr(passwords, "_LOG_N", REAL_COST)
    kept = hash_password("pass wörd \ud83d")
    monkeypatch.setattr(passwords, "_LOG_N", 3)
    again = hash_password("pass wörd \ud83d")
    assert is_hash(kept) and kept.startswith("$scrypt$ln=14,r=8,p=5$") and "pass" not in kept
    assert again.startswith("$scrypt$ln=3,") and again != hash_password("pass wörd \ud83d")
    for one in (kept, again):
        assert matches("pass wörd \ud83d", one)
        assert not matches("pass word", one)
    assert not matches("", NO_PASSWORD)


def test_a_hash_of_another_program_is_read() -> None:
    """RFC 7914, section 12: scrypt of "pleaseletmein" with the salt "SodiumChloride"."""
    import base64

    salt = base64.b64encode(b"SodiumChloride").decode().rstrip("=")
    digest = bytes.fromhex("7023bdcb3afd7348461c06cd81fd38ebfda8fbba904f8e3ea9b543f6545da1f2")
    kept = f"$scrypt$ln=14,r=8,p=1${salt}${base64.b64encode(digest).decode().rstrip('=')}"
    assert matches("pleaseletmein", kept)


def test_wrong_passwords_cost_time() -> None:
    now = [0.0]
    failures = LoginFailures(lambda: now[0])
    waits = []
    for _ in range(FREE_BY_USER + 8):
        failures.note("ada", "10.0.0.1")
        waits.append(failures.wait("ada", "10.0.0.1"))
    assert waits[: FREE_BY_USER + 1] == [0.0, 0.0, 1.0, 2.0]
    assert waits == sorted(waits) and waits[-1] == authentication.WAIT_SECONDS_MAX
    assert failures.wait("ada", "10.0.0.2") == 0.0, "nobody is shut out from elsewhere"
    assert failures.wait("bob", "10.0.0.1") == 0.0
    now[0] += authentication.WAIT_SECONDS_MAX
    assert failures.wait("ada", "10.0.0.1") <= 0.0
    failures.note("ada", "10.0.0.1")
    assert failures.wait("ada", "10.0.0.1") > 0.0
    failures.forgive("ada", "10.0.0.1")
    assert failures.wait("ada", "10.0.0.1") == 0.0


def test_who_tries_many_names_waits_as_well() -> None:
    failures = LoginFailures(lambda: 0.0)
    for number in range(FREE_BY_ADDRESS):
        failures.note(f"user {number}", f"2001:db8::{number:x}")
    assert failures.wait("ada", "2001:db8::ffff") > 0.0
    assert failures.wait("ada", "2001:db8:0:1::1") == 0.0


def test_the_table_is_bounded() -> None:
    failures = LoginFailures(lambda: 0.0)
    for number in range(ENTRIES_MAX + 100):
        failures.note("ada", f"host {number}")
    assert len(failures._records) == ENTRIES_MAX
