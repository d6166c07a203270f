"""Plans how a subscriber maps PostgreSQL's tables to the graph.

A session calls ``Planner.plan`` before each refresh, and to check whether a change of the catalog
matters. The resulting ``FollowPlan`` has the mapping of each table, the steps that migrate the
graph from the previous mapping, and a digest by which plans are compared.

The first plan is that of any import. A later one is what a fresh import would plan, with two
exceptions. Earlier guesses are kept (``precedents.py``). And nothing that a migration may have
caused stops the subscriber: an open question gets its most cautious answer, and a table that cannot
be followed becomes a dead letter.

The *subscriber* is the job that keeps a graph equal to PostgreSQL tables (``job.py``), and a
*refresh* compares whole tables with the graph. A *mapping* says how a table's rows become nodes or
relationships. It comes from the user's mapping file (``saved``), or is *proposed* by guessing. A
*dead letter* is something that the subscriber reports instead of applying it. An *unfit* table is
one that cannot be followed, and the snapshot is *strict* during the first import, when that is an
error.
"""

import hashlib
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace

from msgspec.structs import replace as replace_fields

from rayft.client.job_handle import JobHandle
from rayft.option_spelling import option
from rayft.transfer.entities import FileProblem
from rayft.transfer.files import Files, Location, find_files
from rayft.transfer.follow import precedents
from rayft.transfer.follow.applied import AppliedMapping, AppliedTable
from rayft.transfer.follow.errors import Interrupted
from rayft.transfer.follow.exposure import exposures, guarded_places
from rayft.transfer.follow.followed_table import mapping_problems, sql_table
from rayft.transfer.follow.graph_names import read_graph_names
from rayft.transfer.follow.lineage import Lineage
from rayft.transfer.follow.migration import Migration, Succession, plan_migration
from rayft.transfer.follow.outdated_names import OutdatedNames
from rayft.transfer.follow.snapshot import (
    ONLY_POSTGRESQL,
    CatalogWatch,
    Reading,
    SourceSnapshot,
    unfit_tables,
)
from rayft.transfer.follow.source_tables import Member
from rayft.transfer.follow.table_copies import replaced_tables
from rayft.transfer.follow.taken_names import TakenNames
from rayft.transfer.guarded_names import read_guards
from rayft.transfer.import_options import ImportOptions
from rayft.transfer.mapping.mapped_table import MappedTable
from rayft.transfer.mapping.mapping_file import MappingFile
from rayft.transfer.mapping.model import TableMapping
from rayft.transfer.mapping.options import MappingOptions
from rayft.transfer.mapping.proposal import Proposal
from rayft.transfer.mapping.rounding import exact_columns
from rayft.transfer.mapping.row_answers import RowAnswers
from rayft.transfer.plan import ImportPlan, omissions_of, propose_for, saved_proposal
from rayft.transfer.questions import Choice
from rayft.transfer.sources.address import SourceAddress
from rayft.transfer.sources.catalog import Relation
from rayft.transfer.sources.external import ExternalSources
from rayft.transfer.sources.sql_tables import SourceTables, SqlTable, TableRequest
from rayft.transfer.target_graph import stores_nested


class _AddressFound(Exception):
    """Ends the opening of a source early. Its argument is the address."""


class _AddressFinder(ExternalSources):
    """Intercepts the opening of a source, to learn its address without connecting."""

    def tables_at(
        self, address: SourceAddress, request: TableRequest, nested: bool
    ) -> SourceTables:
        raise _AddressFound(address)


@dataclass(frozen=True, slots=True)
class FollowRequest:
    """What the user wants to follow, in the terms of ``find_files`` or of a mapping file."""

    locations: Sequence[Location]
    given: ImportOptions

    def read_mapping(self) -> MappingFile | None:
        return MappingFile(self.given.mapping) if self.given.mapping else None

    def open(
        self,
        saved: MappingFile | None,
        options: MappingOptions,
        nested: bool,
        external: ExternalSources,
    ) -> Files:
        if saved:
            return saved.open_files(self.locations, options, nested, external)
        named = self.given.nodes, self.given.relationships
        return find_files(self.locations, *named, options, nested, external)

    def address(self) -> SourceAddress:
        """Find the database, without reading it. Raises ``FileProblem``."""
        try:
            with _AddressFinder(self.given.login) as finder:
                self.open(self.read_mapping(), self.given.tables, False, finder)
        except _AddressFound as found:
            address: SourceAddress = found.args[0]
            if address.scheme == "postgresql":
                return address.with_login(self.given.login)
        raise FileProblem(ONLY_POSTGRESQL)


@dataclass(frozen=True, slots=True)
class FollowPlan:
    """The mapping of the followed tables, and the migration from the previous one."""

    plan: ImportPlan  # adapted to the graph type
    tables: list[tuple[MappedTable, Sequence[Member]]]  # each with the members that store its rows
    applied: AppliedMapping  # with the steps from the earlier one
    migration: Migration  # its ``tables`` has a record for each of the plan's
    digest: str  # of everything that decides what a changed row means for the graph
    watch: CatalogWatch
    left_out: list[str]  # each table or column that is not followed, and why
    catalog_notes: list[str] = field(default_factory=list)  # those that do not depend on rows
    exposures: list[str] = field(default_factory=list)  # the hidden data that the plan would show


class Planner:
    """Makes one plan. ``earlier`` is None before the first refresh."""

    def __init__(
        self,
        request: FollowRequest,
        graph: JobHandle,
        snapshot: SourceSnapshot,
        source: str,
        earlier: AppliedMapping | None,
    ) -> None:
        self._request = request
        self._graph = graph
        self._snapshot = snapshot
        self._has_precedents = earlier is not None
        earlier = earlier or AppliedMapping()
        catalog = snapshot.catalog()
        # Tables can be traced by OID only within the same database.
        traced = catalog if earlier.source == source else []
        replaced = {*replaced_tables(snapshot.source.sql, earlier, traced)}
        self._lineage = Lineage(earlier, catalog, source, replaced)
        self._outdated = OutdatedNames(self._lineage)
        self._names = read_graph_names(graph)
        self._guards = read_guards(graph)
        self._names.hold(guarded_places(earlier.tables, self._guards))
        self._options = self._outdated.options(request.given.tables)
        self._saved = request.read_mapping()
        if request.given.tables.part or (self._saved and self._saved.options.part):
            raise FileProblem(f"a subscriber fills no named part. Leave out {option('part')}")
        self._shapes: dict[Relation, str] = {}  # of the chosen tables
        self._notes: list[str] = []
        self._omissions: dict[str, str] = {}
        snapshot.on_chosen = self._set_precedents

    def _set_precedents(self, chosen: Sequence[Relation]) -> None:
        """Called once the tables are chosen: give each the decisions of the previous plan."""
        self._shapes = {one: precedents.shape_of(one, self._options) for one in chosen}
        if self._has_precedents:
            precedents.set_precedents(self._lineage, chosen, self._names, self._options)

    def plan(self) -> FollowPlan:
        """Read the source, and make the plan.

        Raises ``FileProblem``, or ``Interrupted`` while the source has no followed table.
        """
        files = self._open_tables()
        snapshot = self._snapshot
        if files.paths or not all(isinstance(one.table, SqlTable) for one in files.tables):
            raise FileProblem(ONLY_POSTGRESQL)
        # Take the mappings from the user's file or propose them, and carry earlier decisions over.
        proposal = saved_proposal(files, self._saved) if self._saved else self._propose(files)
        pairs = [(t, mapping) for t, mapping in proposal.tables if isinstance(t, SqlTable)]
        pairs = [pair for pair in pairs if pair[0].relation not in snapshot.unfit]
        proposal.tables = [*self._adapted_to_previous_plan(pairs)]
        options = self._options.of_files(self._saved.options) if self._saved else self._options
        plan = ImportPlan.of(files, proposal, self._allowing_omissions(options), RowAnswers())
        plan = plan.declared_part(self._graph)
        self._notes += self._saved.notes if self._saved else ()
        # Note what the import leaves out, which is reported with the dead letters.
        self._omissions = omissions_of(files, Proposal(), options)
        for table, _ in pairs:  # each row with a null end becomes a dead letter
            self._omissions.pop(name := f"{table.name}:incomplete", None)
            table.may_lack_ends = not {name, "*"}.isdisjoint(options.leave_out)
        # Fit the mappings to the graph type, and record them for the next plan.
        declared = plan.tables
        plan = plan.fitted_to(self._graph)
        in_file = [mapping for _, mapping in pairs] if self._saved else [None] * len(declared)
        records = {
            one: precedents.applied_table(self._lineage, one, unfitted.mapping, saved, options)
            for one, unfitted, saved in zip(plan.tables, declared, in_file, strict=True)
        }
        # Drop the tables whose changes could not be applied, and plan the graph's migration.
        tables = self._followable(plan.tables)
        plan = replace(plan, tables=[mapped for mapped, _ in tables])
        return self._with_migration(plan, tables, [records[mapped] for mapped in plan.tables])

    def _allowing_omissions(self, options: MappingOptions) -> MappingOptions:
        """Allow omissions after the first import, which reports them as dead letters."""
        return options if self._snapshot.is_strict else replace(options, leave_out=("*",))

    def _open_tables(self) -> Files:
        """Open the source's tables, by today's names for those that the user has given."""
        request = self._request
        saved = self._saved
        if saved:
            saved.document.tables = self._outdated.entries(saved.document.tables)
            has_tables = bool(saved.document.tables)
        elif request.given.tables.table:
            has_tables = bool(self._options.table)
        else:
            has_tables = not all(one.why_left_out for one in self._lineage.catalog)
        # If all tables are gone, the database is probably being filled again. So try again later.
        if self._has_precedents and not has_tables:
            raise Interrupted("the source has none of the followed tables")
        return request.open(saved, self._options, stores_nested(self._graph), self._snapshot)

    def _propose(self, files: Files) -> Proposal:
        """Propose a mapping. After the first import, each question is answered automatically.

        The answer is the last of the question's choices, which is the most cautious one.
        """
        unfit = self._snapshot.unfit
        for relation in unfit:  # other tables go on referring to its nodes
            for old in self._lineage.predecessors(relation):
                relation.label = "".join(old.labels[:1])
        kinds = (*self._options.kind, *(f"{relation.name}=skip" for relation in unfit))
        options = self._allowing_omissions(replace(self._options, kind=kinds))
        answers: dict[Choice, str] = {}
        while True:
            proposal = propose_for(files, options, self._graph, refreshes=True)
            if self._snapshot.is_strict or not proposal.questions:
                break
            question = proposal.questions[0]
            if (answer := question.choices[-1]) in answers:
                break
            choices = "; ".join(f"{c.meaning}: {c}" for c in question.choices)
            answers[answer] = f"{question.text} The last answer is assumed ({choices})"
            options = options.answered(answer)
        # A table that such an answer skips counts as unfit, so that the user hears of it.
        for relation in self._shapes:
            for answer, text in answers.items():
                if ("kind", f"{relation.name}=skip") in answer.flags:
                    unfit[relation] = [text]
        proposal.notes += answers.values()
        proposal.notes += [doubt.as_note() for doubt in proposal.doubts]
        proposal.doubts = []
        return proposal

    def _adapted_to_previous_plan(
        self, pairs: list[tuple[SqlTable, TableMapping]]
    ) -> Iterator[tuple[SqlTable, TableMapping]]:
        """Adapt proposed or saved mappings to the names and types of the previous plan."""
        lineage = self._lineage
        if not self._saved:
            pairs = precedents.with_declared_names(lineage, pairs, self._names)
        if self._has_precedents and not self._saved:
            pairs = TakenNames(self._graph, lineage, self._notes).avoided(pairs)
        for table, mapping in pairs:
            if self._saved:
                mapping = precedents.with_source_types(lineage, table, mapping, self._notes)
            if self._snapshot.mode is Reading.OUTLINE and not self._saved:
                mapping = precedents.with_earlier_types(lineage, table, mapping)
            chosen = (
                self._saved.rounding[table] if self._saved else self._options.typed_columns(table)
            )
            table.exact_decimals = exact_columns(table, mapping, chosen)
            yield table, mapping

    def _followable(
        self, mapped: Sequence[MappedTable]
    ) -> list[tuple[MappedTable, Sequence[Member]]]:
        """Return the tables whose changes can be applied, and mark the others as unfit."""
        snapshot = self._snapshot
        tables: list[tuple[MappedTable, Sequence[Member]]]
        tables = [(one, snapshot.members[sql_table(one).relation.oid]) for one in mapped]
        problems = list(mapping_problems(tables))
        if problems and snapshot.is_strict:
            raise unfit_tables([text for _, text in problems])
        for one, text in problems:
            snapshot.unfit.setdefault(sql_table(one).relation, []).append(text)
        return [pair for pair in tables if sql_table(pair[0]).relation not in snapshot.unfit]

    def _with_migration(
        self,
        plan: ImportPlan,
        tables: list[tuple[MappedTable, Sequence[Member]]],
        records: list[AppliedTable],
    ) -> FollowPlan:
        """Complete a plan with its migration, the new ``AppliedMapping`` and the digest."""
        lineage = self._lineage
        outdated = self._outdated
        snapshot = self._snapshot
        relations = [sql_table(mapped).relation for mapped in plan.tables]
        records = [
            replace_fields(one, shape=self._shapes[r], aliases=outdated.column_aliases.get(r, {}))
            for one, r in zip(records, relations, strict=True)
        ]
        successions, frozen = self._successions(plan.tables, records)
        migration = plan_migration(successions, self._names.required_properties)
        records = migration.tables
        # Also record the tables that are not mapped, so that their renames can be traced.
        opened = (t.table.relation for t in plan.files.tables if isinstance(t.table, SqlTable))
        known = {*relations, *map(lineage.successor, frozen)}
        skipped = [
            replace_fields(precedents.skipped_table(r), aliases=outdated.column_aliases.get(r, {}))
            for r in opened
            if r not in known
        ]
        applied = AppliedMapping(
            lineage.source,
            (*records, *(_relabelled(one, migration.labels) for one in frozen), *skipped),
            migration.steps,
            outdated.table_aliases,
            frozenset(outdated.dropped),
        )
        # The digest covers the mapping, the source's columns and the followed tables' definitions.
        columns = [(sql_table(one).selected, members) for one, members in tables]
        required = [column for one in records for column in one.columns if not column.name]
        watch = snapshot.watch
        text = f"{plan.meaning} {columns} {required} {plan.files.nested} {watch.version.followed}"
        digest = hashlib.sha256(text.encode()).hexdigest()[:24]
        left_out = [problems[0] for problems in snapshot.unfit.values()]
        left_out += [
            f"{text} ({option('leave-out', name)})" for name, text in self._omissions.items()
        ]
        notes = [*plan.files.notes, *outdated.notes, *self._notes, *migration.notes]
        exposed = list(dict.fromkeys(exposures(successions, self._guards)))
        return FollowPlan(plan, tables, applied, migration, digest, watch, left_out, notes, exposed)

    def _successions(
        self, mapped: Sequence[MappedTable], records: Sequence[AppliedTable]
    ) -> tuple[list[Succession], list[AppliedTable]]:
        """Pair each earlier mapping with the new one that continues it.

        Also returns the *frozen* earlier mappings: those of tables that cannot be followed at
        present. Their data stays in the graph as it is.
        """
        lineage = self._lineage
        successions = []
        frozen = []
        unpaired = [old for old in lineage.earlier.tables if old.scope.name]
        replacements = {sql_table(one).relation for one in mapped}
        for one, new in zip(mapped, records, strict=True):
            olds = [old for old in lineage.predecessors(sql_table(one).relation) if old in unpaired]
            # A table may have several mappings. Prefer the same label or type, then the same kind.
            olds.sort(key=lambda old: (old.scope != new.scope, bool(old.type) != bool(new.type)))
            # Another table may take over the label or type of one that is no longer mapped.
            olds = olds or [
                o
                for o in unpaired
                if o.scope == new.scope and lineage.successor(o) not in replacements
            ]
            if not olds:
                successions.append(Succession(None, new, {}))
                continue
            unpaired.remove(old := olds[0])
            columns = {column.name: column.name for column in new.columns}
            if lineage.successor(old) is sql_table(one).relation:
                columns = lineage.columns(old)
            successions.append(
                Succession(old, new, columns, frozenset(lineage.same_columns(old) or columns))
            )
        # Each remaining earlier mapping has ended, is frozen, or was deselected by the user.
        for old in unpaired:
            relation = lineage.successor(old)
            if relation is None or relation in replacements or self._has_ended(old, relation):
                successions.append(Succession(old, None, {}))
            elif relation in self._snapshot.unfit or not relation.is_lockable:
                self._snapshot.unfit.setdefault(
                    relation, [f"this user may not read {relation.name}"]
                )
                frozen.append(old)
            else:
                self._notes.append(f"{relation.name} is no longer followed, and {old.scope} stays")
        return successions, frozen

    def _has_ended(self, old: AppliedTable, relation: Relation) -> bool:
        """Whether a migration, and not the user, has taken a table out of the import."""
        is_moved = old.qualified_name.partition(".")[0] != relation.schema or relation.is_partition
        is_unchosen = relation not in self._shapes and relation.is_lockable
        return relation in self._outdated.ended or (is_moved and is_unchosen)


def _relabelled(table: AppliedTable, labels: dict[str, str]) -> AppliedTable:
    """Copy a table's record, with the new names in ``labels`` for the labels that it refers to."""
    references = (replace_fields(r, label=labels.get(r.label, r.label)) for r in table.references)
    return replace_fields(table, references=tuple(references))
