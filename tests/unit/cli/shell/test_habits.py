"""The shell answers what people type out of habit."""

import pytest

import rayft
from rayft.cli.shell.command import _run_script
from rayft.cli.shell.prompt import _run, is_complete
from rayft.cli.shell.session import ShellSession

pytestmark = pytest.mark.extended(needs="whole servers")


@pytest.fixture(scope="module")
def session():
    with rayft.open() as db:
        db.query("CREATE (:Person {name: 'Ada'})-[:KNOWS {since: 1833}]->(:Person)")
        db.query("CREATE CONSTRAINT one_name FOR (p:Person) REQUIRE p.name IS UNIQUE")
        shell = ShellSession(db, print, "plain", chatty=True)
        yield shell
        shell.close()


@pytest.mark.parametrize(
    ("typed", "parts"),
    [
        ("help", [":schema"]),
        (":schema", ["(:Person)-[:KNOWS]->(:Person)", "since: Long", "count", "UNIQUE"]),
        ("USE movies;", ["type :use movies"]),
        ("USE /* for good */ my-movies;", ["type :use my-movies"]),
        ("MATCH (p:Persn)-[:knows]->() RETURN p.nme;", ["`Person`?", "`KNOWS`?", "`name`?"]),
        ("MATCH (p:Volcano) RETURN p;", ["misspelled?\n"]),
    ],
)
def test_what_is_typed(session, capsys, typed, parts) -> None:
    assert is_complete(typed)
    _run(session, typed)
    said = "".join(capsys.readouterr())
    assert [part for part in parts if part not in said] == [], said


@pytest.mark.parametrize("before", ["\n\n", "RETURN 1;\n\n", ":begin\n:commit\n"])
def test_an_open_transaction_is_reported_at_its_begin(session, capsys, before) -> None:
    assert _run_script(session, "script", [f"{before}:begin\nRETURN 2;\n"], False)
    assert "script:3: the transaction has no :commit" in capsys.readouterr().err
