"""Plans and runs an import of files, for the command line, the handle and the web page.

``files.find_files`` opens the files, ``propose_for`` proposes their mappings, ``ImportPlan.of``
builds a plan once the proposal has no open questions, and ``carried_out`` runs the plan. This
module neither prints nor prompts.
"""

from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

import msgspec

from rayft.client.errors import QueryError
from rayft.client.job_handle import JobHandle
from rayft.option_spelling import either, hint, option
from rayft.transfer.databases import exported_denials
from rayft.transfer.declared_schema import fitted_to_graph_type, without_undeclared
from rayft.transfer.entities import FileProblem
from rayft.transfer.entity_batches import ImportInput
from rayft.transfer.existing import has_first_nodes
from rayft.transfer.files import Files, name_of
from rayft.transfer.importer import Importer, ImportReport, TooManyBadRows, check
from rayft.transfer.keyed_rows import KeyedRows
from rayft.transfer.later_loads.replaced_columns import replaced_column_questions
from rayft.transfer.later_loads.table_identity import other_name_questions, same_label_questions
from rayft.transfer.loads import ImportStopped, begin_load, import_with, name_source
from rayft.transfer.mapping.mapped_table import MappedTable, has_null_ends
from rayft.transfer.mapping.mapping_file import (
    MappingFile,
    earlier_mapping,
    save_mapping,
)
from rayft.transfer.mapping.options import MappingOptions, header_choice
from rayft.transfer.mapping.proposal import Proposal, propose
from rayft.transfer.mapping.remembered import answers_about, attach_record, with_recalled_name
from rayft.transfer.mapping.row_answers import (
    RowAnswers,
    add_row_answers,
    appends_again,
    tolerance_of,
)
from rayft.transfer.mapping.source_graph_type import source_graph_type
from rayft.transfer.questions import Choice, OpenQuestions, Question
from rayft.transfer.renamed_columns import refuse_renamed
from rayft.transfer.script_runner import ScriptRunner, check_script
from rayft.transfer.server_zones import ServerZones
from rayft.transfer.source_records import forget_emptied, forgotten_source_questions, remember
from rayft.transfer.table_import import check_kept_keys, constrain_keys, sources_of
from rayft.transfer.tables.arrow_tables import ParquetTable
from rayft.transfer.tables.csv_tables import CsvTable
from rayft.transfer.tables.footers import without_footers
from rayft.transfer.unfinished import unfinished

# The number of a script's statements that are parsed before the first write. Longer scripts are
# dumps, and parsing them whole would double their time.
_CHECKED_STATEMENTS: Final = 500
_SHOWN_FILES_CHARS: Final = 200  # the length of the list of files in a progress record

# Takes the total number of rows (0 if unknown), and yields a function that counts finished rows.
ShowProgress = Callable[[int], AbstractContextManager[Callable[..., None]]]


def propose_for(
    files: Files, options: MappingOptions, database: JobHandle | None, *, refreshes: bool = False
) -> Proposal:
    """Propose the mappings of all tables, and collect all questions about the files."""
    try:
        files.reshape(options, database)
        for named in files.tables:
            attach_record(named.table, files.records, options)
        files.tables = [with_recalled_name(named, options) for named in files.tables]
        proposal = propose(
            files.tables, options, database, has_graph_files=bool(files.graphs), refreshes=refreshes
        )
        proposal.questions += _about(omissions_of(files, proposal, options), files)
        proposal.questions[:0] = [
            *other_name_questions(files.tables, files.records, options),
            *replaced_column_questions(files.tables, options),
        ]
    except FileProblem:
        if not files.questions:
            raise
        return Proposal(questions=files.questions)  # the assumed answers may be the cause
    if files.questions:
        # A name outside ASCII may be spelled differently once its encoding is known.
        certain = (one for one in proposal.questions if all(str(c).isascii() for c in one.choices))
        return Proposal(questions=[*files.questions, *certain])
    return proposal


def omissions_of(files: Files, proposal: Proposal, options: MappingOptions) -> dict[str, str]:
    """Describe each part of the input that would not be stored, unless the user has named it.

    No reader or mapping may drop a cell in any other way than by listing it as an omission.
    """
    for table, mapping in proposal.tables:
        if has_null_ends(table, mapping):
            text = "rows with a null in place of their start or end give no relationship"
            table.omissions[f"{table.name}:incomplete"] = text
        for name, text in table.contradicted_partitions.items():
            table.omissions[f"{table.name}:{name}"] = f"{name!r} differs from its folder {text}"
        used = (*mapping.label_columns, mapping.type_column)
        for name, column in mapping.columns.items():
            if column.role in ("LABEL", "TYPE") and name not in used and table.has_values(name):
                text = f"these rows have no use for the column {name!r}"
                text += hint(f"; {option('column')} renames it")
                table.omissions[f"{table.name}.{name}"] = text
    omissions = dict(files.omissions)
    for table in (named.table for named in files.tables if options.kind_of(named.table) != "skip"):
        omissions |= {name: f"{table.origin}: {text}" for name, text in table.omissions.items()}
    named = options.of_files(files.saved_options).leave_out
    return {n: files.shown(text) for n, text in omissions.items() if {n, "*"}.isdisjoint(named)}


def _about(omissions: Mapping[str, str], files: Files) -> list[Question]:
    others = {
        name: [header_choice(meaning, named.table, lines)]
        for named in files.tables
        for name, (meaning, lines) in named.table.alternatives.items()
    }
    return [
        Question(text, (*others.get(name, ()), Choice("leave that out", (("leave-out", name),))))
        for name, text in omissions.items()
    ]


def saved_proposal(files: Files, saved: MappingFile) -> Proposal:
    """Build a proposal from a mapping file, and list what that lacks among the omissions."""
    if files.questions:
        return Proposal(questions=files.questions, is_saved=True)
    for named in files.tables:
        attach_record(named.table, files.records, saved.options)
    tables = saved.mappings([named.table for named in files.tables])
    files.omissions |= saved.unlisted
    for table in (table for table, mapping in tables if mapping.skip_footer):
        deque(without_footers(table), maxlen=0)  # today's footer may be more than totals
    for table, _ in tables:
        if isinstance(table, CsvTable) and table.may_have_header_as_row:
            deque(table.blocks(), maxlen=0)
    return Proposal(tables, notes=[*saved.notes], is_saved=True)


@dataclass(frozen=True)
class ImportPlan:
    """The files of an import, and the mappings of its tables."""

    files: Files
    tables: list[MappedTable]
    options: MappingOptions
    append: bool
    notes: list[str]
    proposal: Proposal  # its doubts are still unanswered, and need no answer

    @classmethod
    def of(
        cls,
        files: Files,
        proposal: Proposal,
        options: MappingOptions,
        row_answers: RowAnswers,
    ) -> ImportPlan:
        """Build the plan for a proposal. Raises ``OpenQuestions`` if it has any."""
        omissions = _about(omissions_of(files, proposal, options), files)
        if questions := dict.fromkeys([*proposal.questions, *omissions]):
            raise OpenQuestions(questions, proposal.doubts)
        if options.part and files.scripts:
            raise FileProblem(f"nothing was imported: {option('part')} does not apply to scripts")
        loaded = [table for table, _ in proposal.tables]
        for named in (named for named in files.tables if named.table in loaded):
            named.table.answers = answers_about(named, options, loaded)
        add_row_answers(proposal.tables, row_answers)
        append = row_answers.append
        mapped = [
            MappedTable(table, mapping, append=append or appends_again(table))
            for table, mapping in proposal.tables
        ]
        notes = [files.shown(note) for note in (*files.notes, *proposal.notes)]
        return cls(files, mapped, options, append, notes, proposal)

    def declared_part(self, database: JobHandle) -> ImportPlan:
        """Leave out of guessed mappings what a closed schema lacks, or raise ``FileProblem``."""
        if not self.proposal.is_guessed:
            return self
        tables = without_undeclared(database, self.tables, self.options.table)
        if omissions := omissions_of(self.files, Proposal(), self.options):
            raise OpenQuestions(_about(omissions, self.files))
        return replace(self, tables=tables)

    def use_zones_of(self, database: JobHandle) -> None:
        """Make Parquet's date-times in named zones get the offsets that parameters get."""
        zones = ServerZones(database)
        for named in self.files.tables:
            if isinstance(named.table, ParquetTable):
                named.table.adjust = zones.adjusted

    def fitted_to(self, database: JobHandle | None) -> ImportPlan:
        """Adapt the mappings to a database's graph type, or raise ``FileProblem``."""
        if database:
            self.refuse_shed_denials(database)
            check_kept_keys(database, self.tables)
        return replace(self, tables=fitted_to_graph_type(database, self.tables))

    @property
    def bad_tolerance(self) -> int | None:
        """The bad rows that the user has allowed for exactly these tables, now or earlier."""
        return tolerance_of(self.tables[0].table) if self.tables else None

    @property
    def sources(self) -> list[ImportInput]:
        return sources_of(self.tables, self.files.graphs)

    def late_notes(self) -> list[str]:
        """Return the tables' notes that the plan lacks, because they arose while reading rows.

        With a saved mapping, all of the tables' notes arise that late.
        """
        tables = dict.fromkeys(mapped.table for mapped in self.tables if mapped.table.is_declared)
        notes = (f"{table.origin}: {note}" for table in tables for note in table.notes)
        return [note for note in notes if note not in self.notes]

    @property
    def row_count(self) -> int:
        """An estimate of the number of rows to read, for the progress bar."""
        rows = sum(t.table.row_count * (1 + len(t.mapping.references)) for t in self.tables)
        return rows + sum(graph.lines for graph in self.files.graphs)

    @property
    def meaning(self) -> str:
        """A canonical text of the mappings and options, which is hashed into the import's name."""
        mappings = [table.mapping for table in self.tables]
        options = self.options
        parts = (mappings, options.delimiter, options.encoding, options.dialect, self.append)
        text = msgspec.json.encode(parts, order="deterministic").decode()
        switches = ("trims_members", "keeps_misfits", "many", "joined", "force_null")
        checks = ("refuses_zeros", "is_id")  # these follow from the rest of a mapping
        for unused in (
            *(f',"{name}":{value}' for name in checks for value in ("false", "true")),
            ',"properties":[]',
            ',"century":0',
            *(f',"{name}":false' for name in switches),
        ):
            # Omit newer fields at their defaults, so that a subscriber, which stores a digest of
            # this text, needs no refresh after an upgrade.
            text = text.replace(unused, "")
        flags = (*options.unnest, *options.split, *options.of_files().convention)
        text += "".join(f" {flag}" for flag in flags)
        text += f" part {options.part}" * bool(options.part)
        return text + " without extra columns" * options.ignore_extra_columns

    def save(self, path: Path, original: MappingFile | None = None) -> ImportPlan:
        """Write the mappings to a file, and return the plan as it was saved.

        ``original`` is the file that the mappings come from. Without one, a mapping at ``path``
        keeps its edits. Raises ``FileProblem`` if another kind of file is there.
        """
        notes = [*self.notes]
        earlier = earlier_mapping(path, notes)
        earlier = None if original else earlier
        named = {one.table: one for one in self.files.tables}
        proposed = [(named[one.table], one.mapping) for one in self.tables]
        options = replace(self.options, leave_out=(*self.options.leave_out, *self.files.unchosen))
        save_mapping(path, proposed, options, earlier, original)
        if earlier is None:
            return replace(self, notes=notes)
        pairs = MappingFile(path).mappings([t.table for t in self.tables], allows_missing=True)
        tables = [MappedTable(table, mapping, append=self.append) for table, mapping in pairs]
        return replace(self, tables=tables, notes=[*notes, *map(self.files.shown, earlier.notes)])

    def graph_type(self, database: JobHandle | None, report: ImportReport | None = None) -> str:
        """The graph type that the catalog of a SQL source gives; empty for other sources."""
        has_dangling = bool(report and report.skipped_references)
        return source_graph_type(self.tables, database, has_dangling=has_dangling)

    def refuse_renamed(self, database: JobHandle, tables: Sequence[MappedTable]) -> None:
        """Raise ``FileProblem`` if proposed names may take hidden data out of a denial's reach."""
        if not self.proposal.is_saved:
            refuse_renamed(database, tables, self.options)

    def refuse_shed_denials(self, database: JobHandle) -> None:
        """Raise ``FileProblem`` if the files are an export whose denials the database lacks."""
        files = self.files
        if exported_denials.OMISSION in self.options.leave_out:  # * does not stand for them
            return
        in_tables = {path for named in files.tables for path in named.table.paths}
        whole = (path for path in files.paths if path not in in_tables)
        paths = {*whole, *exported_denials.schema_files(in_tables)}
        exports = exported_denials.noted_denials(paths)
        text = exported_denials.shed_denials(exports, lambda one: database.db.query(one).data())
        if text:
            flags = (("leave-out", exported_denials.OMISSION),)
            choice = Choice("import the data without those denials", flags)
            raise OpenQuestions([Question(text, (choice,))])

    def duplicate_questions(self, database: JobHandle) -> list[Question]:
        """Ask before importing files of a whole graph that seem to have been imported before."""
        exports: list[ImportInput] = [*self.files.graphs, *(t for t in self.tables if t.is_export)]
        if self.append or not any(has_first_nodes(database, source) for source in exports):
            return []
        text = (
            "These files seem to have been imported before: the graph has their first nodes "
            "already. They have no keys for matching existing nodes."
        )
        return [Question(text, (Choice("import them again, as duplicates", (("append", True),)),))]

    def rehearse(
        self,
        rows: KeyedRows,
        database: JobHandle,
        show_progress: ShowProgress,
        skipped_max: int | None,
    ) -> None:
        """Read all rows, and raise ``OpenQuestions`` about bad rows and about repeated rows."""
        if not self.sources:
            return
        with show_progress(self.row_count) as progress:
            report = check(rows, database, progress)
        questions = report.bad_row_questions(skipped_max) + self.match_questions(database, report)
        if questions:
            raise OpenQuestions(questions)

    def match_questions(self, database: JobHandle, report: ImportReport) -> list[Question]:
        """After a dry run, return the questions about the rows that find entities of the graph.

        The source comes first, then the table, and then its rows: each answer changes the later
        questions.
        """
        updating = report.overlaps.updating_tables
        return (
            (forgotten_source_questions(database, self.tables) if report.existing else [])
            or same_label_questions(database, self.tables, lambda t: t.batch_table in updating)
            or report.overlaps.questions(database)
        )


@contextmanager
def carried_out(
    cluster: JobHandle,
    plan: ImportPlan,
    show_progress: ShowProgress,
    *,
    skipped_max: int | None = None,
    confirm: Callable[[ImportPlan], None] = lambda plan: None,
    is_upload: bool = False,
) -> Iterator[ImportReport]:
    """Run or resume the import of a plan, and yield the report.

    The progress records are deleted only when the ``with`` block ends, after the user has seen the
    report. ``confirm`` is called before the first write, and may raise. ``skipped_max`` is the
    tolerance for bad rows, if the user has given one.

    Raises:
        FileProblem: no rows were imported.
        ImportStopped: what was imported stays, and the message says how to go on.
    """
    name_source(cluster, plan.options.part)
    # Computed before the plan is adapted, so that the import can resume after the graph type has
    # changed.
    meaning = plan.meaning
    plan = plan.fitted_to(cluster)
    plan.use_zones_of(cluster)
    scripts = _checked_scripts(cluster, plan, is_upload=is_upload)
    identity = _ImportIdentity.of(plan, meaning)

    is_resumed = _is_resumed(cluster, identity, scripts)
    if is_resumed:
        rows = KeyedRows(plan.sources)
    else:
        rows = _checked_rows(cluster, plan, show_progress, skipped_max)
    confirm(plan)

    description = identity.files or plan.files.shown(", ".join(map(str, plan.files.scripts)))
    mappings = [table.mapping for table in plan.tables]
    begin_load(cluster, description, mappings, identity.name if is_resumed else "")
    forget_emptied(cluster, plan.tables)
    constrain_keys(cluster, plan.tables)
    report = ImportReport()
    runs: list[Importer | ScriptRunner] = [*scripts]
    if plan.sources:
        with show_progress(plan.row_count) as progress:
            importer = Importer(
                cluster, identity.name, identity.files, skipped_max=skipped_max, progress=progress
            )
            report = import_rows(importer, rows)
        # Recorded any earlier, the tables could get another mapping when the import is resumed.
        remember(cluster, plan.tables)
        runs.insert(0, importer)
    for script in scripts:
        with show_progress(0) as progress:
            report.statements[str(script.path)] = script.run(progress)
    try:
        yield report
    finally:
        for run in runs:
            run.forget()


@dataclass(frozen=True)
class _ImportIdentity:
    """How the progress record of an import's rows identifies that import."""

    name: str  # a digest of the input and its mappings; only an import of this name can resume
    files: str  # the input's paths or URLs, for messages

    @classmethod
    def of(cls, plan: ImportPlan, meaning: str) -> _ImportIdentity:
        files = plan.files
        paths = [path for path in files.paths if path not in files.scripts]
        digest = files.external.spool.digest.hexdigest() if files.external else ""
        tables_without_files = (one.table for one in plan.tables if not one.table.paths)
        sources = dict.fromkeys(name for table in tables_without_files for name in table.sources)
        shown = files.shown(", ".join(map(str, [*paths, *sources])))
        return cls(name_of(paths, meaning + digest), shown[:_SHOWN_FILES_CHARS])


def _checked_scripts(
    cluster: JobHandle, plan: ImportPlan, *, is_upload: bool
) -> list[ScriptRunner]:
    """Return a runner for each Cypher script of a plan, after parsing its first statements."""
    runners = []
    for path in plan.files.scripts:
        encoding = plan.options.encoding_of(path)
        # Uploaded and downloaded scripts have a new temporary path in each run, so their progress
        # records are found by file name.
        is_copy = is_upload or plan.files.shown(str(path)) != str(path)
        runners.append(ScriptRunner(cluster, path, encoding, is_upload=is_copy))
        check_script(path, encoding, _CHECKED_STATEMENTS)
    return runners


def _is_resumed(
    cluster: JobHandle, identity: _ImportIdentity, scripts: Sequence[ScriptRunner]
) -> bool:
    """Whether this import was interrupted. Raises ``FileProblem`` if another one was."""
    for name, files in unfinished(cluster).items():
        if files == identity.files and name != identity.name:
            raise OpenQuestions([_changed_import_question(files)])
    return goes_on(cluster, [identity.name, *(script.name for script in scripts)])


def _checked_rows(
    cluster: JobHandle,
    plan: ImportPlan,
    show_progress: ShowProgress,
    skipped_max: int | None,
) -> KeyedRows:
    """Check a new import against the graph without writing, and return its rows.

    Raises ``OpenQuestions`` about duplicates and bad rows, or another ``FileProblem``.
    """
    if questions := plan.duplicate_questions(cluster):
        raise OpenQuestions(questions)
    # A file may well add columns to the nodes of another. A SQL table has all of its own.
    plan.refuse_renamed(cluster, [one for one in plan.tables if one.table.source_table])
    rows = KeyedRows(plan.sources, plan.files.spool)
    plan.rehearse(rows, cluster, show_progress, skipped_max)
    return rows


def _changed_import_question(files: str) -> Question:
    """Ask what becomes of an unfinished import of the same files that cannot be resumed."""
    text = (
        f"an import of {files} was interrupted or still runs, and cannot be resumed: it was "
        "partly undone, or the rows, the options or the release of Rayft have changed since."
    )
    undo = Choice("delete what it imported, and begin again", (("undo", True),))
    forget = Choice("keep that data, and update it", (("forget", True),))
    return Question(text, (undo, forget))


def goes_on(cluster: JobHandle, names: Sequence[str]) -> bool:
    """Whether one of the imports ``names`` was interrupted, and so is being resumed.

    Raises ``FileProblem`` if an import with any other name was interrupted.
    """
    cut_off = unfinished(cluster)
    if others := [files for name, files in cut_off.items() if name not in names]:
        raise FileProblem(
            f"an import was interrupted: {'; '.join(others)}. Run it again, or "
            f"{import_with('undo')} to delete what it imported, or {import_with('forget')} to keep "
            "that data. If it is still running, wait until it has ended"
        )
    return bool(cut_off)


def import_rows(importer: Importer, rows: KeyedRows) -> ImportReport:
    try:
        return importer.run(rows)
    except QueryError:
        if importer.is_empty:
            importer.forget()
        raise
    except (ImportStopped, FileProblem) as error:
        if importer.is_empty:
            importer.forget()
            raise FileProblem(f"{error}. No rows were imported") from None
        same = either(command="the same command", python="the same call")
        advice = f"Run {same} again to continue"
        if isinstance(error, TooManyBadRows):
            advice = (
                f"To continue without such rows, raise {option('bad-tolerance')} and run it again"
            )
        elif isinstance(error, FileProblem):
            advice = f"If the cause is not in the input itself, run {same} again to continue"
        raise ImportStopped(
            f"{error}. The import stopped. {advice}, or {import_with('undo')} to delete what was "
            "imported"
        ) from None
