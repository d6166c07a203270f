"""Imports files and folders with the importer of ``rayft import``.

The command's flags are keyword arguments here, and the importer's messages are reworded to match.
There are no prompts: if the files are ambiguous, the error lists the arguments that resolve the
ambiguity.
"""

from __future__ import annotations

import os
import re
import warnings
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any, Final

from rayft.client.bulk.batch_writer import BatchWriter, Refusal
from rayft.client.bulk.import_summary import FileImportSummary
from rayft.client.bulk.progress import notebook_progress
from rayft.client.query_runner import QueryRunner
from rayft.frames.frame import FrameError
from rayft.transfer.cluster import ImportStopped, ImportTarget, stores_nested
from rayft.transfer.entities import FileProblem
from rayft.transfer.files import Location, find_files
from rayft.transfer.follow.planning import FollowRequest
from rayft.transfer.mapping.description import describe
from rayft.transfer.mapping.mapping_file import MappingFile, earlier_mapping
from rayft.transfer.mapping.options import Choice, MappingOptions
from rayft.transfer.plan import (
    ImportPlan,
    carried_out,
    propose_for,
    saved_proposal,
)
from rayft.transfer.refresh.run import RefreshOptions, refresh_plan
from rayft.transfer.refresh.summary import RefreshSummary
from rayft.transfer.sources.address import (
    PASSWORD_VARIABLE,
    SourceAddress,
    SourceLogin,
    has_password,
    is_address,
)
from rayft.transfer.sources.external import ExternalSources
from rayft.transfer.unfinished import forget_all, undo_all

_OPTIONS: Final = asdict(MappingOptions())
_DEFAULTS: Final[dict[str, Any]] = _OPTIONS | {
    "nodes": (),
    "relationships": (),
    "mapping": "",
    "save_mapping": "",
    "source_username": "",
    "source_password": "",
    "append": False,
    "skip_existing": False,
    "bad_tolerance": 0,
    "undo": False,
    "forget": False,
}
_OF_FILES: Final = ("nodes", "relationships", "mapping")
_RENAMED: Final = {"from": "start", "to": "end"}
_FLAG: Final = re.compile(r"(?:rayft import )?(?<![^\s(])--([a-z][a-z-]*)")


def import_files(
    runner: QueryRunner, paths: Sequence[str | os.PathLike[str]], given: Mapping[str, Any]
) -> FileImportSummary:
    """Import files and folders, for ``Database.import_files``."""
    arguments = _DEFAULTS | {name: _checked(name, value) for name, value in given.items()}
    has_files = paths or any(arguments[name] for name in _OF_FILES)
    if not (has_files or arguments["undo"] or arguments["forget"]):
        raise TypeError("import_files needs files or folders")
    options, database = _options(arguments), BatchWriter(runner)
    with public_errors(), ExternalSources(_login(arguments), database) as external:
        locations = list(map(_location, paths))
        lines = [] if arguments["save_mapping"] else _clean(database, arguments)
        if not has_files:
            return FileImportSummary(report="\n".join(lines))
        plan = _plan(database, locations, options, arguments, external)
        lines += [line for table in plan.tables for line in describe(table)]
        lines += [f"note: {_reworded(note)}" for note in plan.notes]
        lines += [f"note: {doubt.as_note(_arguments)}" for doubt in plan.doubts]
        lines += [f"note: to {offer.meaning}, add {_arguments(offer)}" for offer in plan.offers]
        if target := arguments["save_mapping"]:
            text = "\n".join([*lines, f"Wrote {target}"])
            return FileImportSummary(report=text, graph_type=plan.graph_type(database))
        most = given.get("bad_tolerance")
        skips = arguments["skip_existing"]
        try:
            with carried_out(
                database, plan, _progress, skipped_max=most, skips_existing=skips
            ) as report:
                problems = [_reworded(line) for line in report.problems()]
        except KeyboardInterrupt as interrupt:
            interrupt.add_note(_INTERRUPTED)
            raise
        graph_type = plan.graph_type(database, report)
    lines += [f"note: {_reworded(note)}" for note in plan.late_notes()]
    if problems:
        warnings.warn("\n".join(problems), stacklevel=3)
    skipped = report.skipped_count - report.skipped_references
    text = "\n".join([*lines, *report.summary(), *problems])
    counts = report.nodes, report.relationships, report.existing, skipped
    return FileImportSummary(*counts, report=text, graph_type=graph_type)


def refresh_files(
    runner: QueryRunner,
    paths: Sequence[str | os.PathLike[str]],
    given: Mapping[str, Any],
    guards: RefreshOptions,
) -> RefreshSummary:
    """Refresh from files and folders, for ``Database.refresh_files``."""
    arguments = _refresh_arguments("refresh_files", paths, given)
    database = BatchWriter(runner, "refresh")
    options = _options(arguments)
    with public_errors(), ExternalSources(_login(arguments), database) as external:
        locations = list(map(_location, paths))
        plan = _plan(database, locations, options, arguments, external, refreshes=True)
        with notebook_progress(plan.row_count) as progress:
            summary = refresh_plan(database, plan, guards, progress)
    notes = map(_reworded, [*plan.notes, *plan.late_notes()])
    return replace(summary, notes=(*notes, *(one.as_note(_arguments) for one in plan.doubts)))


def follow_request(method: str, source: str, given: Mapping[str, Any]) -> FollowRequest:
    """The tables that the arguments of the handle's ``method`` name."""
    sources = [source] if source else []
    arguments = _refresh_arguments(method, sources, given)
    options = _options(arguments)
    return FollowRequest(
        list(map(_location, sources)),
        arguments["nodes"],
        arguments["relationships"],
        options,
        _mapping_path(arguments, options),
        _login(arguments),
        _arguments,
    )


def _refresh_arguments(
    method: str, paths: Sequence[str | os.PathLike[str]], given: Mapping[str, Any]
) -> dict[str, Any]:
    """Raises ``TypeError``."""
    known = sorted((*_OPTIONS, *_OF_FILES, "source_username", "source_password"))
    if unknown := [name for name in given if name not in known]:
        raise TypeError(f"{method} has no option {unknown[0]}; it has {', '.join(known)}")
    arguments = _DEFAULTS | {name: _checked(name, one) for name, one in given.items()}
    if not (paths or any(arguments[name] for name in _OF_FILES)):
        wanted = "files or folders" if method == "refresh_files" else "a source or a mapping"
        raise TypeError(f"{method} needs {wanted}")
    return arguments


def _mapping_path(arguments: Mapping[str, Any], options: MappingOptions) -> Path | None:
    if not arguments["mapping"]:
        return None
    if options != MappingOptions() or arguments["nodes"] or arguments["relationships"]:
        raise FileProblem(
            "a mapping cannot be combined with arguments that describe tables; edit the mapping "
            "instead"
        )
    return Path(arguments["mapping"]).expanduser()


def _login(arguments: Mapping[str, Any]) -> SourceLogin:
    password = arguments["source_password"] or os.environ.get(PASSWORD_VARIABLE, "")
    return SourceLogin(arguments["source_username"], password)


@contextmanager
def public_errors() -> Iterator[None]:
    """Translate the import's errors into those of the handle."""
    try:
        yield
    except Refusal as refusal:
        raise refusal.error from None
    except (FileProblem, ImportStopped, OSError) as error:
        raise FrameError(_reworded(str(error))) from None


def _options(arguments: Mapping[str, Any]) -> MappingOptions:
    try:
        return MappingOptions(**{name: arguments[name] for name in _OPTIONS}).checked()
    except ValueError as error:
        raise FrameError(_reworded(str(error))) from None


def _location(given: str | os.PathLike[str]) -> Location:
    if is_address(given):
        return SourceAddress.parse(str(given))
    path = Path(given).expanduser()
    if path.exists():
        return path
    # The path looks like an address and may contain a password, so the error omits it.
    if re.search(r"\w:/", str(path)) or has_password(str(path)):
        raise FrameError(
            "pass an address as a string that begins with its scheme. Nothing was written."
        )
    raise FrameError(f"{path} does not exist. Nothing was written.")


_INTERRUPTED: Final = (
    "Rayft: earlier batches of the import stay committed. The same call resumes the import, and "
    "import_files(undo=True) deletes what it has created."
)


def _progress(rows: int) -> AbstractContextManager[Callable[..., None]]:
    return notebook_progress(rows, "rows" if rows else "statements")


def _checked(name: str, value: Any) -> Any:
    """Validate a keyword argument, and convert its value to the type of its default.

    Raises ``TypeError`` for an unknown name or a wrong type.
    """
    if name not in _DEFAULTS:
        raise TypeError(
            f"import_files has no argument {name}; it has {', '.join(sorted(_DEFAULTS))}"
        )
    kind = type(_DEFAULTS[name])
    value = os.fspath(value) if isinstance(value, os.PathLike) else value
    if kind is not tuple:
        if not isinstance(value, kind):
            shown = type(value).__name__ if name == "source_password" else repr(value)
            raise TypeError(f"{name} must be of type {kind.__name__}, not {shown}")
        return value
    if isinstance(value, Mapping):
        return tuple(f"{key}={meaning}" for key, meaning in value.items())
    return tuple(map(str, value)) if isinstance(value, list | tuple) else (str(value),)


def _clean(database: ImportTarget, arguments: Mapping[str, Any]) -> list[str]:
    """Undo or forget interrupted imports if requested, and return lines for the report."""
    if arguments["undo"]:
        undone = undo_all(database)
        if undone.scripts:
            raise FileProblem(
                f"a script cannot be undone: a part of {', '.join(undone.scripts)} is committed, "
                "and stays. Import it again to continue, or pass --forget to abandon it"
            )
        return [f"deleted {undone.nodes:,} imported nodes; {undone.updated:,} updates stay"]
    if arguments["forget"]:
        forget_all(database)
    return []


def _plan(
    database: ImportTarget | None,
    paths: Sequence[Location],
    options: MappingOptions,
    arguments: Mapping[str, Any],
    external: ExternalSources,
    *,
    refreshes: bool = False,
) -> ImportPlan:
    named = arguments["nodes"], arguments["relationships"]
    nested, saved = stores_nested(database), None
    target = Path(arguments["save_mapping"]).expanduser() if arguments["save_mapping"] else None
    if mapping := _mapping_path(arguments, options):
        saved = MappingFile(mapping)
        options = saved.options
        files = saved.open_files(paths, options, nested, external)
        proposal = saved_proposal(files, saved)
    else:
        earlier = earlier_mapping(target) if target else None
        ignored = earlier.ignores if earlier else None
        files = find_files(paths, *named, options, nested, external, ignored)
        files.saved_options = earlier.options if earlier else None
        proposal = propose_for(files, options, database, refreshes=refreshes)
    plan = ImportPlan.of(files, proposal, options, append=arguments["append"], spelling=_arguments)
    return plan.save(target, saved) if target else plan


def _arguments(choice: Choice) -> str:
    """Format the keyword arguments that select ``choice``."""
    values: dict[str, list[str | bool]] = {}
    for flag, value in choice.flags:
        values.setdefault(_argument_name(flag), []).append(value or True)
    return ", ".join(f"{n}={given if given[1:] else given[0]!r}" for n, given in values.items())


def _argument_name(flag: str) -> str:
    return _RENAMED.get(flag, flag.replace("-", "_"))


def _reworded(message: str) -> str:
    def argument(flag: re.Match[str]) -> str:
        name = _argument_name(flag[1])
        if name == "slot":
            return "slot="
        if name not in _DEFAULTS:
            return flag[0]
        return f"{name}=True" if _DEFAULTS[name] is False else f"{name}="

    message = re.sub(r"--bad-tolerance (?=\d)", "bad_tolerance=", message)
    return _FLAG.sub(argument, message).replace(" command again", " call again")
