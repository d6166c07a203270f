"""What one installation has accepted or derived, another one applies and opens."""

import pytest
import regex

from rayft.actors.database.auth.users import User
from rayft.actors.database.execution.user_code import make_registration, read_registration
from rayft.graph.errors import GraphError
from rayft.graph.storage.index import analyzers
from rayft.graph.storage.stored.roots import open_root
from tests.support.block_store import BlockStore
from tests.unit.graph.engine_support import Graph

# No version of Unicode has assigned this character yet.
FUTURE_LETTER = "\U00050000"
SEARCH = "CALL db.index.fulltext.queryNodes('words', 'hrad') YIELD node RETURN node.text"


def test_a_user_whose_name_has_a_letter_of_a_later_unicode():
    record = User(f"ada{FUTURE_LETTER}", "$scrypt$ln=14,r=8,p=1$c2FsdA$aGFzaA", 1).record()
    assert User.of(record).name == f"ada{FUTURE_LETTER}"
    with pytest.raises(ValueError):
        User.of({**record, "name": "a:b"})


def test_a_function_whose_name_has_a_letter_of_a_later_unicode():
    record = make_registration(abs, "XXXX", None)[1].replace(b"XXXX", FUTURE_LETTER.encode())
    assert read_registration(record).name == FUTURE_LETTER


def czech_graph() -> Graph:
    return Graph(
        "CREATE FULLTEXT INDEX words FOR (n:A) ON EACH [n.text] "
        "OPTIONS {indexConfig: {`fulltext.analyzer`: 'czech'}}",
        "CREATE (:A {text: 'hrady'})",
    )


def test_a_full_text_index_is_built_again_under_another_regex(monkeypatch):
    graph = czech_graph()
    store = BlockStore()
    top = store.write(graph.root)
    assert open_root(top, store).schema.indexes["words"].is_stored
    other = analyzers.TERMS_VERSION.replace(regex.__version__, "other")
    monkeypatch.setattr(analyzers, "TERMS_VERSION", other)
    graph.root = open_root(top, store)
    assert not graph.root.schema.indexes["words"].is_stored
    assert graph.column(SEARCH) == ["hrady"]


def test_a_missing_stemmer_fails_searches_until_it_is_installed():
    graph = czech_graph()
    store = BlockStore()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(analyzers, "find_analyzer", {}.__getitem__)
        graph.root = graph.replayed()
        with pytest.raises(GraphError, match="lacks the analyzer czech"):
            graph.run(SEARCH)
        top = store.write(graph.root)
    graph.root = open_root(top, store)
    assert graph.column(SEARCH) == ["hrady"]
