"""Decides whether a column is a foreign key, and to which nodes. In doubt, it links nothing.

Each target gets a *weight*, the sum of the evidence for and against it. Its unit is roughly a bit:
one more doubles the odds. The evidence is of four kinds:

* what the names say;
* how unlikely the fit of the values is by chance. Small integers fit every counter, so their fit
  counts for little, and only by how they spread over it;
* whether the column may be its own table's key, which fits the key of any similar table;
* whether the other references of the two tables contradict each other in the joined rows.

A column is linked if its best-named target has the weight ``STRONG`` and a clear lead over the
others. Otherwise the user is offered the targets that the values allow and that have some evidence.
``benchmarks/references.py`` measures the rule.

Start reading at ``judge_foreign_key``. A *target* is a property of nodes to which a column may
refer, such as ``Customer.id``. A value *fits* if the target has it, and the *share* is the fraction
of a column's distinct values that fit. A *counter* is a key such as 1, 2, 3. A *subject* is a
table's normalized name (``names.py``). A *role* is a name for a person, such as manager.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Final, NamedTuple

from rayft.graph.values.vector import IntArray
from rayft.transfer.mapping import chance, names
from rayft.transfer.mapping.drafts import MappingDraft
from rayft.transfer.mapping.names import NameMatch
from rayft.transfer.mapping.targets import GraphKeys, Target

STRONG: Final = 6  # the least weight that links a column
_MARGIN: Final = 2  # the lead that a target needs over the next best one
_FIT_MIN: Final = 0.5  # the least fraction of a column's distinct values that a target must have
_UNNAMED_FIT_MIN: Final = 0.8  # the same, if the column's name does not suggest a reference
_OFFERED_FIT_MIN: Final = 0.9  # the same for a link that is offered, and that no name suggests
_OFFERED: Final = 3  # the least weight of such an offer, unless the name is that of some reference
_LONG_ID_CHARS: Final = 10  # even one such id does not fit by chance
_TREE_PARENTS_MIN: Final = 8  # fewer values name only earlier rows by chance
_SAME_SHARE_MIN: Final = 0.95  # two columns agree if this fraction of the joined rows is equal
_DIFFERENT_SHARE_MAX: Final = 0.6  # they contradict each other if at most this fraction is equal
_CLOSE_FIT: Final = 0.8  # a target competes if it matches this fraction of the best one's values

# The ranks of targets that a column is not named after. They lie between those of ``NameMatch``.
_RANK_OWN_TABLE: Final = 0.75  # an id that is partly named after its own table
_RANK_PARENT: Final = 0.5  # a parent or a manager in the column's own table
_RANK_ROLE: Final = 0.25  # a table of people, for a column that is named after a role


class _NameWeights(NamedTuple):
    """The weight of a kind of name, depending on whether it has a word such as "id"."""

    with_id_word: float
    without_id_word: float


_NO_WEIGHTS: Final = _NameWeights(0, 0)
_NAMES_TABLE: Final = _NameWeights(12, 7.5)  # customer_id, customer
_NAMES_KEY: Final = _NameWeights(10, 7.5)  # cust_no or sku, if the key has that name
_ENDS_IN_TABLE: Final = _NameWeights(8, 6.5)  # billing_customer_id, home_team
_ENDS_IN_KEY: Final = _NameWeights(8, 4)  # billing_cust_no, birth_year
_ABBREVIATES: Final = _NameWeights(6.5, 0)  # cust_id
_NAMES_PART: Final = _NameWeights(3.5, 0)  # status_id for order_statuses, outside of the orders
_ROLE: Final = 8  # manager_id, created_by
_PLACE: Final = 4  # origin, for a table of airports
_POINTER: Final = 0.5  # thing_id
_NAMES_OTHER_KIND: Final = -4  # userId for movieId
_NAMES_OTHER_TABLE: Final = -10  # team_id for the key of franchises, beside a table of teams
_NAMES_OTHER_NUMBERING: Final = -7  # legacy_film_id for film_id
# The weight of a column of which no value fits. A partial fit has its share of that.
_MISSES: Final = -8
_OWN_COUNTER: Final = -3  # the column numbers its table's rows from the start
_SAME_KIND: Final = -4  # by its name or its columns, that table has the same kind of rows
_SAME_COLUMNS: Final = -7  # the tables are copies, or parts of one table
_OTHER_REFERENCES: Final = 4  # for or against, as they agree in the joined rows
_NO_KEY: Final = "its values are those of a column that is not the key"
_AUDIT_WORDS: Final = frozenset({"created", "updated", "modified", "update", "rowguid"})
_GENERIC: Final = frozenset({(), ("name",), ("title",), ("type",), ("email",), ("date",)})


@dataclass(frozen=True, slots=True)
class TargetDecision:
    """The target that a column refers to, or the candidates if that is undecided."""

    target: Target | None = None
    candidates: tuple[Target, ...] = ()
    doubt: str = ""  # why no candidate is linked, as a clause for the user


class Evidence:
    """The evidence from a column's name and values that it refers to a target."""

    def __init__(
        self, draft: MappingDraft, column: str, graph: GraphKeys, others: Sequence[MappingDraft]
    ):
        self.profile = draft.profile
        self.column = column
        # ``column`` may also stand for the members of a column's lists.
        lists = [name for name, members in draft.profile.members.items() if members == column]
        self.has_members = bool(lists)
        self.name = (
            names.member_name(lists[0]) if lists else draft.profile.columns[column].name or column
        )
        self._draft = draft
        self._subject = draft.subject
        self._samples = draft.profile.samples[column]
        self._graph = graph
        self._others = others
        self._shares: dict[Target, float] = {}
        self._is_upward = names.points_upward(self.name, draft.subject)
        self._is_role = self._is_upward or names.is_role(self.name)
        self.has_id_word = names.is_id_like(self.name) or names.is_pointer(self.name)

    @cached_property
    def values(self) -> IntArray:
        return self.profile.values(self.column)

    @cached_property
    def is_text(self) -> bool:
        """Whether no sampled value is an integer."""
        return bool(self._samples) and not any(t.lstrip("-").isdigit() for t in self._samples)

    def share(self, target: Target) -> float:
        """The fraction of the column's distinct values that occur among the target's ids."""
        if target not in self._shares:
            share = float(target.has(self.values).mean()) if len(self.values) else 0.0
            if share < 1 and (target.is_key or not target.columns) and target.property:
                share = max(share, self._graph.share(target, self._samples))
            self._shares[target] = share
        return self._shares[target]

    def is_own(self, target: Target) -> bool:
        """Whether the target is a column of the same table as the examined column."""
        return any(profile is self.profile for profile, _ in target.columns)

    def naming(self, target: Target) -> NameMatch:
        """Return how well the column's name matches the target's table or its key."""
        return max(self._table_naming(target), self._key_naming(target))

    def _table_naming(self, target: Target) -> NameMatch:
        own = names.words(self.name)
        other = names.words(target.property)
        found = names.likeness(self.name, target.subject)
        # The column may be named after the table and the property, as in ``customer_email``.
        if other and len(own) > len(other) and own[-len(other) :] == other:
            found = max(found, names.likeness("_".join(own[: -len(other)]), target.subject))
        return NameMatch.EXACT if target.is_second_id else found

    def _key_naming(self, target: Target) -> NameMatch:
        if not target.is_key or names.stem(target.property) in _GENERIC:
            return NameMatch.NONE
        own = names.words(self.name)
        other = names.words(target.property)
        if own == other:
            return NameMatch.EXACT
        return NameMatch.SUFFIX if own[-len(other) :] == other else NameMatch.NONE

    # ----------------------------------------------------------------- which targets are possible

    def rank(self, target: Target) -> float:
        """Rank a target by the column's name alone. Only the best-ranked targets are weighed."""
        naming = self.naming(target)
        is_clear = naming >= NameMatch.SUFFIX
        if self.is_own(target) and not self._is_role and not (self.has_id_word and is_clear):
            # Neither ``categories.category`` nor ``post_tags.tag_id`` names a row of its own table.
            return _RANK_OWN_TABLE if naming and self.has_id_word else 0
        if is_clear or (naming and (self.has_id_word or self.is_text)):
            return naming if self._name_weight(target) > _POINTER or self.is_text else 0
        if self._is_upward and self.is_own(target):
            return _RANK_PARENT
        return _RANK_ROLE if self._is_role and names.fills_role(self.name, target.subject) else 0

    def fits(self, target: Target) -> bool:
        """Whether the values allow a reference to the target at all."""
        if (self.profile, self.column) in target.columns or target.is_row_number:
            return False
        needs_no_name = target.is_key or (self._is_role and self.is_text)
        if self.rank(target) < _RANK_OWN_TABLE and not needs_no_name:
            return False
        if self._is_unique_by_chance(target):
            return False
        # A code may repeat its own row's id. So may a parent, but only in the root.
        own = [name for profile, name in target.columns if profile is self.profile]
        self_reference_share = 0.0
        if own and not self.has_members:
            self_reference_share = self.profile.equal_share(self.column, own[0])
        if self_reference_share >= (1 if self._is_role else 0.5):
            return False
        is_expected = self.rank(target) >= _RANK_PARENT or names.is_pointer(self.name)
        return self.share(target) >= (_FIT_MIN if is_expected else _UNNAMED_FIT_MIN)

    def _is_unique_by_chance(self, target: Target) -> bool:
        """Whether the target is unique only because its table has one row, and is no likely id."""
        is_named = self._is_role or self._table_naming(target) or names.is_id_like(target.property)
        is_alike = names.words(self.name) == names.words(target.property)
        return target.row_count() == 1 and is_alike and not is_named

    def is_namesake(self, target: Target) -> bool:
        """Whether the target is another table's unique column with the same name and values."""
        if self.is_own(target) or names.words(self.name) != names.words(target.property):
            return False
        if self._is_unique_by_chance(target) or self._has_same_columns(target):
            return False
        is_telling = names.stem(self.name) not in _GENERIC and self.profile.has_repeats(self.column)
        return is_telling and self.share(target) >= _UNNAMED_FIT_MIN

    def is_named_key(self, target: Target) -> bool:
        """Whether the column is named as the id of another table, whatever its values are."""
        is_other = target.is_key and not self.is_own(target)
        return is_other and self.has_id_word and self.naming(target) == NameMatch.EXACT

    def other_ids(self, key: Target) -> Iterator[Target]:
        """Yield the further unique ids of a key's table that have this column's values."""
        for other in map(key.beside, self._graph.property_names(key)):
            name = other.property
            is_id = names.is_id_like(name) or names.words(name) == names.words(self.name)
            if not is_id or name == key.property or (self.profile, self.column) in other.columns:
                continue
            if self.share(other) >= _OFFERED_FIT_MIN and not self._graph.has_repeats(other):
                yield other

    def is_rare_fit(self, target: Target) -> bool:
        """Whether the values fit the target so unexpectedly that no matching name is needed."""
        return self._surprise(target) >= STRONG and not self._has_same_columns(target)

    def is_worth_offering(self, target: Target) -> bool:
        """Whether to ask the user about a target that the column is not named after.

        A small number fits some counter in most imports, which alone is worth no question.
        """
        if self.share(target) < (_FIT_MIN if self.rank(target) else _OFFERED_FIT_MIN):
            return False
        if self.is_own(target) and self._relates_own_rows(target):
            return True
        weight = self.weight(target)
        if self.rank(target):
            return weight > 0
        if names.measures(self.name) and not self.is_text:
            return weight >= STRONG
        return weight + self.spread(target) > (0 if self._name_weight(target) > 0 else _OFFERED)

    def _relates_own_rows(self, target: Target) -> bool:
        """Whether the name relates two rows, or each row names an earlier one, as in a tree."""
        if names.ends_in_relation(self.name):
            return {*self._samples} != {"0", "1"}
        if len(self.values) < _TREE_PARENTS_MIN or self.has_members or names.measures(self.name):
            return False
        key = next(name for profile, name in target.columns if profile is self.profile)
        return chance.names_earlier_rows(self.profile.cells(self.column), self.profile.cells(key))

    # ----------------------------------------------------------------- the weight

    def weight(self, target: Target) -> float:
        """The sum of all evidence, except for the spread of the values."""
        # One value without a row is usual: it stands for "none", as 0 does.
        misses = max(1 - self.share(target) - 1 / len(self.values), 0)
        by_name = self._name_weight(target)
        total = by_name + _MISSES * misses + self.own_key_weight(target)
        if self._fits_anyway(target):
            return total + _MISSES * misses
        # Without a name, a partial fit may only show that two kinds of codes are made alike.
        trust = 1 if by_name >= STRONG else max(1 - 3 * misses, 0)
        return total + trust * self._surprise(target)

    def _surprise(self, target: Target) -> float:
        """Return the evidence from how unlikely it is that the values fit by chance.

        A single fitting value in a mostly empty column counts for nothing, unless it is a long id.
        """
        filled = self.profile.filled_count(self.column)
        is_sparse = 2 * filled <= self.profile.table.row_count
        is_id = (
            names.is_pointer(self.name) and min(map(len, self._samples or [""])) >= _LONG_ID_CHARS
        )
        if is_sparse and not is_id and round(self.share(target) * len(self.values)) < 2:
            return 0
        return chance.surprise(self._samples, target)

    def spread(self, target: Target) -> float:
        """The evidence from how far the values reach into a target that is a counter."""
        if self._fits_anyway(target):
            return 0
        is_named = self.naming(target) != NameMatch.PARTIAL or self._is_role
        count = self.profile.filled_count(self.column)
        return chance.spread(self.values, count, target, is_named=is_named)

    def _name_weight(self, target: Target) -> float:
        """Return the evidence from the column's name, for or against the target."""
        by_table = {
            NameMatch.PARTIAL: self._abbreviation(target),
            NameMatch.SUFFIX: _ENDS_IN_TABLE,
            NameMatch.EXACT: _NAMES_TABLE,
        }.get(self._table_naming(target), _NO_WEIGHTS)
        by_key = {NameMatch.SUFFIX: _ENDS_IN_KEY, NameMatch.EXACT: _NAMES_KEY}.get(
            self._key_naming(target), _NO_WEIGHTS
        )
        if self.has_id_word:
            weight = max(by_table.with_id_word, by_key.with_id_word)
        else:
            weight = max(by_table.without_id_word, by_key.without_id_word)
        if self.is_own(target) and not (self._is_role or self.has_id_word):
            weight = 0
        fills_role = self._is_upward and self.is_own(target)
        fills_role |= self._is_role and names.fills_role(self.name, target.subject)
        if fills_role and not self._describes_role():
            weight = max(weight, _ROLE)
        if names.names_place(self.name, target.subject):
            weight = max(weight, _PLACE if self.is_text else 0)
        own_words = (*target.subject, *names.words(target.property))
        if target.has_second_id or names.is_of_other_system(self.name, own_words):
            return weight + _NAMES_OTHER_NUMBERING
        if self.has_id_word and weight < _ROLE and self._names_other_table(target):
            return weight + _NAMES_OTHER_TABLE
        if weight or self.naming(target):
            return weight
        if not self._is_role and names.contradicts(self.name, target.subject, target.property):
            return _NAMES_OTHER_KIND
        return _POINTER if names.is_pointer(self.name) else 0

    def _describes_role(self) -> bool:
        """Whether the column says something about a role, as ``owner_height`` does."""
        if self.has_id_word or self.is_text:
            return names.measures(self.name)
        return {*self._samples} == {"0", "1"} or not names.ends_in_role(self.name)

    def _names_other_table(self, target: Target) -> bool:
        others = (draft.subject for draft in self._others if draft.subject != target.subject)
        return any(names.likeness(self.name, subject) == NameMatch.EXACT for subject in others)

    def _abbreviation(self, target: Target) -> _NameWeights:
        """The weights of a name that is only a part of the target's."""
        stem = names.stem(self.name)
        subject = target.subject
        if len(subject) == 1 or not {*stem} <= {*subject}:
            # A name that is nearly as long is another word, such as county beside country.
            is_short = 4 * len("".join(stem[-1:])) <= 3 * len("".join(subject))
            is_bare_own = self.is_own(target) and len(stem) == 1
            return _ABBREVIATES if is_short and not is_bare_own else _NO_WEIGHTS
        if stem[-1:] != subject[-1:]:  # ``order_id`` is not the id of an order item
            return _NO_WEIGHTS
        return _ENDS_IN_KEY if {*subject[:-1]} & {*self._subject} else _NAMES_PART

    # ----------------------------------------------------------------- a table's own key

    def _may_be_own_key(self, target: Target) -> bool:
        """Whether the column may identify its own table's rows, instead of being a reference."""
        if self.profile.has_repeats(self.column) or self.has_members:
            return False
        if self.is_own(target):  # a second id of the same rows
            return not names.relates_rows(self.name, target.subject)
        draft = self._draft
        if draft.key == (self.column,) or self._names_own_table:
            return True
        is_first = not draft.key and draft.plain_columns[:1] == [self.column]
        if not is_first or not self.has_id_word or self._is_role:
            return False
        # In a few rows, a foreign key is often unique by chance, so the columns must be alike, too.
        own, theirs = self._other_columns(target)
        return len(self.values) > 3 or (len(own & theirs) > 1 and self._has_same_columns(target))

    @property
    def _names_own_table(self) -> bool:
        stem = names.stem(self.name)
        return bool(stem) and self._subject[-len(stem) :] == stem

    def _fits_anyway(self, target: Target) -> bool:
        """Whether the values would fit as well if they were the ids of the table's own rows."""
        if not self._may_be_own_key(target):
            return False
        if self.is_own(target):
            return chance.is_counter(target)
        return self._has_same_columns(target) or chance.counts_from_start(self.values, target)

    def own_key_weight(self, target: Target) -> float:
        """Return the evidence on whether a unique column refers to the target one-to-one.

        A negative weight means that the column is more likely its own table's key.
        """
        if not self._may_be_own_key(target):
            return 0
        if self.is_own(target):
            return _NAMES_OTHER_NUMBERING if chance.is_counter(target) else 0
        if self._has_same_columns(target):
            return _SAME_COLUMNS
        weight = _OTHER_REFERENCES * self._agreement(target)
        if not chance.counts_from_start(self.values, target):
            return weight
        # Two counters rarely end at the same number.
        count = target.row_count() if target.columns else self._graph.count(target.label)
        weight += 0 if len(self.values) == count else _OWN_COUNTER
        names_neither = not (self._table_naming(target) or self.is_text or self._is_role)
        own, theirs = self._other_columns(target)
        is_alike = self._names_own_table or 2 * len(own & theirs) >= max(len(own), 1)
        return weight + (_SAME_KIND if is_alike or names_neither else 0)

    def is_own_id(self, target: Target) -> bool:
        """Whether the column rather identifies its own table's rows than those of the target."""
        return not self.is_own(target) and self.own_key_weight(target) < 0

    def _other_columns(self, target: Target) -> tuple[set[names.Words], set[names.Words]]:
        """The names of both tables' further columns, except those that any table may have."""
        stored = self._graph.property_names(target)
        theirs = {names.words(name) for name in stored if name != target.property}
        own = {names.words(name) for name in self._draft.plain_columns if name != self.column}
        audits = {words for words in own | theirs if _AUDIT_WORDS.intersection(words)}
        return own - audits, theirs - audits

    def _has_same_columns(self, target: Target) -> bool:
        """Whether the two tables have so many columns in common that one may be a copy."""
        own, theirs = self._other_columns(target)
        shared = len(own & theirs)
        if shared < 2:
            return bool(own) and (own == theirs or (own <= theirs and self._repeats_rows(target)))
        return own <= theirs or shared >= 0.6 * len(own | theirs)

    def _repeats_rows(self, target: Target) -> bool:
        """Whether the joined rows have the same value in a further column of the same name."""
        return any(
            self.profile.joined_equal_share((self.column, name), table, (key, name))
            >= _SAME_SHARE_MIN
            for table, key in target.columns[:1]
            for name in self._draft.id_columns
            if name not in (self.column, key) and name in table.columns
            if not (names.is_pointer(name) or self.profile.has_repeats(name))
        )

    def _agreement(self, target: Target) -> int:
        """Compare the other foreign keys that both tables have, in the rows that would be joined.

        Returns 1 if one of them agrees, -1 if all contradict each other, and otherwise 0.
        """
        shares = [
            self.profile.joined_equal_share((self.column, name), table, (key, other))
            for table, key in target.columns[:1]
            for name in self._draft.id_columns
            if name != self.column and names.is_pointer(name) and names.stem(name)
            if len(self.profile.values(name)) > 1
            for other in table.columns
            if other != key and names.words(other) == names.words(name)
        ]
        if not shares:
            return 0
        if max(shares) >= _SAME_SHARE_MIN:
            return 1
        return -1 if max(shares) <= _DIFFERENT_SHARE_MAX else 0


def judge_foreign_key(evidence: Evidence, targets: Sequence[Target]) -> TargetDecision:
    """Decide whether a column is a foreign key, and to which of ``targets`` it refers."""
    if not len(evidence.values) or (names.is_amount(evidence.name) and not evidence.is_text):
        return TargetDecision()
    # Find the targets that the values allow, and the best rank that the name gives any of them.
    fitting = [target for target in targets if evidence.fits(target)]
    rank = max(map(evidence.rank, fitting), default=0)
    named = [target for target in targets if evidence.is_named_key(target)]
    # The name says "id of that table", but no target with an exactly matching name fits.
    if named and rank < NameMatch.EXACT:
        # The values of a large table are known only in part, so there the name decides.
        if len(named) == 1 and not all(profile.is_whole for profile, _ in named[0].columns):
            return TargetDecision(named[0])
        if others := tuple(other for key in named for other in evidence.other_ids(key)):
            return TargetDecision(None, others, _NO_KEY)
        some = tuple(target for target in named if evidence.share(target) > 0)
        return TargetDecision(None, some, "few of its values fit")
    # Weigh the best-ranked targets, and link the winner if it is strong and clearly ahead.
    candidates = _best([target for target in fitting if evidence.rank(target) == rank], evidence)
    weights = {target: evidence.weight(target) for target in candidates}
    candidates.sort(key=lambda target: -weights[target])
    if not candidates:
        return _non_key_candidates(evidence, targets)
    best = candidates[0]
    is_clear = len(candidates) == 1 or weights[best] >= weights[candidates[1]] + _MARGIN
    if is_clear and weights[best] + evidence.spread(best) >= STRONG:
        return TargetDecision(best)
    # Nothing is linked. Choose the candidates to offer to the user, and the reason for asking.
    is_telling = rank >= NameMatch.SUFFIX or (evidence.has_members and evidence.is_own(best))
    possible = tuple(one for one in candidates if is_telling or evidence.is_worth_offering(one))
    if rank == 0 and len(possible) > 1:
        totals = {one: weights[one] + evidence.spread(one) for one in possible}
        possible = tuple(one for one in possible if totals[one] > max(totals.values()) - _OFFERED)
    if not possible and (decision := _non_key_candidates(evidence, targets)).candidates:
        return decision
    if evidence.own_key_weight(best) < 0:
        return TargetDecision(None, possible, "it may be an id of its own table's rows")
    doubt = "its values may fit by chance" if is_clear else "its values fit several keys"
    return TargetDecision(None, possible, doubt)


def _non_key_candidates(evidence: Evidence, targets: Sequence[Target]) -> TargetDecision:
    """Return the unique columns other than keys that the column's name or values suggest."""
    found = {str(target): target for target in targets if evidence.is_namesake(target)}
    for key in targets:
        is_named = evidence.naming(key) >= NameMatch.SUFFIX and evidence.has_id_word
        if key.is_key and not evidence.is_own(key) and (key.columns or is_named):
            for other in evidence.other_ids(key):
                if is_named or evidence.is_rare_fit(other):
                    found.setdefault(str(other), other)
    return TargetDecision(None, tuple(found.values()), _NO_KEY if found else "")


def judge_end(evidence: Evidence, targets: Sequence[Target]) -> TargetDecision:
    """Decide which nodes a relationship's start or end column refers to.

    An end must refer to something, so the only target that fits needs no further evidence.
    """
    keys = [target for target in targets if target.is_key or target.is_second_id]
    named = [target for target in keys if evidence.naming(target) >= NameMatch.SUFFIX]
    if len(named) == 1 and (evidence.share(named[0]) > 0 or not len(evidence.values)):
        return TargetDecision(named[0])
    fitting = _best([target for target in keys if evidence.share(target) > 0], evidence)
    fitting = fitting or _best([t for t in targets if evidence.share(t) >= _FIT_MIN], evidence)
    is_role = names.is_role(evidence.name)
    imported = [t for t in fitting if t.columns and evidence.share(t) == 1]
    people = [t for t in fitting if is_role and names.fills_role(evidence.name, t.subject)]
    # Take the first of these lists that leaves exactly one target.
    for some in (fitting, people, imported):
        if len(some) == 1:
            return TargetDecision(some[0])
    return TargetDecision(candidates=tuple(fitting or named))


def _best(targets: Sequence[Target], evidence: Evidence) -> list[Target]:
    """The targets that match nearly as many values as the best one, preferring keys."""
    most = max(map(evidence.share, targets), default=0.0)
    close = [target for target in targets if evidence.share(target) >= _CLOSE_FIT * most]
    seconds = [target for target in close if target.is_second_id]
    return seconds or [target for target in close if target.is_key] or close
