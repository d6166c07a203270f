"""Which host certificates a start accepts."""

import os

import pytest

from rayft.actors.base.errors import RayftError
from rayft.actors.database.rpc import grpc_trial
from rayft.actors.database.rpc.host_secrets import check_certificate, use_host_secrets
from tests.support.certificates import write_host_tls


@pytest.fixture
def start(tmp_path, monkeypatch):
    monkeypatch.setattr(os, "environ", {})

    def start_with(*kinds, address="10.0.0.1"):
        write_host_tls(tmp_path / "host_tls", address, *kinds)
        use_host_secrets(tmp_path)
        check_certificate(address)

    return start_with


@pytest.mark.parametrize(
    ("kind", "authority", "named"),
    [
        ("Ed25519", "P-256", "host.crt, whose key is Ed25519"),
        ("P-521", "P-256", "host.crt, whose key is P-521"),
        ("P-256", "Ed448", "authorities whose keys are Ed448"),
        ("P-256", "secp256k1", "authorities whose keys are secp256k1"),
    ],
)
def test_what_grpc_cannot_use_is_refused_by_its_name(start, kind, authority, named):
    with pytest.raises(RayftError, match=named):
        start(kind, authority)


@pytest.mark.parametrize(
    ("kind", "authority", "address"),
    [("RSA", "P-521", "10.0.0.1"), ("P-256", "Ed25519", "10.0.0.1"), ("P-384", "RSA", "fd00::1")],
)
def test_what_grpc_can_use_is_accepted(start, kind, authority, address):
    start(kind, authority, address=address)
    assert os.environ["RAY_USE_TLS"] == "1"


def test_a_byte_order_mark_is_named(start, tmp_path):
    start("P-256")
    key = tmp_path / "host_tls/host.key"
    key.write_text(key.read_text(), "utf-8-sig")
    with pytest.raises(RayftError, match=r"host\.key, which begins with a byte order mark"):
        check_certificate("10.0.0.1")


def test_a_trial_that_runs_out_of_time_refuses_nothing(start, monkeypatch):
    monkeypatch.setattr(grpc_trial, "TRIAL_SECONDS_MAX", 0)
    start("P-256")
    assert os.environ["RAY_USE_TLS"] == "1"
