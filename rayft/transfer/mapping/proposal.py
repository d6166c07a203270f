"""Proposes how an import's tables map to nodes and relationships.

Headers and flags decide first, and then a database's declarations (``declarations.py``). The rest
is inferred from column names and values.

The steps are: find the keys of all tables, find the columns that refer to those keys, and decide
which tables hold relationships. The user's choices are never overruled. If the evidence is
ambiguous, the proposal contains a question instead of a guess, and the user answers it with a flag.

Start reading at ``_Proposer.run``. A *draft* is the unfinished mapping of one table, and its *kind*
says whether its rows become nodes or relationships. A *subject* is a table's normalized name
(``names.py``). A *target* is a property of nodes to which a column may refer. The *ends* are the
references to a relationship's start and end nodes. A *precedent* is a guess from an earlier mapping
of a table that is followed by replication. A *record* is what an earlier import has stored about a
table (``recorded_table.py``). A *doubt* is a question that needs no answer.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Final

import numpy as np

from rayft.client.job_handle import JobHandle
from rayft.graph.storage.base.distinct import distinct
from rayft.option_spelling import Option, hint, option
from rayft.transfer.entities import FileProblem
from rayft.transfer.mapping import names
from rayft.transfer.mapping.declarations import Declarations
from rayft.transfer.mapping.documents import Documents, type_column
from rayft.transfer.mapping.drafts import KEY_NAMES, MappingDraft
from rayft.transfer.mapping.evidence import (
    Evidence,
    TargetDecision,
    judge_end,
    judge_foreign_key,
)
from rayft.transfer.mapping.extraction import extract_nodes
from rayft.transfer.mapping.graph_types import GraphTypes
from rayft.transfer.mapping.model import Reference, TableMapping
from rayft.transfer.mapping.names import NameMatch
from rayft.transfer.mapping.options import (
    NODES,
    RELATIONSHIPS,
    MappingOptions,
    NamedTable,
    column_among,
    column_in,
    header_choice,
)
from rayft.transfer.mapping.padded_ids import padded_numbers
from rayft.transfer.mapping.profiles import TableProfile
from rayft.transfer.mapping.recorded_table import NO_TABLE, Key, RecordedTable
from rayft.transfer.mapping.reshaping import flag_value
from rayft.transfer.mapping.second_ids import with_second_ids
from rayft.transfer.mapping.targets import ANY_LABEL, GraphKeys, Target
from rayft.transfer.questions import Choice, OpenQuestions, Question
from rayft.transfer.source_records import recorded_tables
from rayft.transfer.tables.json_tables import JsonTable
from rayft.transfer.tables.table import ForeignKey, Table
from rayft.transfer.tables.workbook_tables import JoinedSheets

# The label and key of the nodes that are created for an edge list without a node table.
_IMPLIED_LABEL: Final = "Node"
_IMPLIED_KEY: Final = "id"
_DECIMAL_TYPES: Final = {"string": "keep all digits, as text", "double": "round them"}
_CONVENTION_CHOICES: Final = {
    "decimal": {
        ",": "the comma is the decimal separator",
        ".": "the point is the decimal separator",
    },
    "dates": {"dmy": "the day is first", "mdy": "the month is first"},
    "century": {f"{year}": f"the years are {year} to {year + 99}" for year in (2000, 1950, 1900)},
}


@dataclass
class Proposal:
    """The proposed mappings of all tables, or the questions that must be answered first."""

    tables: list[tuple[Table, TableMapping]] = field(default_factory=list)
    questions: list[Question] = field(default_factory=list)
    # Questions that need no answer. The mappings are those of each one's last choice.
    doubts: list[Question] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    offers: list[Choice] = field(default_factory=list)  # other mappings, such as by ``--extract``
    is_guessed: bool = False  # whether any table's kind (nodes or relationships) was inferred
    is_saved: bool = False  # whether the mappings are those of a mapping file


def propose(
    tables: Sequence[NamedTable],
    options: MappingOptions,
    database: JobHandle | None = None,
    *,
    has_graph_files: bool = False,
    refreshes: bool = False,
) -> Proposal:
    """Propose mappings. ``database`` is only read, for its types, keys and nodes.

    ``has_graph_files`` says that the import also has whole-graph files, whose nodes are in the
    unnamed id space. ``refreshes`` says that the tables refresh existing labels, so their keys are
    taken from the graph's constraints.

    Raises:
        FileProblem: a table cannot be read, or a flag does not fit the tables.
    """
    _check_flags([named.table for named in tables], options)
    kept = [named for named in tables if options.kind_of(named.table) != "skip"]
    return _Proposer(kept, options, database, has_graph_files, refreshes).run()


def _check_flags(tables: Sequence[Table], options: MappingOptions) -> None:
    flags = {"id": options.id, "from": options.start, "to": options.end}
    flags |= {"column": options.column, "reference": options.reference, "extract": options.extract}
    flags["type-column"] = options.type_column
    flags["keep-column"] = tuple(text for text in options.keep_column if text != "*")
    for flag, text in ((flag, text) for flag, texts in flags.items() for text in texts):
        name = text.partition("=")[0].partition(",")[0]
        # Together with --from, --id may name a key property of nodes in the graph, and not a
        # column.
        is_free = not name or name.endswith(".none") or (flag == "id" and options.start)
        is_unread = any(column_among(table.name, table.unread, name) for table in tables)
        if tables and not (is_free or is_unread or any(column_in(t, name) for t in tables)):
            there = "; ".join(f"{t.origin} has {', '.join(t.header)}" for t in tables[:10])
            raise FileProblem(f"{option(flag)}: there is no column {name!r}. {there}")
    known = [table.name for table in tables]
    for name, _, _ in (text.rpartition("=") for text in options.same_as):
        if name.lower() not in map(str.lower, known):
            raise FileProblem(
                f"{option('same-as')}: there is no table {name!r}; tables are {', '.join(known)}"
            )
    for name, _, kind in (text.rpartition("=") for text in options.kind):
        if name.lower() not in map(str.lower, known) or kind not in (NODES, RELATIONSHIPS, "skip"):
            raise FileProblem(
                f"{option('kind')} takes TABLE=nodes, =relationships or =skip; tables are "
                f"{', '.join(known)}"
            )


def _relationship_key(draft: MappingDraft, ends: tuple[str, ...]) -> tuple[str, ...]:
    """Choose the key of a table's relationships: both ends, perhaps with a line number.

    Rows that record events may repeat, and get no key.
    """
    numbers = [name for name in draft.numbering()[-1:] if not names.is_pointer(name)]
    is_event = any(names.dates_an_event(n, n in draft.profile.dated) for n in draft.plain_columns)
    is_unique = draft.profile.distinct_share(*ends) == 1
    return (*ends, *numbers) if numbers or (is_unique and not is_event) else ()


def _is_derived(draft: MappingDraft) -> bool:
    """Whether the user has asked for a JSON table, and so has said that its document is a graph."""
    table = draft.profile.table
    return isinstance(table, JsonTable) and table.is_derived


def _record(draft: MappingDraft) -> RecordedTable | None:
    """The record of a table whose meaning an earlier proposal has guessed, and no flag states."""
    table = draft.profile.table
    is_stated = draft.named.kind or draft.profile.is_neo4j or table.source_table or draft.precedent
    return (
        table.record if table.record and table.record.has_guessed_name and not is_stated else None
    )


def _recorded_references(draft: MappingDraft) -> list[Reference]:
    """The recorded ends and foreign keys that consist of one column, which the table still has."""
    record = _record(draft)
    return [
        reference
        for reference in ((*record.ends, *record.references) if record else ())
        if len(reference.columns) == 1 and reference.columns[0] in draft.profile.columns
        if reference.label and reference.space is None and not reference.properties
    ]


class _Proposer:
    def __init__(
        self,
        tables: Sequence[NamedTable],
        options: MappingOptions,
        database: JobHandle | None,
        has_graphs: bool,
        refreshes: bool,
    ) -> None:
        self._options = options
        self._graph = GraphKeys(database)
        self._types = GraphTypes(database) if database else None
        self._database = database
        self._refreshes = refreshes
        self._has_graph_files = has_graphs
        self._proposal = Proposal()
        self._doubtful_keys: list[MappingDraft] = []
        opened = [named.table for named in tables]
        # Two tables of a database never share a subject, because each has its own keys.
        shapes = [(frozenset(one.header), one.part if one.is_declared else "") for one in opened]
        subjects = names.distinct_subjects([one.name for one in opened], shapes)
        labels = self._types.labels if self._types else set()
        self._has_one_table = len(tables) == 1
        self._header_questions: list[Question] = []
        self._drafts: list[MappingDraft] = []
        for named, subject in zip(tables, subjects, strict=True):
            try:
                profile = TableProfile(named, options)
            except OpenQuestions as error:
                self._header_questions += error.questions
            else:
                draft = MappingDraft(named, profile, subject, labels)
                if options.earlier_name_of(named.table) == NO_TABLE:
                    draft.keep_apart({one.type or "".join(one.labels[:1]) for one in self._records})
                self._drafts.append(draft)
        for draft, name in [*padded_numbers(self._drafts, self._graph, self._types)]:
            self._read_as_numbers(draft, name)
        for draft in self._drafts:
            self._choose_spelling(draft)
        self._declared = Declarations(self._drafts, self._types)
        self._declared.set_names()
        for draft in self._drafts:
            if record := _record(draft):
                draft.label = "".join(record.labels[:1])
                draft.type = record.type
        self._documents = Documents(self._drafts, options, self._evidence)

    def run(self) -> Proposal:
        proposal = self._proposal
        drafts = self._drafts
        for draft in drafts:
            self._set_kind(draft)
            self._adopt_own_types(draft)
            proposal.is_guessed |= not (draft.named.kind or draft.profile.is_neo4j)
        if self._header_questions:
            # Keys and references depend on all tables, but the values of a column do not.
            proposal.questions += self._header_questions
            for draft in drafts:
                self._ask_about_columns(draft)
            return proposal
        for draft in drafts:
            if draft.kind != RELATIONSHIPS:
                self._set_key(draft)
        for draft in self._doubtful_keys:
            self._ask_about_key(draft)
        # The nodes' keys are known now, so the columns that refer to them can be found.
        self._share_id_space()
        for draft in drafts:
            if not (draft.kind or self._documents.split_flags(draft)):
                self._find_edge_list(draft)
        for draft in drafts:
            if draft.kind == RELATIONSHIPS:
                self._set_ends(draft)
            else:
                self._find_references(draft)
        self._join_ids()
        self._find_composite_references()
        for draft in drafts:
            if not draft.kind and not draft.is_open:
                self._settle_kind(draft)
        self._documents.fill_pools()
        for draft in drafts:
            self._finish(draft)
        self._share_keys()
        for draft in drafts:
            self._judge_key(draft)
        later = proposal.questions
        proposal.questions = []
        # Questions about columns come first, because their answers may settle the other questions.
        for draft in drafts:
            self._ask_about_header(draft)
            self._ask_about_columns(draft)
        proposal.questions += later
        if not proposal.questions:
            proposal.tables = [(draft.profile.table, draft.mapping()) for draft in drafts]
        for table, mapping in proposal.tables:
            columns = [name for one in mapping.references for name in one.columns]
            if table.source_table and not all(mapping.column(name).name for name in columns):
                advice = (
                    " To store one as well, for example for the condition of a privilege, name it "
                    f"with {option('keep-column')}"
                )
                proposal.notes.append(
                    "foreign keys become relationships, and are not stored as properties."
                    + hint(advice)
                )
                break
        return proposal

    def _finish(self, draft: MappingDraft) -> None:
        """Settle the types and the remaining columns of a table whose references are known."""
        proposal = self._proposal
        kept = self._options.keep_column
        self._set_type_column(draft)
        for text, choices in self._documents.doubts(draft, lambda: self._targets):
            self._ask(draft, text, choices, is_optional=True)
        proposal.offers += self._documents.offers(draft)
        if draft.kind == NODES and not draft.key and not draft.key_is_given:
            self._complete_key(draft)
        self._extract(draft)
        for column, one in draft.references.items():
            draft.references[column] = replace(one, type=self._spelled(one.type, one.label))
        self._adopt_referred_types(draft)
        draft.kept.update(draft.profile.columns if "*" in kept else draft.flagged(kept))
        self._declared.keep_columns(draft)
        self._declared.set_types(draft, draft.flagged(self._options.column))
        self._declared.find_rounded(draft, draft.flagged(self._options.column))
        table = draft.profile.table
        proposal.notes += [f"{table.origin}: {note}" for note in draft.profile.notes]

    def _extract(self, draft: MappingDraft) -> None:
        chosen = draft.flagged(self._options.extract)
        if draft.kind == NODES and (chosen or not draft.profile.is_neo4j):
            taken = {label for d in self._drafts if d.kind == NODES for label in d.labels}
            self._proposal.offers += extract_nodes(draft, chosen, taken)
        elif chosen and draft.kind:
            name = draft.profile.table.name
            raise FileProblem(
                f"{option('extract')} needs rows that are nodes: add "
                f"{option('kind', f'{name}={NODES}')}"
            )

    def _read_as_numbers(self, draft: MappingDraft, name: str) -> None:
        """Profile a table again, without the leading zeros that a column's format shows."""
        table = draft.profile.table
        if name in table.padded_columns:
            table.padded_columns -= {name}
            table.notes.append(
                f"{name!r} loses the leading zeros of its format, because its ids are numbers "
                "elsewhere"
            )
            draft.profile = TableProfile(draft.named, self._options)

    def _choose_spelling(self, draft: MappingDraft) -> None:
        """If the graph has both spellings of a table's label, take the one with its columns.

        If both have them, as after a user has added a label, take the one that has a key.
        """
        new, old = names.labels_for(draft.full_name, draft.subject)
        if self._types and new != old and {new, old} <= self._types.labels:
            columns = {column.name for column in draft.profile.columns.values()}
            of_new, of_old = (columns & self._types.properties_of(one) for one in (new, old))
            keyed = {one.owner for one in self._types.constraints if one.of_nodes and one.is_unique}
            if (len(of_old), old in keyed) > (len(of_new), new in keyed):
                draft.graph_labels = self._types.labels - {new}

    def _spelled(self, kind: str, label: str) -> str:
        """Spell the type of a reference as its ``label`` is, unless the graph has that type."""
        if self._types and kind in self._types.relationship_types:
            return kind
        if owner := next((one for one in self._drafts if one.labels[:1] == (label,)), None):
            if label == names.label_of(owner.subject):
                return kind
            return names.respelled_type(kind, owner.full_name, owner.subject)
        return names.respelled_type(kind, label, names.words(label))

    def _ask(
        self,
        draft: MappingDraft,
        text: str,
        choices: Mapping[str, Sequence[Option]],
        *,
        is_optional: bool = False,
    ) -> None:
        """Add a question. ``choices`` maps the text of each answer to the flags that give it."""
        answers = tuple(Choice(meaning, tuple(flags)) for meaning, flags in choices.items())
        questions = self._proposal.doubts if is_optional else self._proposal.questions
        if all(question.choices != answers for question in questions) or not _is_derived(draft):
            questions.append(Question(f"{draft.profile.table.origin}: {text}", answers))

    def _others(self, draft: MappingDraft) -> list[MappingDraft]:
        """Return the drafts of the tables with another subject than this one's."""
        return [other for other in self._drafts if other.subject != draft.subject]

    # ----------------------------------------------------------------- columns and keys

    def _set_kind(self, draft: MappingDraft) -> None:
        """Set the kind that flags or the header state. It stays empty if it must be inferred."""
        profile = draft.profile
        options = self._options
        has_flags = draft.flagged(options.start) and draft.flagged(options.end)
        has_roles = profile.with_role("START_ID") or profile.with_role("END_ID")
        has_ends = has_flags or has_roles or profile.table.ends
        has_nodes = profile.is_neo4j or draft.flagged(options.extract)
        are_nodes = has_nodes or profile.table.is_aside
        by_header = RELATIONSHIPS if has_ends else NODES if are_nodes else ""
        draft.kind = draft.named.kind or options.kind_of(profile.table) or by_header
        if draft.kind == NODES and profile.with_role("START_ID"):
            raise FileProblem(
                f"{profile.table.origin} has relationships, not nodes: name it with "
                f"{option('relationships')}"
            )
        if draft.kind == NODES and draft.named.names:
            (draft.subject,) = names.subjects(draft.named.names[:1])

    def _adopt_own_types(self, draft: MappingDraft) -> None:
        """Give columns the types that they have in the graph, under the table's label or type."""
        if self._types is None:
            return
        profile = draft.profile
        owner = draft.first_label
        of_nodes = draft.kind == NODES or (not draft.kind and owner in self._types.labels)
        if draft.type_column:
            known = self._types.relationship_types
            owner = min(known.intersection(profile.samples[draft.type_column]), default="")
        elif not (of_nodes or draft.named.names):
            owner = names.type_of_table(profile.table.name, draft.subject)
        for name in profile.guesses:
            stored = profile.columns[name].name
            profile.adopt_type(name, self._types.type_of(owner, stored, of_nodes=of_nodes))

    def _adopt_referred_types(self, draft: MappingDraft) -> None:
        """Give foreign key columns the types of the referenced properties in the graph."""
        if self._types is None or draft.profile.table.is_declared:
            return
        if draft.kind == RELATIONSHIPS:  # the kind may have been unknown in the first pass
            self._adopt_own_types(draft)
        profile = draft.profile
        own = draft.first_label
        for one in (*draft.ends, *draft.references.values()):
            if one.many:
                continue
            stored = dict(zip(one.columns, one.key, strict=False))
            stored |= {name: profile.columns[name].name for name in one.properties}
            for name, key in stored.items():
                if not self._types.type_of(own, profile.columns[name].name, of_nodes=True):
                    profile.adopt_type(name, self._types.type_of(one.label, key, of_nodes=True))

    def _stands_for_label(self, draft: MappingDraft) -> bool:
        """Whether the graph has a table's rows as nodes, and not as relationships."""
        if draft.precedent:
            return draft.precedent.kind == NODES
        if draft.profile.table.source_table:
            return bool(draft.label and not draft.type)
        if record := _record(draft):
            return bool(record.labels)
        if not self._refreshes or self._types is None:
            return False
        kind = names.type_of_table(draft.profile.table.name, draft.subject)
        return draft.labels[0] in self._types.labels and kind not in self._types.relationship_types

    def _recalled_key(self, draft: MappingDraft) -> tuple[str, ...]:
        """The key that the graph has for a table, by a constraint or by the table's record."""
        profile = draft.profile
        is_of_catalog = draft.precedent or (profile.table.source_table and draft.label)
        if is_of_catalog:
            return self._constrained_key(draft)
        record = _record(draft)
        key = record.key if record and record.labels else ()
        if key and {*key} <= {*profile.columns} and profile.distinct_share(*key) == 1:
            return key
        if self._refreshes:
            return self._constrained_key(draft)
        others = self._others(draft)
        ids = draft.own_ids(others)
        if any(map(draft.is_own_id, ids)) or profile.is_neo4j:
            return ()
        key = self._distinct_constrained_key(draft)
        # A name by which other tables refer to the rows comes before another unique property.
        # ``_complete_key`` decides between the two, once the references are known.
        name = draft.natural_key(others) if others and not ids else ""
        return () if name and name not in key else key

    def _distinct_constrained_key(self, draft: MappingDraft) -> tuple[str, ...]:
        """The key that a constraint gives a table, if no two rows have the same values for it."""
        key = self._constrained_key(draft)
        return key if key and draft.profile.distinct_share(*key) == 1 else ()

    def _judge_key(self, draft: MappingDraft) -> None:
        """Decide whether a table's key is certain, or only a guess that may overwrite nothing.

        A table's own id, a key that the user has named, and a user's constraint are certain. So are
        the ends of relationships that have no other columns, since those have nothing to overwrite.
        """
        profile = draft.profile
        table = profile.table
        label = draft.first_label
        key = label, tuple(profile.columns[name].name for name in draft.key)
        rules = self._types.constraints if self._types and draft.kind == NODES else ()
        is_constrained = any(c.is_unique and (c.owner, c.properties) == key for c in rules)
        used = (r for other in self._drafts for r in (*other.ends, *other.references.values()))
        is_referred_to = any((reference.label, reference.key) == key for reference in used)
        is_stated = draft.key_is_given and not (draft.key_is_nested or draft.key_is_recalled)
        ends = {name for end in draft.ends for name in end.columns}
        own = [name for name in draft.key if name not in ends]
        if (
            is_stated
            or table.source_table
            or not draft.key
            or (is_constrained and key not in self._keys_guessed_by_old_loads)
        ):
            is_certain = True
        elif draft.kind == RELATIONSHIPS and not own:
            is_certain = {*draft.plain_columns} <= ends
        else:
            # An own id stays certain if it is only unique within a sheet or a parent.
            has_own_id = any(map(draft.is_own_id, own))
            # A sku is the id of the table to which others refer by it. Nested rows refer to
            # whatever key was guessed for their parents, which proves nothing.
            has_id_name = len(own) == 1 and names.words(own[0]) in KEY_NAMES
            is_certain = has_own_id or (has_id_name and is_referred_to and not draft.key_is_nested)
        table.has_guessed_key = not is_certain
        table.has_guessed_name = table.has_recalled_name or not (
            draft.named.kind or profile.is_neo4j
        )
        table.row_numbers = profile.row_numbers
        # A key that links rows, numbers them within a parent, or has a constraint, must find them
        # again. If it is a guess, the user is asked before it changes anything.
        was_matched = bool(table.record and table.record.is_matched_by_key and table.record.key)
        is_needed = is_referred_to or is_constrained or was_matched or draft.kind == RELATIONSHIPS
        table.is_matched_by_key = is_certain or is_needed or len(draft.key) > 1

    @cached_property
    def _records(self) -> list[RecordedTable]:
        return recorded_tables(self._database) if self._database else []

    @cached_property
    def _keys_guessed_by_old_loads(self) -> set[Key | None]:
        """The keys whose constraints are not the user's, since 0.13.0 constrained guesses, too."""
        return {one.node_key for one in self._records if one.is_adopted and one.has_guessed_key}

    def _constrained_key(self, draft: MappingDraft) -> tuple[str, ...]:
        """For a table that the graph has, the columns with a uniqueness constraint on its label."""
        if draft.precedent:
            key = draft.precedent.key
            is_key = key and {*key} <= {*draft.profile.columns}
            return key if is_key and draft.profile.distinct_share(*key) == 1 else ()
        if self._types is None:
            return ()
        profile = draft.profile
        columns = {column.name: name for name, column in profile.columns.items()}
        keys = [
            tuple(columns[name] for name in one.properties)
            for one in self._types.constraints
            if one.is_unique and one.of_nodes and (one.owner,) == draft.labels[:1]
            if columns.keys() >= set(one.properties)
        ]
        others = self._others(draft)
        ids = [(name,) for name in draft.own_ids(others)]
        if keys and ids and ids[0] not in keys:
            # The id column may still be the key: an import creates no constraint for a key that
            # already has an index.
            (name,) = ids[0]
            is_unique = profile.distinct_share(name) == 1
            if is_unique and self._types.is_indexed(draft.labels[0], profile.columns[name].name):
                return ids[0]
        # A unique property with missing values, such as an email address, cannot be the key.
        keys = [key for key in keys if key in ids[:1] or all(map(profile.is_filled, key))]
        referred_to = [(draft.natural_key(others),)] if others else []
        return next((key for key in (*ids, *referred_to, *keys) if key in keys), ())

    def _ask_about_header(self, draft: MappingDraft) -> None:
        """Do not add rows again that an earlier import has stored under another header's names."""
        profile = draft.profile
        table = profile.table
        if not (self._types and table.has_guessed_header and draft.kind == NODES and draft.labels):
            return
        if table.record:
            return
        stored = self._types.properties_of(draft.labels[0])
        filled = (n for n in profile.columns if profile.samples[n] and n not in draft.references)
        own = {profile.columns[name].name for name in filled}
        if stored - own and len(own & stored) <= len(own - stored):
            choice = header_choice("import these columns all the same", table, table.header_lines)
            text = (
                f"{table.origin}: its header gives the columns {', '.join(sorted(own - stored))}, "
                f"which the nodes :{draft.labels[0]} lack. If those have its rows under other "
                "names, delete them first"
            )
            self._proposal.questions.append(Question(text, (choice,)))

    def _ask_about_columns(self, draft: MappingDraft) -> None:
        """Ask about columns that cannot be stored, are ambiguous, or would be rounded."""
        profile = draft.profile
        table = draft.profile.table.name
        for name, reason in profile.unstorable.items():
            answers = {}
            source = profile.table
            if isinstance(source, JsonTable) and name in source.object_lists:
                answers["import its objects as a table"] = [("unnest", flag_value(source, name))]
            answers["leave it out"] = [("column", f"{source.family}.{name}=:IGNORE")]
            self._ask(draft, f"no property can hold the column {name!r}, {reason}", answers)
        for name, guessed in profile.open.items():
            flag = guessed.open_flag
            # --decimal and --dates would also answer for the other tables.
            is_alone = self._has_one_table
            choices = {
                meaning: [(flag, value) if is_alone else ("convention", f"{table}={value}")]
                for value, meaning in _CONVENTION_CHOICES[flag].items()
            }
            choices["it is text"] = [("column", f"{table}.{name}={name}:string")]
            self._ask(draft, f"what does {guessed.example} in the column {name!r} mean?", choices)
        for name, example in profile.rounded.items():
            column = profile.columns[name]
            choices = {
                meaning: [("column", f"{table}.{name}={column.name}:{kind}{'[]' * column.is_list}")]
                for kind, meaning in _DECIMAL_TYPES.items()
            }
            self._ask(draft, f"a Float would round {example} in the column {name!r}", choices)

    def _set_key(self, draft: MappingDraft) -> None:
        """Set a table's key: a stated, recorded or declared one, or else a guessed one."""
        profile = draft.profile
        table = draft.profile.table
        draft.key = profile.with_role("ID")
        if draft.key:
            draft.space = next(filter(None, (profile.columns[n].space for n in draft.key)), "")
        if (named := self._options.key_of(table)) is not None:
            draft.key = named
            draft.key_is_given = True
        if not draft.key_is_given:
            is_json = isinstance(table, JsonTable) and not table.is_numbered
            draft.key_is_nested = is_json and bool(table.primary_key)
            draft.key = draft.key or table.primary_key
            if not draft.key:
                draft.key = self._recalled_key(draft)
                draft.key_is_recalled = bool(draft.key)
            draft.key = draft.key or self._declared.key(draft)
            was_keyless = bool(draft.precedent and draft.precedent.kind and not draft.precedent.key)
            draft.key_is_given = bool(draft.key) or profile.is_neo4j or was_keyless
        if table.is_numbered and draft.key == table.primary_key:
            draft.space = table.origin
        if draft.key_is_given:
            return
        ids = draft.own_ids(self._others(draft))
        unique = [name for name in ids if profile.distinct_share(name) == 1]
        # The first id column, if its name leaves no doubt: ``id``, or ``order_id`` in orders.
        clear = [
            n
            for n in ids[:1]
            if not names.stem(n) or names.likeness(n, draft.subject) == NameMatch.EXACT
        ]
        if self._declared.is_complete(draft):
            draft.key = tuple(name for name in clear if name in unique)
        elif of_sheets := self._key_within_sheets(draft, clear, are_unique=clear == unique[:1]):
            draft.key = of_sheets
        elif unique and (clear in ([], unique[:1]) or profile.distinct_share(*clear) < 0.5):
            draft.key = (unique[0],)
        # The database declares no primary key here, or each type of object may have its own ids.
        elif table.foreign_keys or self._documents.split_flags(draft):
            return
        elif clear and not draft.named.kind and not self._numbered_within(draft, clear[0]):
            draft.key = (clear[0],)  # assume this key for now, to evaluate the other tables
            self._doubtful_keys.append(draft)

    def _key_within_sheets(
        self, draft: MappingDraft, ids: Sequence[str], *, are_unique: bool
    ) -> tuple[str, ...]:
        """The key of joined sheets that each have the same ids, such as one for each month.

        Ids that ``are_unique`` in today's sheets get that key only if the graph has it.
        """
        table = draft.profile.table
        key = (table.sheet_column, *ids) if isinstance(table, JoinedSheets) and ids else ()
        if not key or draft.profile.distinct_share(*key) < 1:
            return ()
        stored = (draft.first_label, tuple(draft.profile.columns[n].name for n in key))
        constraints = self._types.constraints if self._types else ()
        is_stored = any(c.is_unique and (c.owner, c.properties) == stored for c in constraints)
        return key if is_stored or not are_unique else ()

    def _ask_about_key(self, draft: MappingDraft) -> None:
        """Ask whether an id column is the key, although values repeat or are missing."""
        table = draft.profile.table.name
        keyed = (one for one in self._drafts if one.kind != RELATIONSHIPS and one.key)
        shares = ((one.profile.table, one.profile.distinct_share(*one.key)) for one in keyed)
        bad = sum(round(one.row_count * (1 - share)) for one, share in shares)
        flags: list[Option] = [("id", f"{table}.{draft.key[0]}"), ("bad-tolerance", bad)]
        choices = {} if self._refreshes else {"yes: leave out rows that repeat or lack it": flags}
        choices["no: the rows have no key"] = [("id", f"{table}.none")]
        self._ask(draft, f"{draft.key[0]!r} repeats or is missing. Is it the key?", choices)

    def _numbered_within(self, draft: MappingDraft, name: str) -> bool:
        """Whether a column is a counter within groups of rows, like the line number in an order."""
        share = draft.profile.distinct_share
        others = [one for one in draft.id_columns if one != name and names.is_id_like(one)]
        return share(name) < 0.7 and any(share(name, other) == 1 for other in others)

    def _share_id_space(self) -> None:
        """Give the tables of ``--nodes`` one id space if their ids do not overlap."""
        flagged = [d for d in self._drafts if d.named.kind == NODES and d.space is None]
        flagged = [draft for draft in flagged if draft.key_is_given and len(draft.key) == 1]
        flagged = [draft for draft in flagged if not draft.profile.table.is_declared]
        if flagged and any(draft.kind == RELATIONSHIPS for draft in self._drafts):
            values = np.concatenate([draft.profile.values(draft.key[0]) for draft in flagged])
            if len(distinct(values)) == len(values):
                for draft in flagged:
                    draft.space = ""

    def _share_keys(self) -> None:
        """Give the tables of one label the same guessed key.

        The constraint for one table's key holds for the rows of all. The dry run comes before that
        constraint, and finds repeated values only in the key of a row's own table.
        """
        nodes = [one for one in self._drafts if one.kind == NODES and one.labels]
        for draft in (one for one in nodes if not one.key_is_given):
            keys = (
                one.key
                for one in nodes
                if one.labels[0] == draft.labels[0] and one.key and not one.key_is_given
                if draft.profile.columns.keys() >= set(one.key)
            )
            if (key := min(keys, key=len, default=draft.key)) != draft.key:
                draft.key = key

    def _complete_key(self, draft: MappingDraft) -> None:
        """Choose a key for a table without an id: a referenced or unique column, or a counter."""
        profile = draft.profile
        label = draft.first_label
        used = [r for d in self._drafts for r in (*d.ends, *d.references.values())]
        wanted = {r.key for r in used if r.label == label}
        columns = (*draft.id_columns, *profile.row_numbers)
        referred = (name for name in columns if (profile.columns[name].name,) in wanted)
        draft.key = next(((name,) for name in referred if profile.distinct_share(name) == 1), ())
        draft.key = draft.key or self._distinct_constrained_key(draft)
        if not (draft.key or draft.named.kind or self._declared.is_complete(draft)):
            draft.key = draft.numbering()

    # ----------------------------------------------------------------- references

    @cached_property
    def _table_targets(self) -> list[Target]:
        """The keys and unique columns of this import's tables to which a column may refer."""
        found: dict[tuple[str, str, str | None], Target] = {}
        for draft in (draft for draft in self._drafts if draft.kind != RELATIONSHIPS):
            profile = draft.profile
            label = draft.first_label
            others = [] if profile.is_neo4j else draft.id_columns
            unique = [name for name in others if profile.distinct_share(name) == 1]
            texts = [n for n in unique if not all(map(str.isdigit, profile.samples[n]))]
            # Only text columns count as alternate keys, because unique numbers are mostly amounts.
            if draft.key:
                unique = texts
            else:
                named = [n for n in texts if not names.is_id_like(n)]
                unique = [n for n in unique if n == others[0] or n in named]
                unique += profile.row_numbers[:1]
            is_complete = self._declared.is_complete(draft)  # then today's values make no key
            natural = "" if is_complete else draft.natural_key(self._others(draft))
            # The slice has the key if that is a single column, and is empty otherwise.
            for name in dict.fromkeys([*draft.key[: len(draft.key) == 1], *unique]):
                is_key = draft.key == (name,) or name == natural
                space = draft.space if is_key else None
                stored = profile.columns[name].name
                is_number = not is_key and name in profile.row_numbers
                new = Target(label, stored, draft.subject, (), space, is_key, is_number)
                old = found.get((label, stored, space), new)
                if stored or not profile.table.is_numbered:
                    found[label, stored, space] = replace(
                        old, columns=(*old.columns, (profile, name))
                    )
        return list(found.values())

    @cached_property
    def _targets(self) -> list[Target]:
        """The targets in this import's tables, and then those of the graph's other labels."""
        labels = {target.label for target in self._table_targets}
        # Nodes from an earlier import of the same tables must not change their mapping.
        labels |= {label for draft in self._drafts if not draft.kind for label in draft.labels}
        of_graph = self._graph.targets(self._options.id)
        return self._table_targets + [target for target in of_graph if target.label not in labels]

    def _evidence(self, draft: MappingDraft, column: str) -> Evidence:
        return Evidence(draft, column, self._graph, self._others(draft))

    def _named_target(self, column: str, text: str) -> Reference:
        """Build a reference from ``column`` to ``text``: ``LABEL`` or ``LABEL.PROPERTY``."""
        label, _, key = text.partition(".")
        if label == ANY_LABEL:
            if (pool := self._documents.pool(key)) is None:
                raise FileProblem(
                    f"{text} needs tables in this import whose key is {key!r}, and in which no id "
                    "occurs twice. Otherwise name a label"
                )
            return pool.reference(column)
        for target in sorted(self._targets, key=lambda target: not target.is_key):
            if target.label == label and key in ("", target.property):
                return replace(target.reference(column), create=self._options.create_nodes)
        known = self._graph.properties.get(label)
        if known and not key:
            raise FileProblem(
                f"the nodes :{label} have no key by which rows can refer to them. Write "
                f"{label}.PROPERTY, with one of {', '.join(known)}"
            )
        has_nodes = known is not None or any(label in draft.labels for draft in self._drafts)
        create = self._options.create_nodes or not has_nodes
        return Reference((column,), label, (key or _IMPLIED_KEY,), create=create)

    def _find_references(self, draft: MappingDraft) -> None:
        """Find a table's foreign keys: from flags, declarations, its record, and then evidence."""
        table = draft.profile.table
        flagged = draft.flagged(self._options.reference)
        for column, text in flagged.items():
            if text != "none":
                reference = self._named_target(column, text)
                many = draft.has_lists(column)
                name_type = names.list_type if many else names.reference_type
                kind = name_type(column, names.words(reference.label) or ("node",))
                draft.references[column] = replace(reference, type=kind, many=many)
        if draft.named.kind or draft.profile.is_neo4j or draft.is_open:
            return
        flagged |= dict.fromkeys(draft.flagged(self._options.extract), "")
        declared = self._declared.add_references(draft, flagged)
        for reference in _recorded_references(draft):
            (column,) = reference.columns
            if column not in flagged and column not in draft.references:
                kind = reference.type or names.reference_type(column, names.words(reference.label))
                create = reference.create or self._options.create_nodes
                draft.references[column] = replace(reference, type=kind, create=create)
        natural = draft.natural_key(self._others(draft))
        for column in draft.id_columns:
            is_key = draft.key == (column,) or column == natural
            is_settled = column in declared or flagged.get(column, "none") != "none"
            if is_settled or column in draft.references or (is_key and not names.stem(column)):
                continue
            if column == draft.parent_column:
                if column not in flagged:
                    self._link_to_parent(draft)
                continue
            evidence = self._evidence(draft, column)
            decision = judge_foreign_key(evidence, self._allowed_targets(draft, evidence, is_key))
            is_open = not (decision.target or draft.precedent or column in flagged)
            if self._refreshes and is_open and not table.record:
                decision = self._as_in_graph(draft, column, decision)
            draft.has_own_id |= any(evidence.is_own_id(one) for one in decision.candidates)
            if column not in flagged:
                self._apply_decision(draft, column, decision, is_key)
        order = {name: place for place, name in enumerate(table.header)}
        places = sorted(draft.references, key=lambda name: order.get(name, len(order)))
        draft.references = {name: draft.references[name] for name in places}

    def _link_to_parent(self, draft: MappingDraft) -> None:
        column = draft.parent_column
        decision, kind = self._documents.parent(draft)
        if decision.target:
            draft.references[column] = decision.target.reference(column, kind)
        elif decision.candidates:
            self._apply_decision(draft, column, decision, is_key=True)

    def _as_in_graph(
        self, draft: MappingDraft, column: str, decision: TargetDecision
    ) -> TargetDecision:
        """Settle a doubt as an import without a record has, so that its links stay up to date."""
        as_end = names.type_of_table(draft.profile.table.name, draft.subject)
        is_label = draft.labels[0] in self._graph.properties
        linked = [
            target
            for target in decision.candidates
            if self._graph.has_link(
                draft.labels[0] if is_label else "",
                self._spelled(names.reference_type(column, target.subject), target.label)
                if is_label
                else as_end,
                target.label,
            )
            if is_label or names.likeness(column, target.subject)
        ]
        return TargetDecision(linked[0]) if len(linked) == 1 else decision

    def _find_composite_references(self) -> None:
        """Infer composite foreign keys for tables that have no declared foreign keys."""
        drafts = [d for d in self._drafts if not (d.kind == RELATIONSHIPS or d.profile.is_neo4j)]
        found = []
        for draft in drafts:
            if draft.named.kind or draft.profile.table.foreign_keys:
                continue
            others = (owner for owner in drafts if owner.subject != draft.subject)
            keys = [(owner, key) for owner in others if (key := owner.composite_key_in(draft))]
            for owner, key in keys:
                competitors = [
                    one for one, its in keys if its == key and one.subject != owner.subject
                ]
                if not competitors or {*names.stem(key[-1])} & {*owner.subject}:
                    found.append((draft, owner, key))
        for draft, owner, key in found:
            columns = tuple(map(draft.column_like, key))
            if not draft.flagged(self._options.reference).keys().isdisjoint(columns):
                continue
            owner.key = key
            stored = tuple(owner.profile.columns[name].name for name in key)
            kind = names.reference_type("", owner.subject)
            # The composite reference replaces the first column's own reference, unless some rows
            # lack a part of the composite key.
            place = columns[0 if all(map(draft.profile.is_filled, columns)) else -1]
            draft.references[place] = Reference(columns, owner.labels[0], stored, type=kind)

    def _has_id_of(self, draft: MappingDraft, target: Target) -> bool:
        """Whether a table has an id column named after the target, and refers to its label."""
        ids = (name for name in draft.id_columns if names.is_id_like(name))
        return any(names.likeness(name, target.subject) == NameMatch.EXACT for name in ids) and any(
            one.label == target.label for one in draft.references.values()
        )

    def _allowed_targets(
        self, draft: MappingDraft, evidence: Evidence, is_key: bool
    ) -> list[Target]:
        """Return the targets to consider for a column. ``is_key``: it is its own table's key."""
        targets = self._table_targets if draft.precedent else self._targets
        is_declared = draft.profile.table.foreign_keys is not None
        if is_key or (is_declared and self._declared.have_foreign_keys):
            targets = [t for t in targets if t.is_key and evidence.naming(t) == NameMatch.EXACT]
        # A table's own key is a foreign key only if it is named after the target table.
        if is_key:
            targets = [
                t for t in targets if names.likeness(evidence.column, t.subject) == NameMatch.EXACT
            ]
        # An adjacency list refers to its nodes, and not the other way.
        for owner, ((_, nodes), _) in self._documents.adjacency_lists.items():
            if evidence.is_own(nodes):
                targets = [t for t in targets if all(p is not owner.profile for p, _ in t.columns)]
        if _is_derived(draft):
            targets = self._documents.with_pools(evidence, targets)
        return with_second_ids(evidence, targets, self._graph)

    def _apply_decision(
        self, draft: MappingDraft, column: str, decision: TargetDecision, is_key: bool
    ) -> None:
        """Link a column, or leave it a property and tell the user how to link it."""
        if target := decision.target:
            reference = target.reference(column, names.reference_type(column, target.subject))
            # Skip a reference to a non-key column, such as a name, if the table also refers to
            # that target by id.
            if target.is_key or not self._has_id_of(draft, target):
                create = self._options.create_nodes and bool(reference.label)
                many = draft.has_lists(column) and not draft.profile.table.source_table
                draft.references[column] = replace(reference, create=create, many=many)
                if self._declared.is_complete(draft):
                    draft.profile.notes.append(
                        f"{column!r} is not declared as a foreign key, but is named like one and "
                        "becomes a relationship"
                        + hint(f"; {option('reference', f'{column}=none')} prevents that")
                    )
            return
        # ``Documents`` looks at the members of lists, and a split comes before all else.
        if draft.has_lists(column) or self._documents.split_flags(draft):
            return
        name = f"{draft.profile.table.name}.{column}"
        links = {f"link it to {target}": str(target) for target in decision.candidates}
        label = names.label_of_column(column) if names.stem(column) else ""
        is_pointer = names.is_pointer(column) and not is_key
        has_nodes = label in self._graph.properties or any(label in d.labels for d in self._drafts)
        is_open = all(target.is_key for target in decision.candidates) and not names.measures(
            column
        )
        if decision.doubt and is_pointer and not self._declared.is_complete(draft):
            draft.doubts.add(column)
        # Values that fit a key by chance may as well name things of which there is no table.
        if decision.doubt and is_open and is_pointer and label and not has_nodes:
            links[f"link it to new nodes :{label}"] = label
        if decision.candidates and self._declared.is_complete(draft):  # its catalog has answered
            flag = option("reference", f"{name}={decision.candidates[0]}")
            draft.profile.notes.append(
                f"{column!r} is not declared as a foreign key, and stays a property"
                + hint(f"; {flag} links it")
            )
        elif links and not self._declared.is_complete(draft):
            draft.doubts.add(column)
            choices = {text: [("reference", f"{name}={to}")] for text, to in links.items()}
            choices["keep it as a property"] = [("reference", f"{name}=none")]
            text = f"{column!r} is not linked, because {decision.doubt}."
            self._ask(draft, text, choices, is_optional=True)
        elif is_pointer and self._others(draft) and not self._documents.relationship_flags(draft):
            # Unique values are rather a further id of the rows than a reference that has failed.
            names_table = any(
                names.likeness(column, d.subject) >= NameMatch.SUFFIX for d in self._others(draft)
            )
            if names_table or draft.profile.has_repeats(column):
                draft.profile.notes.append(f"{column!r} matches no key, and stays a property")

    # ----------------------------------------------------------------- relationships

    def _find_edge_list(self, draft: MappingDraft) -> None:
        """Make relationships of a table with columns such as source and target, or offer to."""
        pair = names.edge_columns(draft.id_columns)
        if pair is None or draft.profile.table.foreign_keys:
            return
        has_edges_name = draft.subject[-1] in names.EDGE_TABLES
        if self._declared.is_complete(draft) and not (has_edges_name or draft.was_relationships):
            return
        if draft.precedent and draft.precedent.kind == NODES:
            return
        is_plain = all(len(set(names.stem(name)) - {"node"}) == 1 for name in pair)
        is_span = names.stem(pair[0]) == ("start",) and not names.is_id_like(pair[0])
        if has_edges_name or (is_plain and not is_span and not draft.key):
            draft.kind = RELATIONSHIPS
            draft.key = ()
        elif is_plain and not is_span:
            name = draft.profile.table.name
            flags = ("from", f"{name}.{pair[0]}"), ("to", f"{name}.{pair[1]}")
            meaning = f"make relationships from {pair[0]} to {pair[1]} of the rows of {name}"
            self._proposal.offers.append(Choice(meaning, flags))

    def _set_ends(self, draft: MappingDraft) -> None:
        """Find the start and end columns of a table of relationships, and their nodes."""
        profile = draft.profile
        options = self._options
        declared = profile.table.ends
        pair: Sequence[str] = [end.columns[0] for end in declared]
        pair = pair or names.edge_columns(draft.id_columns) or ()
        if not pair and not profile.is_neo4j and not (options.start or options.end):
            pair = self._guessed_ends(draft)
        sides = (("START_ID", "from", options.start), ("END_ID", "to", options.end))
        for side, (role, flag, texts) in enumerate(sides):
            flagged = draft.flagged((*options.reference, *texts))
            columns = tuple(draft.flagged(texts))[-1:] or profile.with_role(role)
            columns = columns or tuple(pair[side : side + 1])
            if not columns:
                raise FileProblem(
                    f"{profile.table.origin}: no column says where the relationships begin and "
                    f"end. Name two of its columns with {option('from')} and {option('to')}: "
                    f"{', '.join(profile.table.header)}"
                )
            if flagged.get(columns[0]):
                draft.ends.append(self._named_target(columns[0], flagged[columns[0]]))
            elif declared and declared[side].columns == columns:
                draft.ends.append(self._declared_end(draft, declared[side]))
            elif end := self._earlier_end(draft, columns) or self._end(draft, columns, flag):
                draft.ends.append(end)
                if options.id_type:
                    self._type_as_ids(draft, end)
        draft.ends = [replace(end, many=draft.has_lists(end.columns[0])) for end in draft.ends]
        if len(draft.ends) == 2 and draft.ends[0].columns == draft.ends[1].columns:
            raise FileProblem(
                f"{profile.table.origin}: {option('from')} and {option('to')} must name two columns"
            )
        if draft.subject[-1] in names.EDGE_TABLES and not (draft.named.names or _is_derived(draft)):
            for name in draft.plain_columns:  # Gephi's Type says whether an edge is directed
                kinds = {*map(str.lower, profile.samples[name])} - {"directed", "undirected"}
                if name.lower() in ("type", "relation") and kinds and profile.is_filled(name):
                    draft.type_column = name

    def _guessed_ends(self, draft: MappingDraft) -> list[str]:
        """The two columns of a table of relationships that refer to nodes, or may do so."""
        guess = replace(draft, named=NamedTable(draft.profile.table))
        count = len(self._proposal.doubts)
        self._find_references(guess)
        del self._proposal.doubts[count:]
        possible = [n for n in draft.id_columns if n in guess.references or n in guess.doubts]
        return next((list(some) for some in (guess.references, possible) if len(some) == 2), [])

    def _earlier_end(self, draft: MappingDraft, columns: tuple[str, ...]) -> Reference | None:
        known = self._declared.references(draft) if draft.precedent else _recorded_references(draft)
        return next((replace(one, type="") for one in known if one.columns == columns), None)

    def _declared_end(self, draft: MappingDraft, end: ForeignKey) -> Reference:
        for other in self._drafts:
            there = other.profile.table
            if there.origin == end.table and other.key == there.primary_key:
                if there.is_numbered:
                    return Reference(end.columns, space=other.space)
                key = tuple(other.profile.columns[name].name for name in other.key)
                return Reference(end.columns, other.labels[0], key)
        table = draft.profile.table
        raise FileProblem(
            f"{table.origin} refers to the rows of {end.table} by their own key. Import the "
            f"referenced table without {option('id')}, or skip the referring table: "
            f"{option('kind', f'{table.name}=skip')}"
        )

    def _join_ids(self) -> None:
        """Let one column name a node with several ``:ID`` columns, as neo4j-admin 5 does."""
        ends = [end for draft in self._drafts for end in draft.ends]
        spaces = {end.space for end in ends if len(end.columns) == 1} - {None}
        composite = [d for d in self._drafts if d.space in spaces and len(d.key) > 1]
        for draft in composite:
            draft.joined = True
        spaces = {draft.space for draft in composite}
        for draft in self._drafts:
            draft.ends = [replace(end, joined=end.space in spaces) for end in draft.ends]

    def _type_as_ids(self, draft: MappingDraft, end: Reference) -> None:
        """With ``--id-type``, parse an end column as integers if its nodes' ids are integers.

        The end "007" then finds the node 7.
        """
        columns = draft.profile.columns
        owners = [d for d in self._drafts if d.kind == NODES and d.space == end.space]
        types = {owner.profile.columns[name].type for owner in owners for name in owner.key}
        if types == {"long"} and len(end.columns) == 1:
            columns[end.columns[0]] = replace(columns[end.columns[0]], type="long")

    @cached_property
    def _keys_of_spaces(self) -> dict[str | None, set[tuple[str, ...]]]:
        """Map each id space to the (label, *key properties) tuples of its node tables."""
        found: dict[str | None, set[tuple[str, ...]]] = {}
        for draft in (draft for draft in self._drafts if draft.kind == NODES):
            key = (draft.profile.columns[name].name for name in draft.key)
            found.setdefault(draft.space, set()).add((*draft.labels[:1], *key))
        return found

    def _end(self, draft: MappingDraft, columns: tuple[str, ...], flag: str) -> Reference | None:
        """The reference to one end of a table's relationships; None if the user must be asked."""
        profile = draft.profile
        create = self._options.create_nodes
        column = profile.columns[columns[0]]
        space = next(filter(None, (profile.columns[name].space for name in columns)), "")
        keys = self._keys_of_spaces.get(space, set())
        shared = Reference(columns, space=space)
        if len(keys) == 1 and all(key := min(keys)) and len(key) == len(columns) + 1:
            shared = replace(shared, label=key[0], key=key[1:], create=create)
        has_members = bool(keys) or (self._has_graph_files and not space)
        if (column.role and has_members) or len(columns) > 1:
            return shared
        named = [target for target in self._targets if space and target.label == space]
        if named:
            return named[0].reference(columns[0])
        if space and any(target.space is not None for target in self._table_targets):
            return shared  # do not match ids from other id spaces
        evidence = self._evidence(draft, profile.members.get(columns[0], columns[0]))
        decision = judge_end(evidence, with_second_ids(evidence, self._targets, self._graph))
        is_document = any(map(_is_derived, self._drafts))
        if isinstance(profile.table, JsonTable) and (is_document or not decision.target):
            pools = self._documents.with_pools(evidence, ())
            if len(pools) == 1:
                return pools[0].reference(columns[0])
        fitting = [decision.target] if decision.target else decision.candidates
        pooled = [t for t in self._table_targets if t.space == "" and evidence.share(t) > 0]
        if has_members and (len(pooled) > 1 or all(t.space == "" for t in fitting)):
            return shared
        if target := decision.target:
            is_implied = target.label == _IMPLIED_LABEL and not target.columns
            return replace(target.reference(columns[0]), create=create or is_implied)
        fitting = fitting or [target for target in self._table_targets if target.is_key]
        if fitting:
            draft.is_open = True
            name = f"{profile.table.name}.{columns[0]}"
            choices = {f"to {target}": [(flag, f"{name}={target}")] for target in fitting}
            choices["to new nodes"] = [(flag, f"{name}={_IMPLIED_LABEL}")]
            self._ask(draft, f"to which nodes does the column {columns[0]!r} refer?", choices)
            return None
        if column.role and not create:
            return shared
        return Reference(columns, space or _IMPLIED_LABEL, (_IMPLIED_KEY,), create=True)

    def _set_type_column(self, draft: MappingDraft) -> None:
        flagged = "".join([*draft.flagged(self._options.type_column)][-1:])
        if draft.kind == RELATIONSHIPS:
            guessed = type_column(draft) if _is_derived(draft) and not draft.named.names else ""
            draft.type_column = flagged or draft.type_column or guessed
        elif draft.kind and f"{draft.profile.table.name}.{flagged}" in self._options.type_column:
            raise FileProblem(
                f"{option('type-column')} needs rows that are relationships: name the ends of "
                f"{draft.profile.table.origin} with {option('from')} and {option('to')}"
            )

    def _settle_kind(self, draft: MappingDraft) -> None:
        """Decide whether an undescribed table holds nodes, or relationships between two tables."""
        references = list(draft.references.values())
        label = draft.labels[0]
        others = (r for d in self._drafts for r in (*d.ends, *d.references.values()))
        is_referred_to = any(reference.label == label for reference in others)
        ends = tuple(name for reference in references for name in reference.columns)
        draft.kind = NODES
        if self._stands_for_label(draft):
            return
        record = _record(draft)
        if record and len(references) == 2 and {*ends} == {e.columns[0] for e in record.ends}:
            draft.kind = RELATIONSHIPS
            draft.ends = [replace(draft.references[e.columns[0]], type="") for e in record.ends]
            if not draft.key_is_given and {*draft.key} <= {*ends}:
                draft.key = _relationship_key(draft, ends)
            return
        flagged = draft.flagged(self._options.reference)
        has_stated_list = any(one.many for name, one in draft.references.items() if name in flagged)
        is_object = _is_derived(draft) and draft.key and draft.subject[-1] not in names.EDGE_TABLES
        if (
            len(references) == 2
            and not (has_stated_list or is_object)
            and not (is_referred_to or draft.has_own_id or self._are_twins(draft, ends))
            and self._declared.has_both_ends(draft, ends)
        ):
            own_key = [name for name in draft.key if name not in ends]
            # A table with two references and a key of its own is a junction table if it has no
            # other columns (``is_bare``), or is named after both labels (``joins``), as
            # order_products is.
            is_bare = set(draft.plain_columns) == {*ends, *own_key} and len(own_key) <= 1
            joins = all(set(names.words(r.label)) <= set(draft.subject) for r in references)
            is_pair = references[0].label != references[1].label
            stays = draft.precedent and draft.was_relationships
            if stays or not own_key or len(draft.key) > 1 or is_bare or (joins and is_pair):
                if names.edge_columns(ends) == ends[::-1]:
                    references.reverse()
                draft.kind = RELATIONSHIPS
                draft.ends = [replace(reference, type="") for reference in references]
                if not own_key and not draft.key_is_given:
                    draft.key = _relationship_key(draft, ends)
        elif not (draft.key or is_referred_to) or names.edge_columns(draft.id_columns):
            self._ask_if_were_relationships(draft)

    def _are_twins(self, draft: MappingDraft, ends: Sequence[str]) -> bool:
        """Whether two guessed ends are the same node in each row, which would give only loops."""
        first, second = draft.references.values()
        is_declared = draft.profile.table.foreign_keys or draft.was_relationships
        if is_declared or len(ends) != 2 or (first.label, first.key) != (second.label, second.key):
            return False
        return draft.profile.equal_share(*ends) == 1

    def _ask_if_were_relationships(self, draft: MappingDraft) -> None:
        """Do not make nodes of rows that the graph has as relationships, as flags once said."""
        table = draft.profile.table
        kind = names.type_of_table(table.name, draft.subject)
        known = self._types.relationship_types if self._types else set()
        if kind not in known or draft.labels[0] in draft.graph_labels or table.source_table:
            return
        choices = {"nodes": [("kind", f"{table.name}={NODES}")]}
        ends = names.edge_columns(draft.id_columns) or draft.plain_columns[:2]
        if len(ends) == 2:
            flags = [("from", f"{table.name}.{ends[0]}"), ("to", f"{table.name}.{ends[1]}")]
            choices[f"relationships from {ends[0]} to {ends[1]}"] = flags
        self._ask(draft, f"the graph has relationships :{kind}. What are these rows?", choices)
