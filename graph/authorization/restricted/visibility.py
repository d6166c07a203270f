"""Decides which nodes, relationships and properties of a root one transaction sees.

A node is judged by the labels that it had when the transaction began, or when the transaction
created it. The same holds for the values that privileges test. So the transaction's own writes
neither uncover nor hide anything that was there. And it sees what it has written itself, whatever
its privileges say, until it ends.

A check evaluates the rule for its own ids, until the hidden sets of this state of the graph are
known (``hidden.py``). The argument ``work`` is the number of ids that the caller must check without
them. A nonexistent id may be reported as visible, since the root has no data for it anyway.

A *root* is one version of a whole graph, and a *rule* combines a user's grants and denials for one
action. For example, after ``DENY TRAVERSE ON GRAPH * NODES Secret``, a node with that label is
hidden, and so are its relationships. *Own* data is what the transaction has written itself.
"""

from collections.abc import Callable, Iterable
from functools import partial

import numpy as np

from rayft.graph.authorization.privileges import AccessRule
from rayft.graph.authorization.restricted.by_value import ValueJudge, always
from rayft.graph.authorization.restricted.hidden import (
    HiddenNodes,
    HiddenRelationships,
    hidden_nodes_of,
)
from rayft.graph.authorization.restricted.rules import ReadRules
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.storage.cells.bitmaps import Bitmap
from rayft.graph.storage.cells.chunked import Epoch, split_by_chunk
from rayft.graph.storage.schema import Schema
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.values.vector import BoolArray, IntArray

Test = Callable[[int], bool]

# Above this many labels in a rule, reading a node's labels is faster than testing for each.
_TESTED_LABELS_MAX = 4  # tuning only; tests vary it from 0 to 2
# The maximum number of ids to check one by one, which is faster than calling NumPy.
_FEW_IDS = 6  # tuning only; tests vary it from 0 to 4
# Above this many types in a graph, an expansion reads all and filters out the denied ones.
_LISTED_TYPES_MAX = 64  # tuning only; tests vary it from 0 to 2


class Visibility:
    """Visibility checks for one transaction. ``of_nodes`` selects nodes or relationships."""

    __slots__ = ("_hidden", "_judges", "_original", "_own", "_tests", "root", "rules")

    def __init__(self, root: Root, rules: ReadRules) -> None:
        self.root = root
        self.rules = rules
        # A root with the original labels and tested values; None while ``root`` still has them.
        self._original: Root | None = None
        # The transaction's own writes, which might otherwise be hidden, by (of_nodes, property
        # key). The key None stands for creations: ``(True, None)`` has the nodes that it created,
        # and ``(False, "since")`` the relationships on which it set ``since``.
        self._own: dict[tuple[bool, str | None], Bitmap] = {}
        self._tests: dict[int, Test] = {}  # cached by ``id(rule)`` until the root changes
        self._judges: dict[int, ValueJudge] = {}  # cached in the same way
        # The last lookup of the hidden nodes: (the root's structures that it read, its result).
        self._hidden: tuple[tuple[object, ...], HiddenNodes | None] = (), None

    def fork(self, root: Root) -> Visibility:
        """Copy this state for a fork of the root."""
        twin = Visibility(root, self.rules)
        if self._original is not None:
            twin._original = self._original.fork()
        # Give both copies new epochs, so that neither writes to the shared chunks in place.
        twin._own = {place: ids.copy(Epoch()) for place, ids in self._own.items()}
        self._own = {place: ids.copy(Epoch()) for place, ids in self._own.items()}
        return twin

    # ----------------------------------------------------------------- the transaction's writes

    @property
    def judged(self) -> Root:
        """The root on which rules are evaluated: it has the original labels and tested values."""
        return self._original or self.root

    @property
    def follows_labels(self) -> bool:
        """Whether node visibility depends only on the nodes' current labels and values."""
        return self._original is None and (True, None) not in self._own

    @property
    def follows_data(self) -> bool:
        """Whether visibility depends only on the current data, not on the transaction's writes."""
        return self._original is None and not self._own

    @property
    def follows_names(self) -> bool:
        """Whether visibility depends only on current labels, types and keys, not on values."""
        return self.follows_data and not self.rules.condition_keys

    def keep_original_state(self) -> None:
        """Snapshot the current labels and values for later checks. Call this before they change."""
        if self._original is None:
            self._original = self.root.fork()
            # The copy serves only to evaluate rules, so it needs no indexes or constraints.
            self._original.schema = Schema()
            self._original.ranges = {}
            self._original.searches = {}
            self.note_change()

    def note_new_nodes(self, ids: IntArray, labels: tuple[str, ...]) -> None:
        """Record the labels with which nodes are about to be created."""
        if self._original is not None:
            created = WriteSet()
            created.create_nodes(ids[~self._original.nodes_alive(ids)], labels, {})
            self._original.apply(created)
            self.note_change()

    def note_own(self, ids: IntArray, of_nodes: bool, key: str | None) -> None:
        """Let the transaction see the entities it created, or (with ``key``) a property it set."""
        self._own.setdefault((of_nodes, key), Bitmap(Epoch())).add(split_by_chunk(distinct(ids)))

    def note_change(self) -> None:
        """Invalidate cached lookups after the root has changed."""
        self._judges.clear()
        self._tests.clear()

    # ----------------------------------------------------------------- whether anything is hidden

    def hidden_nodes(self, work: int = 0) -> HiddenNodes | None:
        """The nodes that the rule hides, own ones included; None if they are not known yet."""
        root = self._original or self.root
        rules = self.rules
        rule = rules.nodes
        state = root.alive, root.labels_members, root.node_columns
        cached_state, hidden = self._hidden
        if state != cached_state:
            hidden = hidden_nodes_of(root, rule)
            # Remember the lookup only if the root cannot change these structures in place.
            if root.epoch not in (state[0].epoch, state[1].epoch, state[2].epoch):
                self._hidden = state, hidden
        if hidden is not None and not hidden.is_complete:
            # Other users get the result, so it must not depend on what this view has cached.
            hidden.search(root, work, lambda ids: Visibility(root, rules).allowed(rule, ids, True))
        return hidden if hidden is not None and hidden.is_complete else None

    def hidden_relationships(self, work: int = 0) -> HiddenRelationships | None:
        """The relationships that have a hidden end; None if they are not known yet."""
        nodes = self.hidden_nodes(work) if self.follows_labels else None
        hidden = None if nodes is None else nodes.relationships(self.root)
        if hidden is not None and not hidden.is_complete:
            hidden.search(self.root, work)
        return hidden if hidden is not None and hidden.is_complete else None

    def hidden_count(self, label: str | None, work: int) -> int | None:
        """The number of hidden nodes with ``label`` (None: any); None if it is not known yet."""
        if not self.hides_nodes():
            return 0
        if not self.follows_labels:
            return None
        if label is not None and self._is_granted(label):
            return 0
        if (hidden := self.hidden_nodes(work)) is None:
            return None
        return len(hidden.ids) if label is None else hidden.label_count(self.root, label, work)

    def _is_granted(self, label: str) -> bool:
        """Whether a label is granted without a condition, and no denial applies to any node."""
        rule = self.rules.nodes
        return not rule.denials and (rule.granted is None or label in rule.granted)

    def shows_all(self, types: tuple[str, ...] | None, work: int = 0) -> bool:
        """Whether each relationship of ``types`` is known to be visible, and so are its ends."""
        if self.hides_among(types):
            return False
        if not self.hides_nodes():
            return True
        if (hidden := self.hidden_relationships(work)) is None:
            return False
        if types is None or not hidden.counts:
            return not hidden.counts
        return not any(self.root.type_id(name) in hidden.counts for name in types)

    def hides_nodes(self) -> bool:
        """Whether a node of this root may be hidden."""
        rule = self.rules.nodes
        if rule.granted is not None or rule.denied_if:
            return True
        return any(map(self.judged.label_count, rule.denied))

    def hides_relationships(self) -> bool:
        """Whether a relationship of this root may be hidden."""
        return not self.rules.relationships.allows_all or self.hides_nodes()

    def may_hide(self, key: str, of_nodes: bool, name: str) -> bool:
        """Whether ``key`` may be hidden on a visible entity with the label or type ``name``."""
        if self.follows_labels:
            return self.rules.may_hide(key, of_nodes, name)
        # Ignore ``name``: this transaction may have added the label, and rules use the old labels.
        return self.rules.key(key, of_nodes) is not None

    def splits_types(self) -> bool:
        """Whether relationships of the same type may differ in visibility.

        They may if a rule tests a property, or if the transaction has created relationships that
        its rules would hide.
        """
        return (False, None) in self._own or bool(self.rules.relationships.condition_keys)

    def types(self, types: tuple[str, ...] | None) -> tuple[str, ...] | None:
        """Narrow ``types`` to those that may be visible, if they are few. None stands for all."""
        rule = self.rules.relationships
        if rule.allows_all or (False, None) in self._own:
            return types
        names: Iterable[str] | None = rule.candidates if types is None else types
        if names is None:
            if len(self.root.type_names) > _LISTED_TYPES_MAX:
                return None
            names = self.root.type_names.names
        return tuple([name for name in names if rule.may_allow(name)])

    def hides_among(self, types: tuple[str, ...] | None) -> bool:
        """Whether expanding ``types`` may find relationships that the user is denied."""
        rule = self.rules.relationships
        if rule.allows_all:
            return False
        return types is None or not all([rule.allows((name,)) for name in types])  # noqa: C419

    # ----------------------------------------------------------------- many ids

    def allowed(self, rule: AccessRule, ids: IntArray, of_nodes: bool) -> BoolArray:
        """Return a mask of the entities that a rule allows, ignoring the transaction's writes."""
        if rule.allows_all or rule.allows_none:
            return np.full(len(ids), rule.allows_all)
        if rule.condition_keys:
            judge = self._judge(rule, of_nodes)
            if len(ids) <= _FEW_IDS:
                return np.array([*map(judge.allows, ids.tolist())], dtype=np.bool_)
            return judge.mask(ids)
        if not of_nodes:
            known = self.root.type_names.ids
            allowed = np.full(len(known) + 1, rule.granted is None)
            allowed[[known.get(name, -1) for name in rule.granted or ()]] = True
            # Index -1 stands for unknown types and for relationships that do not exist.
            allowed[[-1, *[known.get(name, -1) for name in rule.denied]]] = False
            mask: BoolArray = allowed[self.root.relationship_types(ids)]
            return mask
        if len(ids) <= _FEW_IDS:
            return np.array([*map(self._label_test(rule), ids.tolist())], dtype=np.bool_)
        mask = ~self._has_any(ids, rule.denied)
        return mask if rule.granted is None else mask & self._has_any(ids, rule.granted)

    def _judge(self, rule: AccessRule, of_nodes: bool) -> ValueJudge:
        if (judge := self._judges.get(id(rule))) is None:
            judge = self._judges[id(rule)] = ValueJudge(rule, of_nodes, self.judged, self.root)
        return judge

    def _has_any(self, ids: IntArray, labels: frozenset[str]) -> BoolArray:
        root = self.judged
        found = np.zeros(len(ids), dtype=np.bool_)
        for label in filter(root.label_count, labels):
            found |= root.has_label(ids, label)
        return found

    def _or_own(
        self, rule: AccessRule, ids: IntArray, of_nodes: bool, key: str | None
    ) -> BoolArray:
        """Like ``allowed``, but also true for what the transaction has written itself."""
        mask = self.allowed(rule, ids, of_nodes)
        own = self._own.get((of_nodes, key))
        return mask if own is None or not len(ids) else mask | own.mask(ids)

    def nodes(self, ids: IntArray) -> BoolArray:
        """Return a mask of the visible nodes."""
        if not self.hides_nodes():
            return np.ones(len(ids), dtype=np.bool_)
        if (hidden := self.hidden_nodes(len(ids))) is None:
            return self._or_own(self.rules.nodes, ids, True, None)
        mask = ~hidden.members.mask(ids)
        own = self._own.get((True, None))
        return mask if own is None else mask | own.mask(ids)

    def relationships(self, ids: IntArray) -> BoolArray:
        """Return a mask of the visible relationships."""
        mask = self._or_own(self.rules.relationships, ids, False, None)
        if not self.hides_nodes():
            return mask
        if (hidden := self.hidden_relationships(2 * len(ids))) is None:
            sources, targets = self.root.relationship_ends(ids)
            mask &= self.nodes(sources) & self.nodes(targets)
        elif hidden.counts:
            mask &= ~hidden.members.mask(ids)
        return mask

    def entities(self, ids: IntArray, of_nodes: bool) -> BoolArray:
        """Return a mask of the visible nodes or relationships."""
        return self.nodes(ids) if of_nodes else self.relationships(ids)

    def keys(self, ids: IntArray, key: str, of_nodes: bool) -> BoolArray:
        """Return a mask of the entities, assumed visible, whose property ``key`` is readable."""
        rule = self.rules.key(key, of_nodes)
        if rule is None:
            return np.ones(len(ids), dtype=np.bool_)
        return self._or_own(rule, ids, of_nodes, key)

    def values(self, ids: IntArray, keys: tuple[str, ...], of_nodes: bool) -> BoolArray:
        """Return a mask of the visible entities on which all ``keys`` are readable."""
        mask = self.entities(ids, of_nodes)
        for key in keys:
            if self.rules.key(key, of_nodes) is not None:
                mask &= self.keys(ids, key, of_nodes)
        return mask

    # ----------------------------------------------------------------- single ids

    def node_test(self) -> Test:
        """Return a predicate for the visibility of a node, valid until the root changes."""
        rule = self.rules.nodes
        if rule.allows_all:
            return always
        # To test a single label is as fast as a lookup among the hidden nodes.
        is_simple = not rule.condition_keys and len(rule.denied) + len(rule.granted or ()) == 1
        hidden = None if is_simple else self.hidden_nodes()
        test = self._label_test(rule) if hidden is None else hidden.excludes
        return self._or_own_test(test, True, None)

    def relationship_test(self) -> Test:
        """Like ``node_test``, for relationships."""
        typed = self._or_own_test(partial(self._has_type, self.rules.relationships), False, None)
        return partial(_with_ends, typed, self.node_test(), self.root)

    def key_test(self, key: str, of_nodes: bool) -> Test | None:
        """Like ``node_test``, for a property of a visible entity; None if it is always shown."""
        rule = self.rules.key(key, of_nodes)
        if rule is None:
            return None
        test = self._label_test(rule) if of_nodes else partial(self._has_type, rule)
        return self._or_own_test(test, of_nodes, key)

    def value_test(self, keys: tuple[str, ...], of_nodes: bool) -> Test:
        """Return a predicate that tests whether an entity and all its ``keys`` are visible."""
        test = self.node_test() if of_nodes else self.relationship_test()
        for key in keys:
            if (shown := self.key_test(key, of_nodes)) is not None:
                test = partial(_both, test, shown)
        return test

    def _or_own_test(self, test: Test, of_nodes: bool, key: str | None) -> Test:
        own = self._own.get((of_nodes, key)) if self._own else None
        return test if own is None else partial(_either, test, own.__contains__)

    def _has_type(self, rule: AccessRule, relationship: int) -> bool:
        if rule.condition_keys:
            return self._judge(rule, False).allows(relationship)
        # An entry is (type, start node, end node).
        entry = self.root.relationship_entry(relationship)
        return entry is not None and rule.allows(entry[:1])

    def _label_test(self, rule: AccessRule) -> Test:
        if rule.condition_keys:
            return self._judge(rule, True).allows
        test = self._tests.get(id(rule))
        if test is None:
            test = self._tests[id(rule)] = _label_test(rule, self.judged)
        return test


def _label_test(rule: AccessRule, root: Root) -> Test:
    if len(rule.denied) + len(rule.granted or ()) > _TESTED_LABELS_MAX:
        return lambda node: rule.allows(root.labels_of(node))
    denied = [root.label_test(label) for label in rule.denied]
    granted = None if rule.granted is None else [root.label_test(each) for each in rule.granted]
    if granted is not None and len(granted) == 1 and not denied:
        return granted[0]

    def test(node: int) -> bool:
        for has_label in denied:
            if has_label(node):
                return False
        return granted is None or any([has_label(node) for has_label in granted])  # noqa: C419

    return test


def _both(first: Test, second: Test, entity: int) -> bool:
    return first(entity) and second(entity)


def _either(first: Test, second: Test, entity: int) -> bool:
    return first(entity) or second(entity)


def _with_ends(typed: Test, visible: Test, root: Root, relationship: int) -> bool:
    """Whether a relationship exists, passes ``typed``, and has two ``visible`` end nodes."""
    entry = root.relationship_entry(relationship)
    return entry is not None and typed(relationship) and visible(entry[1]) and visible(entry[2])
