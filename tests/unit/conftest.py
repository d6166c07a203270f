"""What holds for all unit tests."""

import secrets

import pytest


@pytest.fixture(scope="module", autouse=True)
def cheap_passwords():
    """A real hash takes a third of a second, also for the login of an unknown user."""
    # Not at the top, because ``--cores`` must be in effect before the servers' code is imported.
    from rayft.actors.database.auth import passwords
    from rayft.actors.database.gateway.security import authentication

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(passwords, "_LOG_N", 4)
        patch.setattr(authentication, "NO_PASSWORD", passwords.hash_password(secrets.token_hex()))
        yield


@pytest.fixture(scope="module", autouse=True)
def no_calls_to_other_hosts():
    """``recover`` and ``status`` call the members in a log, whose addresses are made up here."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("rayft.cli.local_reports._ask_hosts", lambda *_: [])
        yield
