"""Checks a user's write sets against the privileges to write, and applies them.

Every change of a graph is a step of a write set, whether a clause, a procedure or generated code
has made it. So these checks cover all of them. A kind of step that is not known here is refused.

A small write may stay pending in an overlay, which shows what the user must see: the visible data
as it was, and the transaction's own writes. But an overlay knows neither privileges nor the unique
keys of hidden entities. So a write stays pending only if it surely passes those checks, and is
applied at once in any doubt.

A *write set* is the list of a transaction's changes, and a *root* is one version of a whole graph.
An *overlay* holds a few changes on top of an unchanged root. ``CheckedWrites.apply`` is the main
path, and ``surely_accepts`` decides whether a write may stay pending.
"""

from collections.abc import Callable, Iterable
from typing import Any, NamedTuple, Self

import numpy as np

from rayft.graph import gql
from rayft.graph.authorization.privileges import LOCK_KEY, GraphAction, Restrictions
from rayft.graph.authorization.restricted.rules import read_rules
from rayft.graph.authorization.restricted.visibility import Visibility
from rayft.graph.errors import (
    ConflictError,
    ConnectedNodeError,
    ConstraintError,
    ErrorText,
    GraphError,
    GraphTypeError,
)
from rayft.graph.storage import entity_changes as e
from rayft.graph.storage import write_set as w
from rayft.graph.storage.base.nested_values import values_at
from rayft.graph.storage.index.sort_keys import equality_key
from rayft.graph.storage.schema import NODE, RELATIONSHIP
from rayft.graph.storage.store import Root
from rayft.graph.values.vector import IntArray, Vector

_NO_IDS: IntArray = np.empty(0, dtype=np.int64)
_CREATION_FAILED = "Neo.DatabaseError.Schema.ConstraintCreationFailed"


def forbidden(what: str, privilege: str) -> GraphError:
    """Build the error for a write that lacks ``privilege``.

    ``what`` names the write, and begins the message: for example, "Deleting a node".
    """
    return GraphError(
        ErrorText(
            f"{what} is not allowed: the privilege {privilege} is missing or denied.",
            "SHOW USER PRIVILEGES lists what this user may do.",
        ),
        code="Neo.ClientError.Security.Forbidden",
    )


class _WriteStep(NamedTuple):
    """A step of a write set, normalised so that single and bulk writes are checked alike."""

    action: GraphAction
    of_nodes: bool
    ids: IntArray
    names: tuple[str, ...] = ()  # the labels or the type that it creates, sets or removes
    keys: tuple[str, ...] = ()  # the properties that it sets or removes
    values: Any = None  # a vector or a single value; a creation has one for each key
    ends: IntArray = _NO_IDS  # the end nodes of new relationships


def _ids(*ids: int) -> IntArray:
    return np.array(ids, dtype=np.int64)


def _creation(
    ids: IntArray, names: tuple[str, ...], values: dict[str, Any], ends: IntArray = _NO_IDS
) -> _WriteStep:
    keys = tuple([key for key, value in values.items() if not _is_null(value)])
    return _WriteStep(GraphAction.CREATE, ends is _NO_IDS, ids, names, keys, values, ends)


def _is_null(value: Any) -> bool:
    return value is None or (isinstance(value, Vector) and bool(value.null_mask().all()))


# For each class of step, a function that converts it to a ``_WriteStep``. The classes in ``e``
# change one entity, and those in ``w`` change many.
_CHANGES: dict[type, Callable[[Any], _WriteStep]] = {
    e.NewNode: lambda s: _creation(_ids(s.id), s.labels, s.properties),
    w.CreateNodes: lambda s: _creation(s.ids, s.labels, s.properties),
    e.NewRelationship: lambda s: _creation(
        _ids(s.id), (s.type,), s.properties, _ids(s.source, s.target)
    ),
    w.CreateRelationships: lambda s: _creation(
        s.ids, (s.type,), s.properties, np.concatenate((s.sources, s.targets))
    ),
    e.NodeValue: lambda s: _WriteStep(
        GraphAction.SET_PROPERTY, True, _ids(s.id), (), (s.key,), s.value
    ),
    w.SetNodeProperty: lambda s: _WriteStep(
        GraphAction.SET_PROPERTY, True, s.ids, (), (s.key,), s.values
    ),
    e.RelationshipValue: lambda s: _WriteStep(
        GraphAction.SET_PROPERTY, False, _ids(s.id), (), (s.key,), s.value
    ),
    w.SetRelationshipProperty: lambda s: _WriteStep(
        GraphAction.SET_PROPERTY, False, s.ids, (), (s.key,), s.values
    ),
    e.LabelAdded: lambda s: _WriteStep(GraphAction.SET_LABEL, True, _ids(s.id), (s.label,)),
    w.AddLabel: lambda s: _WriteStep(GraphAction.SET_LABEL, True, s.ids, (s.label,)),
    e.LabelRemoved: lambda s: _WriteStep(GraphAction.REMOVE_LABEL, True, _ids(s.id), (s.label,)),
    w.RemoveLabel: lambda s: _WriteStep(GraphAction.REMOVE_LABEL, True, s.ids, (s.label,)),
    e.NodeDeleted: lambda s: _WriteStep(GraphAction.DELETE, True, _ids(s.id)),
    w.DeleteNodes: lambda s: _WriteStep(GraphAction.DELETE, True, s.ids),
    e.RelationshipDeleted: lambda s: _WriteStep(GraphAction.DELETE, False, _ids(s.id)),
    w.DeleteRelationships: lambda s: _WriteStep(GraphAction.DELETE, False, s.ids),
}


class CheckedWrites:
    """Wraps a root for one transaction, and checks each write against the user's privileges."""

    __slots__ = ("_counts", "_restrictions", "_root", "_visible")

    def __init__(self, root: Root, restrictions: Restrictions) -> None:
        self._root = root
        self._restrictions = restrictions
        self._visible = Visibility(root, read_rules(restrictions))
        self._counts: dict[Any, Any] = {}  # cached counts, valid until the root changes

    def fork(self) -> Self:
        """Return the same user's view of a fork of the root, with the transaction's writes."""
        twin = type(self)(self._root.fork(), self._restrictions)
        twin._visible = self._visible.fork(twin._root)
        return twin

    def go_back_to(self, fork: Self) -> None:
        """Like ``Root.go_back_to``."""
        self._root.go_back_to(fork._root)
        self._visible = fork._visible.fork(self._root)
        self._counts.clear()

    def apply(self, write_set: w.WriteSet, *, partial: bool = False) -> w.Counters:
        """Like ``Root.apply``. Also raises ``GraphError`` if the user lacks a privilege."""
        steps = [step for step in write_set.steps if not isinstance(step, w.SCHEMA_OPERATIONS)]
        changes = [_CHANGES[type(step)](step) for step in steps]
        self._keep_original_state(changes)
        for change in changes:
            if self._restrictions.hides:
                self._check_visible(change)
                self._check_readable(change)
            if self._restrictions.limits_writes:
                self._check_privileges(change, changes)
                self._check_names(change)
        hidden_removal_count = self._hidden_removals(changes)
        try:
            counters = self._root.apply(write_set, partial=partial)
        except ConstraintError as error:
            raise self._without_hidden(error) from None
        self._counts.clear()
        self._visible.note_change()
        if self._restrictions.hides:
            for change in changes:
                self._note_own(change)
        counters.properties_set -= hidden_removal_count
        return counters

    def check(self, write_set: w.WriteSet) -> None:
        """Like ``Root.check``."""
        try:
            self._root.check(write_set)
        except ConstraintError as error:
            raise self._without_hidden(error) from None

    def _keep_original_state(self, changes: list[_WriteStep]) -> None:
        """Preserve the original labels and values for access checks, before ``changes`` apply."""
        actions = {change.action for change in changes if change.of_nodes}
        # No snapshot is needed if the nodes are only created, or only get properties, unless a rule
        # tests one of those properties.
        if actions - {GraphAction.CREATE, GraphAction.SET_PROPERTY} or len(actions) > 1:
            self._visible.keep_original_state()
        tested = self._visible.rules.condition_keys
        if tested:
            for change in changes:
                if change.action is GraphAction.SET_PROPERTY and change.keys[0] in tested:
                    self._visible.keep_original_state()
        for change in changes:
            if change.of_nodes and change.action is GraphAction.CREATE:
                self._visible.note_new_nodes(change.ids, change.names)

    # ----------------------------------------------------------------- pending writes

    def surely_accepts(self, write_set: w.WriteSet, *, partial: bool) -> bool:
        """Whether ``apply`` would find nothing wrong with an overlay's write set that the overlay
        has not ruled out itself. Earlier write sets that passed this test may still be pending.
        """
        restrictions = self._restrictions
        root = self._root
        # Only ``apply`` redacts the error of a required property, and guards a branch.
        if not restrictions.sets_hidden or (root.schema.has_required and not partial):
            return False
        try:
            return all(map(self._surely_accepts, write_set.steps))
        except GraphError:
            return False

    def _surely_accepts(self, step: w.Step) -> bool:
        """Like ``surely_accepts``, for one step. Raises ``GraphError`` if it is forbidden."""
        if isinstance(step, e.NewNode):
            is_accepted = self._has_free_keys(step)
        elif isinstance(step, e.NewRelationship):
            indexes = self._root.schema.on_type(step.type)
            is_accepted = not any(index.unique for index in indexes)
            is_accepted &= self._is_unhidden(step.source, True)
            is_accepted &= self._is_unhidden(step.target, True)
        elif isinstance(step, (e.NodeValue, e.RelationshipValue)):
            is_accepted = self._surely_sets(step.id, isinstance(step, e.NodeValue), step.key)
        else:
            return False
        if is_accepted and self._restrictions.limits_writes:
            change = _CHANGES[type(step)](step)
            self._check_privileges(change, [change])
            self._check_names(change)
        return is_accepted

    def _is_unhidden(self, owner: int, of_nodes: bool) -> bool:
        """Whether an entity is visible, or is not in the root because its creation is pending."""
        exists = self._root.has_node if of_nodes else self._root.has_relationship
        return self._visible.value_test((), of_nodes)(owner) or not exists(owner)

    def _has_free_keys(self, node: e.NewNode) -> bool:
        """Whether no stored node, hidden or not, has one of a new node's unique keys."""
        root = self._root
        for label in node.labels:
            for index in root.schema.by_label.get(label, ()):
                if index.unique:
                    info = index.info
                    values = [*map(node.properties.get, info.top_keys)]
                    values = values_at(info.properties, values) if info.has_paths else values
                    if root.lookup_key(index, equality_key(values)):
                        return False
        return True

    def _surely_sets(self, owner: int, of_nodes: bool, key: str) -> bool:
        """Whether a property is no unique key, and the root can tell who may set it."""
        root = self._root
        entity = NODE if of_nodes else RELATIONSHIP
        is_indexed = root.schema.is_indexed(key, entity)
        if not (root.has_node(owner) if of_nodes else root.has_relationship(owner)):
            # The creation is pending, so the root knows neither the labels nor the type.
            rule = self._restrictions.rule(GraphAction.SET_PROPERTY, of_nodes=of_nodes, key=key)
            return rule.allows_all and not is_indexed
        indexes = root.schema.concerned(key, entity, root.names_of, owner) if is_indexed else ()
        return not any(index.unique for index in indexes) and self._is_unhidden(owner, of_nodes)

    def keeps_visibility(self, steps: Iterable[w.Step]) -> bool:
        """Whether a new transaction after these steps would see the same as the one that made them.

        That is so if the user may read all that they write, and no rule tests any of it.
        """
        rules = self._visible.rules
        for step in steps:
            change = _CHANGES[type(step)](step)
            of_nodes = change.of_nodes
            names = change.names
            key_rules = [*filter(None, [rules.key(key, of_nodes) for key in change.keys])]
            if change.action is GraphAction.CREATE:
                traversal = rules.nodes if of_nodes else rules.relationships
                if not all(rule.allows(names) for rule in (traversal, *key_rules)):
                    return False
            elif change.action is not GraphAction.SET_PROPERTY or key_rules:
                return False
            if not rules.condition_keys.isdisjoint(change.keys):
                return False
        return True

    # ----------------------------------------------------------------- privileges

    def _check_privileges(self, change: _WriteStep, changes: list[_WriteStep]) -> None:
        """Raise unless the user may make ``change``, which is one of ``changes``."""
        action = change.action
        of_nodes = change.of_nodes
        rule_for = self._restrictions.rule
        if action is GraphAction.CREATE:
            self._check_creation(change)
        elif action in (GraphAction.SET_LABEL, GraphAction.REMOVE_LABEL):
            (label,) = change.names
            if not rule_for(action, of_nodes=True).allows(change.names):
                # A write that leaves the node unchanged needs no privilege.
                had = self._visible.judged.has_label(change.ids, label)
                if (had != (action is GraphAction.SET_LABEL)).any():
                    verb = "Setting" if action is GraphAction.SET_LABEL else "Removing"
                    raise forbidden(f"{verb} the label `{label}`", action.value)
        else:
            # A deletion (without a key) or the setting of a property.
            key = change.keys[0] if change.keys else None
            rule = rule_for(action, of_nodes=of_nodes, key=key)
            refused = change.ids[~self._visible.allowed(rule, change.ids, of_nodes)]
            for names in self._names_of(refused, of_nodes, changes):
                if not rule.allows(names):
                    verb = "Deleting" if key is None else f"Setting the property `{key}` of"
                    raise forbidden(f"{verb} {_entity(of_nodes, names)}", action.value)

    def _names_of(
        self, ids: IntArray, of_nodes: bool, changes: list[_WriteStep]
    ) -> Iterable[tuple[str, ...]]:
        """Return the labels or the type of the first existing entity among ``ids``.

        The types of any relationships among ``ids`` that ``changes`` create are included, too.
        """
        if of_nodes or not len(ids):
            return map(self._visible.judged.labels_of, ids[:1].tolist())
        numbers = self._root.relationship_types(ids)
        first = numbers[numbers >= 0][:1].tolist()
        found: list[tuple[str, ...]] = [(self._root.type_name(number),) for number in first]
        for change in changes:
            if change.action is GraphAction.CREATE and not change.of_nodes:
                found += [change.names] * bool(np.isin(change.ids, ids).any())
        return found

    def _check_creation(self, change: _WriteStep) -> None:
        of_nodes = change.of_nodes
        names = change.names
        rule_for = self._restrictions.rule
        rule = rule_for(GraphAction.CREATE, of_nodes=of_nodes)
        if not rule.allows(names):
            raise forbidden(f"Creating {_entity(of_nodes, names)}", GraphAction.CREATE.value)
        if of_nodes:
            for label in names:
                # Without this check, one granted label would let a user assign all others.
                setting = rule_for(GraphAction.SET_LABEL, of_nodes=True)
                if label in setting.denied or not (
                    rule.allows((label,)) or setting.allows((label,))
                ):
                    raise forbidden(f"Setting the label `{label}`", GraphAction.SET_LABEL.value)
        for key in change.keys:
            if not rule_for(GraphAction.SET_PROPERTY, of_nodes=of_nodes, key=key).allows(names):
                what = f"Setting the property `{key}` of {_entity(of_nodes, names)}"
                raise forbidden(what, GraphAction.SET_PROPERTY.value)

    def _check_names(self, change: _WriteStep) -> None:
        """Refuse a label, type or key that is new to the graph, unless the user may add one."""
        root = self._root
        restrictions = self._restrictions
        if not (restrictions.new_labels if change.of_nodes else restrictions.new_types):
            id_of = root.label_id if change.of_nodes else root.type_id
            if change.action is not GraphAction.REMOVE_LABEL:
                for name in change.names:
                    if id_of(name) is None:
                        what = "node label" if change.of_nodes else "relationship type"
                        raise forbidden(
                            f"Using the new {what} `{name}`", f"CREATE NEW {what.upper()}"
                        )
        # A key enters the catalog even if its value is null.
        keys = change.values if change.action is GraphAction.CREATE else change.keys
        if not restrictions.new_keys:
            for key in keys:
                if root.key_id(key) is None and not (key == LOCK_KEY and _is_null(change.values)):
                    raise forbidden(
                        f"Using the new property name `{key}`", "CREATE NEW PROPERTY NAME"
                    )

    # ----------------------------------------------------------------- what is hidden

    def _check_visible(self, change: _WriteStep) -> None:
        """Reject a change to a hidden entity, with the error for a nonexistent one."""
        root = self._root
        creates = change.action is GraphAction.CREATE
        ids, of_nodes = (change.ends, True) if creates else (change.ids, change.of_nodes)
        if not len(ids):
            return
        unseen = ids[~self._visible.entities(ids, of_nodes)]
        if len(unseen):
            alive = root.nodes_alive if of_nodes else root.relationships_alive
            for hidden in unseen[alive(unseen)][:1].tolist():
                what = "node" if of_nodes else "relationship"
                raise ConflictError(
                    f"{what} {hidden} does not exist any more; retry the transaction",
                    entity=(what, hidden),
                )
        # A node with hidden relationships cannot be deleted, since the user cannot delete those.
        if of_nodes and change.action is GraphAction.DELETE and self._visible.hides_relationships():
            rows, relationships, _ = root.expand(ids, "both")
            for row in rows[~self._visible.relationships(relationships)][:1].tolist():
                raise ConnectedNodeError(
                    f"Cannot delete node<{ids.item(row)}>, because it still has relationships."
                    " This user cannot see all of them, so somebody who can must delete them"
                    " first.",
                    diagnostics=gql.RELATIONSHIPS_STILL_EXIST,
                )

    def _check_readable(self, change: _WriteStep) -> None:
        """Refuse to set a hidden property of an existing entity, unless ``sets_hidden`` is on."""
        if self._restrictions.sets_hidden or change.action is not GraphAction.SET_PROPERTY:
            return
        (key,), ids, root = change.keys, change.ids, self._root
        hidden = ids[~self._visible.keys(ids, key, change.of_nodes)]
        alive = root.nodes_alive if change.of_nodes else root.relationships_alive
        if self._visible.rules.may_reveal(key, change.of_nodes) and alive(ids).any():
            what = f"In a branch, setting the property `{key}`, which decides what may be read,"
            raise forbidden(what, GraphAction.READ.value)
        if alive(hidden).any():
            raise forbidden(
                f"In a branch, setting the hidden property `{key}`", GraphAction.READ.value
            )

    def _hidden_removals(self, changes: list[_WriteStep]) -> int:
        """Count the hidden values that ``changes`` remove, which the summary must not reveal."""
        count = 0
        earlier: dict[tuple[bool, str], list[IntArray]] = {}
        for change in changes:
            if change.action is not GraphAction.SET_PROPERTY:
                continue
            (key,), ids, of_nodes = change.keys, change.ids, change.of_nodes
            if self._visible.rules.key(key, of_nodes) is None:
                continue
            # Ids that an earlier step has written no longer have their stored value.
            before = earlier.setdefault((of_nodes, key), [_NO_IDS])
            removed = _removed(ids, change.values)
            removed = removed[~self._visible.keys(removed, key, of_nodes)]
            if len(removed):
                removed = removed[~np.isin(removed, np.concatenate(before))]
                read = self._root.node_property if of_nodes else self._root.relationship_property
                count += int(np.count_nonzero(~read(removed, key).null_mask()))
            before.append(ids)
        return count

    def _note_own(self, change: _WriteStep) -> None:
        """Keep what a change has written visible to its transaction, if the rules would hide it."""
        visible = self._visible
        of_nodes = change.of_nodes
        traversal_rule = visible.rules.nodes if of_nodes else visible.rules.relationships
        creates = change.action is GraphAction.CREATE
        if creates and not traversal_rule.allows(change.names):
            visible.note_own(change.ids, of_nodes, None)
        for key in change.keys:
            rule = visible.rules.key(key, of_nodes)
            if rule is not None and not (creates and rule.allows(change.names)):
                visible.note_own(change.ids, of_nodes, key)

    def _without_hidden(self, error: ConstraintError) -> ConstraintError:
        """Redact a constraint error, so that it shows no ids or values hidden from the user."""
        if not self._restrictions.hides:
            return error
        if error.code == _CREATION_FAILED:
            return ConstraintError(
                "Unable to create the constraint: existing data violates it. For details, run it "
                "as a user who can read all data.",
                code=error.code,
            )
        if isinstance(error, GraphTypeError):
            return GraphTypeError(error.redacted)
        if type(error) is not ConstraintError:  # the other kinds show no value
            return error
        kind, holder = error.entity or ("an entity", None)
        if holder is not None and self._shows_unique_values(holder, kind == NODE):
            return error
        return ConstraintError(
            f"{kind.capitalize()} already exists with a value that a constraint"
            " requires to be unique. It, or the value, is hidden from this user.",
            diagnostics=gql.NOT_UNIQUE,
        )

    def _shows_unique_values(self, holder: int, of_nodes: bool) -> bool:
        """Whether the user sees an entity, and its values of all keys that must be unique."""
        root = self._root
        ids = _ids(holder)
        exists = root.has_node(holder) if of_nodes else root.has_relationship(holder)
        # The refused write set would have created this entity, so the user supplied its values.
        if not exists:
            return True
        rules = [
            rule
            for rule in root.constraints()
            if rule.indexed and (rule.entity == NODE) is of_nodes
        ]
        if not self._visible.entities(ids, of_nodes).item(0):
            return False
        held = root.node_properties(holder) if of_nodes else root.relationship_properties(holder)
        keys = tuple({key for rule in rules for key in rule.properties if key in held})
        return bool(self._visible.values(ids, keys, of_nodes).item(0))


def _removed(ids: IntArray, values: Any) -> IntArray:
    """Return the distinct ids whose stored value is removed: the first value assigned is null."""
    if not isinstance(values, Vector):
        return ids if values is None else _NO_IDS
    null = values.null_mask()
    if not null.any():
        return _NO_IDS
    ids, first = np.unique(ids, return_index=True)
    return ids[null[first]]


def _entity(of_nodes: bool, names: tuple[str, ...]) -> str:
    if not of_nodes:
        return f"a relationship of the type `{names[0]}`"
    labels = ", ".join(f"`{name}`" for name in names)
    return f"a node with the label{'s' * (len(names) > 1)} {labels}" if names else "a node"
