"""Neither an export nor a copy omits triggers or time to live without saying so."""

import pytest

import rayft
from rayft.cli.transfer.export_command import export
from rayft.cli.transfer.import_command import import_files

pytestmark = pytest.mark.extended(needs="whole servers")

ENABLE = 'ENABLE TTL EVERY "1h30m" AT "03:00:00"'


@pytest.fixture
def source():
    with rayft.open() as db:
        db.query("CREATE (:Session)")
        db.query(ENABLE)
        db.query("CREATE TRIGGER stamp ON () CREATE BEFORE COMMIT EXECUTE RETURN 1")
        yield db


def test_an_export_names_what_it_omits(source, tmp_path, capsys):
    with pytest.warns(UserWarning, match=f"(?s){ENABLE}.*triggers .stamp."):
        source.export(tmp_path / "graph.jsonl")
    assert export([str(tmp_path / "graph.cypher"), "-a", source.serve()]) == 0
    said = capsys.readouterr().err
    assert ENABLE in said and "stamp" in said
    source.query("DISABLE TTL")
    source.query("DROP TRIGGER stamp")
    assert export([str(tmp_path / "plain.cypher"), "-a", source.serve()]) == 0
    assert "note" not in capsys.readouterr().err


def test_a_user_who_may_not_list_them_can_export(source, tmp_path, monkeypatch):
    source.query("CREATE USER ada SET PASSWORD 'a long password' CHANGE NOT REQUIRED")
    source.query("GRANT ROLE reader TO ada")
    monkeypatch.setenv("NEO4J_USERNAME", "ada")
    monkeypatch.setenv("NEO4J_PASSWORD", "a long password")
    assert export([str(tmp_path / "graph.jsonl"), "-a", source.serve()]) == 0


def test_a_copy_omits_them_only_by_choice(source, capsys):
    with rayft.open() as target:
        arguments = [source.serve(), "-a", target.serve()]
        assert import_files(arguments) == 1 and ENABLE in capsys.readouterr().err
        assert not target.query("MATCH (n) RETURN n").all()
        import_files([*arguments, "--yes"])
        assert len(target.query("MATCH (n) RETURN n").all()) == 1
