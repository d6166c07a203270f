"""Each decision by which a view takes a shortcut is broken once, and a history must notice it."""

import inspect
import textwrap

import pytest

from rayft.graph.authorization.restricted import hidden
from rayft.graph.authorization.restricted.hidden import HiddenNodes, HiddenRelationships
from rayft.graph.authorization.restricted.reads import RestrictedReads
from rayft.graph.authorization.restricted.view import RestrictedRoot
from rayft.graph.authorization.restricted.visibility import Visibility
from rayft.graph.authorization.restricted.writes import CheckedWrites
from tests.queries.differential.compare import Difference
from tests.queries.differential.restricted_history import check_history

pytestmark = pytest.mark.slow

_SEEDS = 100
# The owner and the name of a function, a piece of its source, and what replaces that.
FAULTS = [
    (hidden, "hidden_nodes_of", "sets.labels", "[]"),
    (hidden, "hidden_nodes_of", "sets.keys", "[]"),
    (hidden, "hidden_nodes_of", "(ref(root.alive),)", "()"),
    (hidden, "hidden_nodes_of", "root.alive.epoch is root.epoch", "False"),
    (hidden, "_cells_key", "array.epoch is root.epoch", "False"),
    (hidden, "_cells_key", "sparse.epoch is root.epoch", "False"),
    (hidden, "_cells_key", "ref(sparse)", "0"),
    (HiddenNodes, "_step", " | self.members.mask(ids)", ""),
    (HiddenNodes, "label_count", " and known[0] == key", ""),
    (HiddenNodes, "relationships", "ref(root.table)", "0"),
    (HiddenNodes, "relationships", "root.table.epoch is root.epoch", "False"),
    (HiddenRelationships, "_step", "ids[~self.members.mask(ids)]", "ids"),
    (Visibility, "hidden_nodes", "self._original or self.root", "self.root"),
    (Visibility, "hidden_nodes", "and hidden.is_complete else", "else"),
    (Visibility, "hidden_relationships", "self.follows_labels", "True"),
    (Visibility, "hidden_relationships", "and hidden.is_complete else", "else"),
    (Visibility, "hidden_count", "not self.follows_labels", "False"),
    (Visibility, "_is_granted", "not rule.denials", "True"),
    (Visibility, "_is_granted", "label in rule.granted", "True"),
    (Visibility, "shows_all", "self.hides_among(types)", "False"),
    (Visibility, "shows_all", "self.root.type_id(name) in hidden.counts", "False"),
    (Visibility, "hides_among", "rule.allows((name,))", "rule.may_allow(name)"),
    (Visibility, "nodes", "mask | own.mask(ids)", "mask"),
    (RestrictedReads, "_known_type_counts", "visible.splits_types()", "False"),
    (RestrictedRoot, "counted_property", "self._hidden_count(label) != 0", "False"),
    (RestrictedRoot, "counted_property", "self._visible.rules.key(key, True)", "None"),
    (RestrictedRoot, "flat_adjacency", "self._visible.shows_all(types)", "True"),
    (RestrictedRoot, "adjacency_matrix", "self._visible.shows_all(types, work)", "True"),
    (CheckedWrites, "_surely_accepts", "self._has_free_keys(step)", "True"),
    (CheckedWrites, "_surely_accepts", "not any(index.unique for index in indexes)", "True"),
    (CheckedWrites, "_surely_accepts", "self._restrictions.limits_writes", "False"),
    (CheckedWrites, "_surely_accepts", "return False", "return True"),
    (CheckedWrites, "_is_unhidden", "not exists(owner)", "True"),
    (CheckedWrites, "_surely_sets", "rule.allows_all", "True"),
    (CheckedWrites, "_surely_sets", "not any(index.unique for index in indexes)", "True"),
    (CheckedWrites, "keeps_visibility", "rule.allows(names)", "True"),
    (CheckedWrites, "keeps_visibility", " or key_rules", ""),
    (CheckedWrites, "keeps_visibility", "change.action is not GraphAction.SET_PROPERTY or ", ""),
    (CheckedWrites, "keeps_visibility", "rules.condition_keys.isdisjoint(change.keys)", "True"),
]


@pytest.mark.parametrize(("owner", "name", "right", "wrong"), FAULTS)
def test_a_wrong_decision_is_noticed(monkeypatch, owner, name, right, wrong) -> None:
    function = getattr(owner, name)
    source, defined = textwrap.dedent(inspect.getsource(function)), {}
    assert source.count(right) == 1
    future = "from __future__ import annotations\n"
    exec(future + source.replace(right, wrong), function.__globals__, defined)
    monkeypatch.setattr(function, "__code__", defined[name].__code__)
    with pytest.raises(Difference):
        for seed in range(_SEEDS):
            check_history(seed)
