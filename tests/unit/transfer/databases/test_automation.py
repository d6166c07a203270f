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


def test_an_export_and_its_import_shed_no_denial(tmp_path):
    with rayft.open() as db:
        db.query("CREATE (:Person {name: 'Ada', pay: 1}), (:Person {name: 'Bob', pay: 2})")
        db.query("CREATE ROLE `the--staff`")
        db.query("CREATE DATABASE other")
        denial = "READ {pay} ON GRAPH %s NODES Person %s `the--staff`"
        db.query("DENY " + denial % (db.query("CALL db.info()").data()[0]["name"], "TO"))
        other = db.use("other")
        for name in ("folder", "a.jsonl", "a.cypher", "a.graphml"):
            with pytest.warns(UserWarning, match="denials"):
                db.export(tmp_path / name)
            with pytest.raises(rayft.FrameError, match="denials for the--staff"):
                other.import_files(tmp_path / name)
            assert not other.query("MATCH (n) RETURN n").all()
            other.import_files(tmp_path / name, leave_out="denials")
            db.query("DENY " + denial % ("other", "TO"))
            other.import_files(tmp_path / name, append=True)
            assert len(other.query("MATCH (n) DELETE n RETURN 1").all()) == 4
            db.query("REVOKE DENY " + denial % ("other", "FROM"))
        with pytest.raises(rayft.FrameError, match="denials"):
            other.import_files(next((tmp_path / "folder").glob("*Person*.csv")))
        note = (tmp_path / "a.jsonl").read_text().splitlines()[1]
        assert "rayft_denials" in note
        assert not any(name in note for name in ("staff", "pay", "Person"))
        db.query("DROP ROLE `the--staff`")  # as in another cluster
        other.import_files(tmp_path / "a.jsonl")
