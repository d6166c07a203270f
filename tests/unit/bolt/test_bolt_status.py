"""Status codes against what the official driver makes of them."""

import re
from pathlib import Path

import pytest
from neo4j.exceptions import Neo4jError

from rayft.bolt import errors, gql_errors, status
from rayft.graph import errors as graph_errors
from rayft.graph import gql

CODES = sorted(
    code for name, code in vars(status).items() if re.match("[A-Z]", name) and isinstance(code, str)
)
PACKAGES = ("actors", "bolt", "graph", "rayft")
ROOT = Path(__file__).parents[3]


def driver_retries(code: str) -> bool:
    return bool(Neo4jError._hydrate_neo4j(code=code, message="m").is_retryable())


@pytest.mark.parametrize("code", [*CODES, "Neo.TransientError.Transaction.Terminated"])
def test_retryable(code: str) -> None:
    assert status.retryable(code) == driver_retries(code)


def test_promises() -> None:
    assert status.retryable(status.NOT_A_LEADER)
    assert status.retryable(status.LEADER_SWITCH)
    assert status.retryable(status.DATABASE_UNAVAILABLE)
    assert not status.retryable(status.COMMIT_OUTCOME_UNKNOWN)
    assert not status.retryable(status.UNKNOWN_ERROR)
    assert not status.retryable("")


@pytest.mark.parametrize("code", CODES)
def test_shape(code: str) -> None:
    neo, classification, _, _ = code.split(".")
    assert neo == "Neo"
    assert classification in ("ClientError", "TransientError", "DatabaseError")


def test_a_conflict_is_retried_and_other_engine_errors_are_as_drivers_say() -> None:
    assert status.retryable(graph_errors.ConflictError.code)
    assert not status.retryable(graph_errors.CypherSyntaxError.code)


def test_every_error_has_a_code() -> None:
    for name in (name for name in vars(errors) if name.endswith("Error")):
        kind = getattr(errors, name)
        assert kind("m").code in CODES
        assert kind("m", code="X").code == "X"
        assert str(kind("m")) == "m"


def written_codes() -> set[str]:
    """Every Neo4j code that stands in the packages' source."""
    files = [path for package in PACKAGES for path in (ROOT / package).rglob("*.py")]
    pattern = re.compile(r"""["'](Neo\.(?:Client|Transient|Database)Error\.\w+\.\w+)["']""")
    return {code for path in files for code in pattern.findall(path.read_text("utf-8"))}


def test_every_code_has_a_gql_status() -> None:
    unused = {"Neo.TransientError.Transaction.Terminated", status.LOCK_CLIENT_STOPPED}
    codes = written_codes()
    assert len(codes) > 30
    assert codes - unused - set(status.GQL_STATUSES) == set()


@pytest.mark.parametrize("code", [*status.GQL_STATUSES, "Neo.ClientError.Some.Other", "odd"])
@pytest.mark.parametrize("detail", ["", "UndefinedVariable", "NoSuchDetail"])
def test_what_drivers_make_of_a_gql_failure(code: str, detail: str) -> None:
    """They find a status and a description of the right form, and the same class of error."""
    error = Neo4jError._hydrate_gql(**status.gql_failure(code, "m", detail))
    assert type(error) is type(Neo4jError._hydrate_neo4j(code=code, message="m"))
    assert (error.message, error.is_retryable()) == ("m", driver_retries(code))
    assert re.fullmatch(r"[0-9A-Z]{5}", error.gql_status)
    assert error.gql_status_description.startswith("error: ")
    kinds = {"ClientError": "CLIENT_ERROR", "TransientError": "TRANSIENT_ERROR"}
    kind = kinds.get((code.split(".") * 2)[1], "DATABASE_ERROR")
    assert error.gql_raw_classification == kind
    cause = error.__cause__
    of_code = gql_errors.chain(code, "", gql.DEFAULT)[1] or None
    assert getattr(cause, "gql_status", None) == (
        of_code or ("42N62" if detail == "UndefinedVariable" else None)
    )
