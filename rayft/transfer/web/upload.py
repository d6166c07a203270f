"""The process that previews or loads the files of one upload (``gateway/http/transfers.py``).

Its input is a line of JSON from the gateway (``_UploadLogin``), a line from the web UI
(``_UploadRequest``), and the contents of the files, one after another. Its output is lines of JSON:
any number with ``progress``, and then one with ``questions``, ``preview``, ``report`` or
``error``.

The files come from a client, and are read on a server's host. So the process runs at low priority,
and has limits on its memory and on the size of its files.
"""

import json
import logging
import os
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import replace
from pathlib import Path
from typing import IO, Annotated, Any, Final, Literal

import msgspec

from rayft.actors.base import limits
from rayft.client.base_handle import BaseHandle
from rayft.client.cluster_address import ClusterAddress
from rayft.client.connection_pool import ConnectionPool
from rayft.client.discovery import place_at
from rayft.client.errors import NotReachable, QueryError
from rayft.client.job_handle import JobHandle
from rayft.option_spelling import Interface, Option, OptionValue, keyword_of, spelling_for
from rayft.tool_output import ToolOutput
from rayft.transfer.entities import FileProblem
from rayft.transfer.file_import import FileImport
from rayft.transfer.import_options import DEFAULTS, TABLE_OPTIONS, ImportOptions
from rayft.transfer.loads import ImportStopped, failure_text
from rayft.transfer.mapping.model import TableMapping
from rayft.transfer.plan import ImportPlan
from rayft.transfer.questions import OpenQuestions
from rayft.transfer.source_records import named_sources_of
from rayft.transfer.tables.part_names import is_nameless
from rayft.transfer.target_graph import has_any
from rayft.transfer.web.upload_preview import changes_as_json, plan_as_json, question_as_json
from rayft.transfer.web.worker_limits import limit_this_process

_FILES_MAX: Final = 200
# The options that an answer may set. None of them names a file, because this is a server's host.
_OPTIONS: Final = TABLE_OPTIONS | {
    "append",
    "bad_tolerance",
    "forget",
    "max_removed",
    "skip_existing",
    "skip_missing_nodes",
    "unclaimed",
    "undo",
}


class _UploadLogin(msgspec.Struct):
    address: str
    database: str
    token: dict[str, str]


class _UploadedFile(msgspec.Struct):
    name: Annotated[str, msgspec.Meta(pattern=r"\A[^/\x00]+\Z")]
    size: Annotated[int, msgspec.Meta(ge=0, le=limits.UPLOAD_BYTES_MAX)]


class _UploadRequest(msgspec.Struct):
    files: Annotated[list[_UploadedFile], msgspec.Meta(min_length=1, max_length=_FILES_MAX)]
    answers: list[tuple[str, OptionValue]] = []  # the flags of the choices that the user has made
    action: Literal["preview", "import", "refresh"] = "preview"


class _UploadOutput(ToolOutput):
    """Sends progress to the web UI. All else is taken from the results of the load."""

    shows_values = False

    def say(self, text: str) -> None:
        pass

    note = warn = say

    @contextmanager
    def rows_bar(self, total: int) -> Iterator[Callable[..., None]]:
        done = 0

        def step(rows: int = 1) -> None:
            nonlocal done
            done += rows
            _say(progress={"done": done, "total": total})

        yield step

    def bytes_bar(self) -> AbstractContextManager[Callable[[int, int], None]]:
        return nullcontext(lambda done, total: None)


def _serve(given: IO[bytes]) -> None:
    login = msgspec.json.decode(given.readline(), type=_UploadLogin)
    request = msgspec.json.decode(given.readline(), type=_UploadRequest)
    os.mkdir("files")
    os.chdir("files")  # so that messages show the plain names of the uploaded files
    for file in request.files:
        if is_nameless(Path(file.name)):
            raise FileProblem(
                f"The name {file.name} does not say to which table the file belongs. Rename the"
                " file after its table, or import its folder with: rayft import"
            )
        with open(file.name, "xb") as stored:
            if stored.write(given.read(file.size)) < file.size:
                raise FileProblem(f"{file.name} was not uploaded completely. Nothing was imported")
    path = Path(request.files[0].name if len(request.files) == 1 else ".")
    place = place_at(ClusterAddress.parse(login.address), login.token)
    with BaseHandle._made(ConnectionPool(place), login.database or None) as db:
        target = JobHandle(db, "refresh" if request.action == "refresh" else "import")
        _say(**respond(target, path, request.answers, request.action))


@spelling_for(Interface.WEB_UI)
def respond(
    target: JobHandle, path: Path, answers: Sequence[Option], action: str
) -> dict[str, Any]:
    """Preview, import or refresh from a file or folder, and return the last line of the output."""
    options = _options(answers)
    try:
        if action == "preview":
            return {"preview": _preview(target, path, options)}
        return {"report": _load(target, path, replace(options, refresh=action == "refresh"))}
    except OpenQuestions as error:
        return {"questions": [question_as_json(question) for question in error.questions]}


def _options(answers: Sequence[Option]) -> ImportOptions:
    """Check the answers that the web UI sends, and convert them to options."""
    given: dict[str, Any] = {}
    for flag, value in answers:
        name = keyword_of(flag)
        if name not in _OPTIONS:
            raise FileProblem(f"{flag} is not an option of an import in the web UI")
        given[name] = (*given.get(name, ()), value) if DEFAULTS[name] == () else value
    try:
        return ImportOptions.of(given)
    except TypeError as error:
        raise FileProblem(str(error)) from None


@contextmanager
def _planned(
    target: JobHandle, path: Path, options: ImportOptions
) -> Iterator[tuple[FileImport, ImportPlan]]:
    with FileImport(target, options, _UploadOutput(), is_upload=True) as job:
        plan = job.plan([path])
        if plan is None:
            raise FileProblem("The files have nothing that can be imported")
        yield job, plan


def _preview(target: JobHandle, path: Path, options: ImportOptions) -> dict[str, Any]:
    """Describe the import. If the graph has such data, also say what a refresh would change."""
    options = replace(options, dry_run=True)
    with _planned(target, path, options) as (job, plan):
        preview = plan_as_json(plan)
        if job.has_recalled_answers:
            preview["notes"].append("The answers from the last import of these files apply again.")
        if not any(_is_in_graph(target, table.mapping) for table in plan.tables):
            return preview
        sources = named_sources_of(target, plan.tables) if not options.tables.part else []
    if len(sources) > 1:
        preview["unknown_changes"] = "Several named sources have loaded these tables."
        return preview
    if sources:
        preview["notes"].append(f"The changes are those of the source {sources[0]}.")
        options = replace(options, tables=replace(options.tables, part=sources[0]))
    # The refresh itself asks before it goes beyond these counts, or removes too much.
    counting = replace(
        options, refresh=True, max_removed=1.0, skip_missing_nodes=True, unclaimed="leave"
    )
    try:
        with _planned(target, path, counting) as (job, plan):
            preview["changes"] = changes_as_json(job.refresh(plan))
    except OpenQuestions as error:
        preview["unknown_changes"] = " ".join(question.text for question in error.questions)
    except (FileProblem, ImportStopped, QueryError) as error:
        preview["unknown_changes"] = str(error)
    return preview


def _is_in_graph(target: JobHandle, mapping: TableMapping) -> bool:
    """Whether the graph has nodes of a table's label, or relationships of its type."""
    ends = [end.label for end in mapping.ends]
    name = mapping.type if ends else "".join(mapping.labels[:1])
    return bool(name) and has_any(target, name, ends)


def _load(target: JobHandle, path: Path, options: ImportOptions) -> dict[str, list[str]]:
    if options.refresh:
        options = replace(options, bad_tolerance=None)  # a refresh asks about bad rows itself
    with _planned(target, path, options) as (job, plan):
        if options.refresh:
            summary = job.refresh(plan)
            counts = (
                f"{summary.added:,} added, {summary.changed:,} changed, {summary.removed:,} removed"
            )
            skipped = [f"{summary.skipped:,} relationships lack a node, and were left out"]
            return {
                "summary": [counts],
                "problems": (skipped if summary.skipped else []) + target.warnings,
            }
        report = job.run(plan)
    return {"summary": report.summary(), "problems": report.problems() + target.warnings}


def _say(**line: Any) -> None:
    print(json.dumps(line), flush=True)


def _main() -> None:
    limit_this_process()
    logging.getLogger("rayft.notifications").addHandler(logging.NullHandler())
    try:
        _serve(sys.stdin.buffer)
    except MemoryError:
        _say(error="These files need too much memory here. Import them with: rayft import")
    except msgspec.MsgspecError as error:
        _say(error=f"This is not a valid upload of 1 to {_FILES_MAX} files: {error}")
    except (NotReachable, QueryError) as error:
        _say(error=failure_text(error))
    except (FileProblem, ImportStopped, OSError, ValueError) as error:
        _say(error=str(error))
    sys.stdin.buffer.read()  # exiting with unread input would reset the connection


if __name__ == "__main__":
    _main()
