"""Makes the plan of ``memgraph_ha import`` from its files, flags and the user's answers."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import click
import msgspec

from rayft.actors.cli.command_client import Failed
from rayft.actors.transfer.cluster import Database
from rayft.actors.transfer.entity_batches import Source
from rayft.actors.transfer.existing import has_first_nodes
from rayft.actors.transfer.files import Files, find_files
from rayft.actors.transfer.mapping.description import describe
from rayft.actors.transfer.mapping.mapped_table import MappedTable
from rayft.actors.transfer.mapping.mapping_file import MappingFile, save_mapping
from rayft.actors.transfer.mapping.options import Choice, Options, Question
from rayft.actors.transfer.mapping.proposal import Proposal, propose
from rayft.actors.transfer.table_import import sources_of

__all__ = ["Plan", "confirm", "has_terminal", "make_plan", "open_files"]


@dataclass(frozen=True)
class Plan:
    """The files of an import, and the mappings of its tables."""

    files: Files
    tables: list[MappedTable]
    options: Options
    is_guessed: bool
    append: bool

    @property
    def sources(self) -> list[Source]:
        return sources_of(self.tables, self.files.graphs)

    @property
    def row_count(self) -> int:
        """About how many rows are read, for the progress."""
        rows = sum(t.table.row_count * (1 + len(t.mapping.references)) for t in self.tables)
        return rows + sum(graph.lines for graph in self.files.graphs)

    @property
    def meaning(self) -> str:
        """A text that is equal for imports that make the same rows of the same files."""
        mappings = [table.mapping for table in self.tables]
        options = self.options
        parts = (mappings, options.delimiter, options.encoding, options.dialect, self.append)
        return msgspec.json.encode(parts, order="deterministic").decode()

    def refuse_doubles(self, database: Database) -> None:
        """Raise ``Failed`` if files of a whole graph seem to have been imported before."""
        exports: list[Source] = [*self.files.graphs, *(t for t in self.tables if t.is_export)]
        if not self.append and any(has_first_nodes(database, source) for source in exports):
            raise Failed(
                "nothing was imported: the graph has the first nodes of these files already, and "
                "the files have no keys to find them by. --append imports them once more"
            )

    def save(self, path: Path) -> None:
        pairs = [(mapped.table, mapped.mapping) for mapped in self.tables]
        save_mapping(path, pairs, self.options)
        click.echo(f"Wrote {path}. To import by it: memgraph_ha import --mapping {path}")


def open_files(
    paths: Sequence[Path], flags: dict[str, Any], options: Options
) -> tuple[Files, MappingFile | None]:
    """The files that the command names, or else those that its mapping file names."""
    if not flags["mapping"]:
        return find_files(paths, flags["nodes"], flags["relationships"], options), None
    reading = Options(options.delimiter, options.encoding, options.dialect)
    if options != reading or flags["nodes"] or flags["relationships"]:
        raise click.UsageError(
            "--mapping says what the tables mean; edit it instead of adding flags."
        )
    saved = MappingFile(flags["mapping"])
    reading = _with_saved(options, saved)
    files = find_files(paths, [], [], reading)
    for group in [] if paths else saved.groups:
        files.add(group, reading)
    return files, saved


def _with_saved(options: Options, saved: MappingFile) -> Options:
    """Merge the flags for reading files with a mapping file's settings; the flags win."""
    return Options(
        options.delimiter or saved.options.delimiter,
        options.encoding or saved.options.encoding,
        options.dialect or saved.options.dialect,
    )


def make_plan(
    files: Files,
    saved: MappingFile | None,
    options: Options,
    database: Database | None,
    *,
    append: bool,
) -> Plan:
    """Settle the mappings, and show them. Raises ``Failed`` if questions cannot be asked."""
    if saved:
        tables = [named.table for named in files.tables]
        proposal = Proposal(saved.mappings(tables))
        used = [table for table, _ in proposal.tables]
        proposal.notes = [f"{t.origin} is not in the mapping" for t in tables if t not in used]
        options = _with_saved(options, saved)
    else:
        proposal, options = _settled(files, options, database)
    mapped = [MappedTable(table, mapping, append=append) for table, mapping in proposal.tables]
    # Neo4j's headers have said everything, and an export may have hundreds of files.
    for table in mapped:
        if not any(":" in name for name in table.table.header) or proposal.is_guessed:
            click.echo("\n".join(describe(table)), err=True)
    for note in (*files.notes, *proposal.notes):
        click.echo(f"note: {note}", err=True)
    return Plan(files, mapped, options, proposal.is_guessed, append)


def confirm(plan: Plan) -> None:
    """On a terminal, ask whether a guessed mapping is right. Raises ``Failed`` if it is not."""
    if plan.is_guessed and has_terminal() and not click.confirm("Import so?", True, err=True):
        raise Failed("nothing was imported. --save-mapping FILE writes this mapping for editing")


def _settled(files: Files, options: Options, database: Database | None) -> tuple[Proposal, Options]:
    answers: list[Choice] = []
    while True:
        proposal = propose(files.tables, options, database, has_graph_files=bool(files.graphs))
        if not proposal.questions:
            if answers:
                click.echo(f"Next time, add: {' '.join(map(str, answers))}", err=True)
            return proposal, options
        if not has_terminal():
            lines = ["nothing was imported, because the files leave this open:"]
            for question in proposal.questions:
                lines += [question.text, *(f"  {c.meaning}: add {c}" for c in question.choices)]
            raise Failed("\n".join(lines))
        answers.append(_ask(proposal.questions[0]))  # its answer may settle others
        options = options.answered(answers[-1])


def _ask(question: Question) -> Choice:
    click.echo(question.text, err=True)
    for number, choice in enumerate(question.choices, 1):
        click.echo(f"  {number}. {choice.meaning}", err=True)
    chosen: int = click.prompt("Answer", type=click.IntRange(1, len(question.choices)), err=True)
    return question.choices[chosen - 1]


def has_terminal() -> bool:
    """Whether a person can be asked."""
    return sys.stdin.isatty() and sys.stderr.isatty()
