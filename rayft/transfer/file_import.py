"""One import of files, from its options to its report, for the command and for the handle."""

from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from typing import Final

from rayft.client.job_handle import JobHandle
from rayft.option_spelling import Option, either, option, spelled
from rayft.tool_output import ToolOutput
from rayft.transfer.entities import FileProblem
from rayft.transfer.files import Files, Location, find_files
from rayft.transfer.import_options import ImportOptions
from rayft.transfer.importer import ImportReport, check
from rayft.transfer.keyed_rows import KeyedRows
from rayft.transfer.later_loads.recalling import open_with_records, records_of_files
from rayft.transfer.loads import import_with, name_source
from rayft.transfer.mapping.description import describe
from rayft.transfer.mapping.mapping_file import MappingFile, earlier_mapping
from rayft.transfer.mapping.options import MappingOptions
from rayft.transfer.mapping.proposal import Proposal
from rayft.transfer.mapping.recorded_table import RecordedTable
from rayft.transfer.mapping.remembered import as_options, with_answers
from rayft.transfer.mapping.rounding import refuse_rounding
from rayft.transfer.mapping.row_answers import RowAnswers, appends_again
from rayft.transfer.plan import ImportPlan, carried_out, propose_for, saved_proposal
from rayft.transfer.questions import Choice, OpenQuestions, Question
from rayft.transfer.refresh.run import refresh_plan
from rayft.transfer.refresh.summary import RefreshSummary
from rayft.transfer.script_runner import check_script
from rayft.transfer.sources.external import ExternalSources
from rayft.transfer.target_graph import stores_nested
from rayft.transfer.unfinished import forget_all, undo_all, unfinished

_SET_GRAPH_TYPE: Final = "ALTER CURRENT GRAPH TYPE SET"


class FileImport(ExitStack):
    """The steps of an import. The end of its ``with`` block deletes the copies of its sources.

    ``target`` is None if the options only read, and the graph is assumed to be empty. The methods
    raise ``FileProblem``, ``ImportStopped``, ``OSError``, and the errors of ``JobHandle``.
    ``is_upload`` says that the files are copies on a server's host, which may name no other source.
    """

    def __init__(
        self,
        target: JobHandle | None,
        options: ImportOptions,
        output: ToolOutput,
        *,
        is_upload: bool = False,
    ) -> None:
        super().__init__()
        self._target = target
        self._options = options
        self._output = output
        self._is_upload = is_upload
        self.has_recalled_answers = False  # whether an earlier load's answers apply again
        self._answers: list[Choice] = []

    def plan(self, locations: Sequence[Location]) -> ImportPlan | None:
        """Open the files, clean up earlier imports, and report the mapping. None without files."""
        output = self._output
        saved = MappingFile(self._options.mapping) if self._options.mapping else None
        files = self._open(locations, saved)
        options = self._options
        if self._target and (options.undo or options.forget) and not options.only_reads:
            self._clean(self._target)
        if files.is_empty:
            return None
        if saved:
            while files.questions and self.ask(files.questions):
                files = self._open(locations, saved)
            tables = self._options.tables.of_files(saved.options)
            files.records = records_of_files(self._target, tables.part) if self._target else ()
            proposal = saved_proposal(files, saved)
            for table, mapping in proposal.tables:
                refuse_rounding(table, mapping, saved.rounding[table])
        else:
            files, proposal = self._settled(locations, files)
            tables = self._options.tables
        if self._answers:
            output.note(
                f"Next time, add: {spelled(flag for one in self._answers for flag in one.flags)}"
            )
        plan = ImportPlan.of(files, proposal, tables, self._row_answers())
        self._recall_row_answers(plan)
        if options.save_mapping:
            plan = plan.save(options.save_mapping, saved)
        # The headers of neo4j-admin state the mapping already, and an export may have hundreds of
        # files.
        for mapped in plan.tables:
            if not any(":" in name for name in mapped.table.header) or proposal.is_guessed:
                output.note("\n".join(describe(mapped, shows_values=output.shows_values)))
        for note in (*plan.notes, *(doubt.as_note() for doubt in proposal.doubts)):
            output.note(f"note: {note}")
        for offer in proposal.offers:
            output.note(f"note: to {offer.meaning}, add {offer}")
        if path := options.save_mapping:
            call = either(command="rayft import ", python="") + option("mapping", str(path))
            output.say(f"Wrote {path}. To import by it: {call}")
        if options.save_graph_type:
            self._save_graph_type(plan, options.save_graph_type)
        self.callback(self._add_late_notes, plan)
        return plan

    def _row_answers(self) -> RowAnswers:
        options = self._options
        if options.append and options.skip_existing:
            raise FileProblem(
                f"nothing was imported: choose either {option('append', True)} or "
                f"{option('skip-existing', True)}"
            )
        return RowAnswers(options.append, options.skip_existing, options.bad_tolerance)

    def _recall_row_answers(self, plan: ImportPlan) -> None:
        """Take over a recorded tolerance, and tell the user which recorded answers apply."""
        options = self._options
        if options.refresh:
            return
        if options.bad_tolerance is None and plan.bad_tolerance:
            self._options = replace(options, bad_tolerance=plan.bad_tolerance)
            self._note_recalled("these unchanged files", [("bad-tolerance", plan.bad_tolerance)])
        for mapped in plan.tables:
            if appends_again(mapped.table) and not options.append:
                self._note_recalled(mapped.table.name, [("append", True)])
            if mapped.batch_table.skips_existing and not options.skip_existing:
                self._note_recalled(mapped.table.name, [("skip-existing", True)])

    def _note_recalled(self, subject: str, flags: Sequence[Option]) -> None:
        self.has_recalled_answers = True
        self._output.note(f"note: as in the last import of {subject}: {spelled(flags)}")

    def run(self, plan: ImportPlan) -> ImportReport:
        """Import the rows, or only check them, and report the result."""
        options = self._options
        target = self._target
        if options.dry_run:
            if target:
                name_source(target, plan.options.part)
            for path in plan.files.scripts:
                check_script(path, plan.options.encoding_of(path))
            plan = plan.fitted_to(target)
            report = check(KeyedRows(plan.sources), target)
            show_report(report, self._output)
            if target and not report.exceeds(options.bad_tolerance or 0):
                questions = plan.match_questions(target, report)
                if questions:
                    raise OpenQuestions(questions)
            return report
        if target is None or options.only_reads:
            return ImportReport()
        with carried_out(
            target,
            plan,
            self._output.rows_bar,
            skipped_max=options.bad_tolerance,
            confirm=self._confirm,
            is_upload=self._is_upload,
        ) as report:
            show_report(report, self._output)
        return report

    def refresh(self, plan: ImportPlan) -> RefreshSummary:
        """Make the graph equal to the tables."""
        assert self._target is not None, "even a dry run compares with the graph"
        if not self._options.dry_run:
            self._confirm(plan)
        guards = self._options.guards()
        with self._output.rows_bar(plan.row_count) as progress:
            return refresh_plan(self._target, plan, guards, progress)

    def _add_late_notes(self, plan: ImportPlan) -> None:
        for note in plan.late_notes():
            self._output.note(f"note: {note}")

    def _open(self, locations: Sequence[Location], saved: MappingFile | None) -> Files:
        """The files that the user names, or else those that the mapping file names."""
        options = self._options
        nested = stores_nested(self._target)
        external = None
        if not self._is_upload:
            shows_values = self._output.shows_values
            sources = ExternalSources(options.login, self._target, shows_values=shows_values)
            external = self.enter_context(sources)
        if saved and external:
            return saved.open_files(locations, options.tables, nested, external)
        earlier = earlier_mapping(options.save_mapping) if options.save_mapping else None
        named = options.nodes, options.relationships
        ignored = earlier.ignores if earlier else None

        def open_files(tables: MappingOptions, records: Sequence[RecordedTable] = ()) -> Files:
            files = find_files(locations, *named, tables, nested, external, ignored, records)
            for one in files.tables if self._is_upload else ():
                one.table.location = ""  # a browser does not say where a file is from
            return files

        if self._target is None:
            files = open_files(options.tables)
        else:
            files, recalled = open_with_records(self._target, options.tables, open_files)
            self._options = replace(options, tables=with_answers(options.tables, recalled))
            if recalled:
                self._note_recalled("this source", as_options(recalled))
        files.saved_options = earlier.options if earlier else None
        files.saved_tables = earlier.tables if earlier else ()
        return files

    def _settled(self, locations: Sequence[Location], files: Files) -> tuple[Files, Proposal]:
        """Propose a mapping. If the user can be asked, go on until no question is left."""
        while True:
            options = self._options
            proposal = propose_for(files, options.tables, self._target, refreshes=options.refresh)
            doubts = [] if options.yes else proposal.doubts
            if not self.ask(files.questions or proposal.questions or doubts):
                return files, proposal
            before = options.tables.of_files().convention
            has_other_record = self._options.tables.same_as != options.tables.same_as
            has_other_layout = self._options.tables.of_files().convention != before
            if files.questions or has_other_layout or has_other_record:
                files = self._open(locations, None)

    def ask(self, questions: Sequence[Question]) -> bool:
        """Prompt for answers, and add them to the options. Returns False if nothing was asked.

        The prompts end early at an answer that changes the tables, because that may settle or
        change the remaining questions.
        """
        new = [one for one in questions if set(one.choices).isdisjoint(self._answers)]
        if not (new and self._output.can_ask):
            return False
        for question in new:
            if not set(question.choices).isdisjoint(self._answers):
                continue  # it has the same answer as an earlier question
            answer = self._prompt(question)
            self._answers.append(answer)
            self._options = self._options.answered(answer)
            if answer.reshapes_tables:
                break
        return True

    def _prompt(self, question: Question) -> Choice:
        meanings = [choice.meaning for choice in question.choices]
        if len(meanings) == 1:
            meanings.append("import nothing")
        number = self._output.choose("\n".join([question.text, *question.details]), meanings)
        if number == len(question.choices):
            raise FileProblem("nothing was imported")
        return question.choices[number]

    @property
    def bad_tolerance(self) -> int:
        """The bad rows that the user has allowed, by a flag or an answer."""
        return self._options.bad_tolerance or 0

    def _confirm(self, plan: ImportPlan) -> None:
        asks = plan.proposal.is_guessed and not self._options.yes
        if asks and not self._output.agrees("Import so?", default=True):
            raise FileProblem(
                f"nothing was imported. {option('save-mapping', 'FILE')} writes this mapping for "
                "editing"
            )

    def _save_graph_type(self, plan: ImportPlan, path: Path) -> None:
        """Write the statement that sets the source's graph type, as a script."""
        if not (graph_type := plan.graph_type(self._target)):
            raise FileProblem(
                f"{option('save-graph-type')} needs PostgreSQL or MySQL as the only source. For "
                "other data, import it first, and CALL db.schema.graphType()"
            )
        if path.is_file() and path.stat().st_size:
            with path.open("rb") as file:
                if _SET_GRAPH_TYPE.encode() not in file.read(2**16):
                    raise FileProblem(
                        f"{path} exists already, and is no graph type; choose another name"
                    )
        path.write_text(f"{_SET_GRAPH_TYPE} {graph_type};\n", "utf-8")
        self._output.say(f"Wrote {path}. It is a Cypher script that declares the graph type")

    def _clean(self, target: JobHandle) -> None:
        """Undo or forget the imports that were interrupted."""
        say = self._output.say
        names = "; ".join(dict.fromkeys(unfinished(target).values())) or "no import was interrupted"
        if not self._options.undo:
            forget_all(target)
            say(f"{names}: forgotten")
            return
        undone = undo_all(target)
        if undone.nodes or not undone.scripts:
            say(f"{names}: deleted {undone.nodes:,} nodes, and the imported relationships")
        if undone.shared_nodes:
            say(f"{undone.shared_nodes:,} nodes stay, because another source has data there")
        if undone.updated:
            say(f"{undone.updated:,} rows had updated existing data; those changes stay")
        if undone.scripts:
            done = "; ".join(f"{n:,} statements of {name}" for name, n in undone.scripts.items())
            raise FileProblem(
                f"a script cannot be undone: {done} are committed, and stay. Run it again "
                f"to continue, or {import_with('forget')} to abandon it"
            )


def show_report(report: ImportReport, output: ToolOutput) -> None:
    """Report the counts of an import, and the rows that it has left out."""
    for line in report.summary():
        output.say(line)
    if problems := report.problems():
        output.warn("\n".join(problems))
