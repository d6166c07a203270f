"""Implements ``Database.import_files`` and ``refresh_files``.

These functions turn keyword arguments into the ``ImportOptions`` of ``rayft import``, run the same
tool as that command (``transfer/``), and convert its errors to ``FrameError``.

There are no prompts. If the import has questions, the error lists the arguments that answer them.
"""

import os
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from rayft._lazy_modules import LazyModule
from rayft.client.job_handle import JobHandle
from rayft.frames.frame import FrameError
from rayft.handle.bulk.import_summary import FileImportSummary
from rayft.handle.program_output import ProgramOutput
from rayft.transfer import import_options
from rayft.transfer.entities import FileProblem
from rayft.transfer.file_import import FileImport
from rayft.transfer.files import Location
from rayft.transfer.import_options import DEFAULTS, TABLE_OPTIONS, ImportOptions
from rayft.transfer.importer import ImportReport
from rayft.transfer.loads import ImportStopped
from rayft.transfer.questions import OpenQuestions
from rayft.transfer.refresh.summary import RefreshSummary
from rayft.transfer.sources.address import SourceAddress, has_password, is_address

if TYPE_CHECKING:
    from rayft.handle.database import Database
    from rayft.transfer.databases import copying
    from rayft.transfer.follow import planning
else:
    copying = LazyModule("rayft.transfer.databases.copying")
    planning = LazyModule("rayft.transfer.follow.planning")

type Paths = Sequence[str | os.PathLike[str]]

_GUARDS: Final = {"max_removed", "skip_missing_nodes", "keep_nodes", "unclaimed"}
_OF_SOURCES: Final = TABLE_OPTIONS | {
    "nodes",
    "relationships",
    "mapping",
    "source_username",
    "source_password",
}
_INTERRUPTED: Final = (
    "Rayft: earlier batches of the import stay committed. The same call resumes the import, and "
    "import_files(undo=True) deletes what it has created."
)


def import_files(db: Database, paths: Paths, given: Mapping[str, Any]) -> FileImportSummary:
    """Import files and folders, for ``Database.import_files``."""
    output = ProgramOutput()
    with public_errors():
        options = _options("import_files", paths, given, DEFAULTS.keys() - _GUARDS - {"refresh"})
        addresses = [import_options.graph_address(str(one)) for one in paths]
        source = import_options.source_among(addresses, options)
        target = JobHandle(db)
        report = ImportReport()
        with FileImport(target, options, output) as job:
            plan = job.plan([] if source else list(map(_location, paths)))
            try:
                if source:
                    report, _ = copying.copy_database(target, source, options, output)
                elif plan:
                    report = job.run(plan)
            except KeyboardInterrupt as interrupt:
                interrupt.add_note(_INTERRUPTED)
                raise
            graph_type = plan.graph_type(target, report) if plan else ""
        if options.dry_run:
            report.refuse_bad_rows(options.bad_tolerance)
    output.issue_warnings(stacklevel=3)
    skipped = report.skipped_count - report.skipped_references
    counts = report.nodes, report.relationships, report.existing, skipped
    lines = "\n".join(output.lines)
    return FileImportSummary(*counts, lines, graph_type, before=target.before, after=target.after)


def refresh_files(db: Database, paths: Paths, given: Mapping[str, Any]) -> RefreshSummary:
    """Refresh from files and folders, for ``Database.refresh_files``."""
    output = ProgramOutput()
    with public_errors():
        options = _options("refresh_files", paths, given, {*_OF_SOURCES, *_GUARDS, "dry_run"})
        with FileImport(JobHandle(db, "refresh"), replace(options, refresh=True), output) as job:
            if (plan := job.plan(list(map(_location, paths)))) is None:
                raise FileProblem("there are no tables to refresh from. Nothing was written.")
            summary = job.refresh(plan)
    doubts = (one.as_note() for one in plan.proposal.doubts)
    return replace(summary, notes=(*plan.notes, *plan.late_notes(), *doubts))


def follow_request(method: str, source: str, given: Mapping[str, Any]) -> planning.FollowRequest:
    """Build a request to follow a source from the arguments of the handle's ``method``."""
    sources = [source] if source else []
    options = _options(method, sources, given, _OF_SOURCES)
    return planning.FollowRequest(list(map(_location, sources)), options)


def _options(
    method: str, paths: Paths, given: Mapping[str, Any], known: Collection[str]
) -> ImportOptions:
    """Turn keyword arguments into options. Raises ``TypeError`` or ``WrongOptions``."""
    for name in (one for one in given if one not in known):
        raise TypeError(f"{method} has no argument {name}; it has {', '.join(sorted(known))}")
    options = ImportOptions.of(given)
    if not (paths or options.names_files or options.undo or options.forget):
        wanted = "files or folders" if method.endswith("files") else "a source or a mapping"
        raise TypeError(f"{method} needs {wanted}")
    return options


@contextmanager
def public_errors() -> Iterator[None]:
    """Translate the import's errors into those of the handle."""
    try:
        yield
    except (FileProblem, ImportStopped, OSError) as error:
        public = FrameError(str(error))
        if isinstance(error, OpenQuestions):
            public.questions = error.questions
        raise public from None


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
