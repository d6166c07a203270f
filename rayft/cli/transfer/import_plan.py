"""Makes the plan of ``rayft import`` from its files, flags and the user's answers."""

import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

import click

from rayft.cli.command_client import Failed
from rayft.transfer.cluster import ImportTarget
from rayft.transfer.files import Files, Location, find_files
from rayft.transfer.mapping.description import describe
from rayft.transfer.mapping.mapping_file import MappingFile, earlier_mapping
from rayft.transfer.mapping.options import Choice, MappingOptions, Question
from rayft.transfer.mapping.proposal import Proposal
from rayft.transfer.plan import ImportPlan, propose_for, saved_proposal
from rayft.transfer.sources.external import ExternalSources

_SET_GRAPH_TYPE: Final = "ALTER CURRENT GRAPH TYPE SET"


def save_graph_type(plan: ImportPlan, database: ImportTarget | None, path: Path) -> None:
    """Write the statement that sets the source's graph type, as a script."""
    if not (graph_type := plan.graph_type(database)):
        raise Failed(
            "--save-graph-type needs PostgreSQL or MySQL as the only source. For other data, "
            "import it first, and CALL db.schema.graphType()"
        )
    if path.is_file() and path.stat().st_size:
        with path.open("rb") as file:
            if _SET_GRAPH_TYPE.encode() not in file.read(2**16):
                raise Failed(f"{path} exists already, and is no graph type; choose another name")
    path.write_text(f"{_SET_GRAPH_TYPE} {graph_type};\n", "utf-8")
    click.echo(f"Wrote {path}. It is a Cypher script that declares the graph type")


def open_files(
    paths: Sequence[Location],
    flags: dict[str, Any],
    options: MappingOptions,
    nested: bool,
    external: ExternalSources,
) -> tuple[Files, MappingFile | None]:
    """The files that the command names, or else those that its mapping file names."""
    if not flags["mapping"]:
        named = flags["nodes"], flags["relationships"]
        earlier = earlier_mapping(flags["save_mapping"]) if flags["save_mapping"] else None
        ignored = earlier.ignores if earlier else None
        files = find_files(paths, *named, options, nested, external, ignored)
        files.saved_options = earlier.options if earlier else None
        return files, None
    check_mapping_flags(flags, options)
    saved = MappingFile(flags["mapping"])
    return saved.open_files(paths, options, nested, external), saved


def check_mapping_flags(flags: dict[str, Any], options: MappingOptions) -> None:
    describes_tables = options != options.of_files() or flags["nodes"] or flags["relationships"]
    if flags["mapping"] and describes_tables:
        raise click.UsageError(
            "--mapping cannot be combined with flags that describe tables; edit the mapping file "
            "instead."
        )


def make_plan(
    files: Files,
    saved: MappingFile | None,
    options: MappingOptions,
    database: ImportTarget | None,
    *,
    append: bool,
    refreshes: bool,
    save_to: Path | None = None,
    asks_doubts: bool = True,
) -> ImportPlan:
    """Decide how each table maps to the graph, and print the mappings, which ``save_to`` gets.

    Raises ``FileProblem`` if a question remains and there is no terminal to ask it on.
    """
    if saved:
        proposal = saved_proposal(files, saved)
        options = options.of_files(saved.options)
    else:
        proposal, options = _settled(files, options, database, refreshes, asks_doubts)
    plan = ImportPlan.of(files, proposal, options, append=append)
    if save_to:
        plan = plan.save(save_to, saved)
    # Do not describe tables with neo4j-admin headers unless something was guessed: their headers
    # state the mapping already, and an export may have hundreds of files.
    for table in plan.tables:
        if not any(":" in name for name in table.table.header) or proposal.is_guessed:
            click.echo("\n".join(describe(table, shows_values=sys.stderr.isatty())), err=True)
    for note in (*plan.notes, *(doubt.as_note() for doubt in plan.doubts)):
        click.echo(f"note: {note}", err=True)
    for offer in plan.offers:
        click.echo(f"note: to {offer.meaning}, add {offer}", err=True)
    if save_to:
        click.echo(f"Wrote {save_to}. To import by it: rayft import --mapping {save_to}")
    return plan


def confirm(plan: ImportPlan) -> None:
    """On a terminal, ask whether a guessed mapping is right. Raises ``Failed`` if it is not."""
    if plan.is_guessed and has_terminal() and not click.confirm("Import so?", True, err=True):
        raise Failed("nothing was imported. --save-mapping FILE writes this mapping for editing")


def _settled(
    files: Files,
    options: MappingOptions,
    database: ImportTarget | None,
    refreshes: bool,
    asks_doubts: bool,
) -> tuple[Proposal, MappingOptions]:
    answers: list[Choice] = []
    while True:
        proposal = propose_for(files, options, database, refreshes=refreshes)
        questions = proposal.questions + (proposal.doubts if asks_doubts else [])
        if not (questions and has_terminal()):
            if answers:
                click.echo(f"Next time, add: {' '.join(map(str, answers))}", err=True)
            return proposal, options
        # Ask one question at a time, because its answer may settle the others.
        answers.append(_ask(questions[0]))
        options = options.answered(answers[-1])


def _ask(question: Question) -> Choice:
    click.echo(question.text, err=True)
    for number, choice in enumerate(question.choices, 1):
        click.echo(f"  {number}. {choice.meaning}", err=True)
    chosen: int = click.prompt("Answer", type=click.IntRange(1, len(question.choices)), err=True)
    return question.choices[chosen - 1]


def has_terminal() -> bool:
    """Whether stdin and stderr are terminals, so that the user can be prompted."""
    return sys.stdin.isatty() and sys.stderr.isatty()
