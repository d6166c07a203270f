"""The process that proposes or imports the files of one upload (``gateway/http/transfers.py``).

Its input is a line of JSON from the gateway (``_UploadLogin``), a line from the page
(``_UploadRequest``), and the contents of the files, one after another. Its output is lines of JSON:
any number with ``progress``, and then one with ``proposal``, ``report`` or ``error``.

The files come from a client, and are read on a server's host. So the process runs at low priority,
and has limits on its memory and on the size of its files.
"""

import json
import logging
import os
import shlex
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import IO, Annotated, Any, Final

import msgspec

from rayft.actors.base import limits
from rayft.client.base_handle import BaseHandle
from rayft.client.cluster_address import ClusterAddress
from rayft.client.connection_pool import ConnectionPool
from rayft.client.discovery import place_at
from rayft.client.errors import NotReachable, QueryError
from rayft.client.job_handle import JobHandle
from rayft.option_spelling import command_spelling, keyword_of
from rayft.transfer.entities import FileProblem
from rayft.transfer.files import find_files
from rayft.transfer.import_options import DEFAULTS, TABLE_OPTIONS, ImportOptions
from rayft.transfer.loads import ImportStopped, failure_text
from rayft.transfer.mapping.description import describe
from rayft.transfer.mapping.mapped_table import MappedTable
from rayft.transfer.mapping.options import encoding_question
from rayft.transfer.plan import ImportPlan, carried_out, propose_for
from rayft.transfer.questions import Choice, Question
from rayft.transfer.tables.part_names import is_nameless
from rayft.transfer.target_graph import stores_nested
from rayft.transfer.text_files import UnknownEncoding
from rayft.transfer.worker_limits import limit_this_process

_FILES_MAX: Final = 200
_OPTIONS: Final = TABLE_OPTIONS | {"append", "skip_existing", "bad_tolerance"}


class _UploadLogin(msgspec.Struct):
    address: str
    database: str
    token: dict[str, str]


class _UploadedFile(msgspec.Struct):
    name: Annotated[str, msgspec.Meta(pattern=r"\A[^/\x00]+\Z")]
    size: Annotated[int, msgspec.Meta(ge=0, le=limits.UPLOAD_BYTES_MAX)]


class _UploadRequest(msgspec.Struct):
    files: Annotated[list[_UploadedFile], msgspec.Meta(min_length=1, max_length=_FILES_MAX)]
    flags: str = ""  # the flags of ``rayft import``, as one string
    run: bool = False  # otherwise the mapping is only proposed


def _answer(given: IO[bytes]) -> None:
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
    options = _options(request.flags)
    place = place_at(ClusterAddress.parse(login.address), login.token)
    with BaseHandle._made(ConnectionPool(place), login.database or None) as db:
        cluster = JobHandle(db)
        paths = [Path(request.files[0].name if len(request.files) == 1 else ".")]
        try:
            files = find_files(paths, [], [], options.tables, stores_nested(cluster))
        except UnknownEncoding as error:
            if request.run:
                raise
            _ask(encoding_question(error, is_alone=len(request.files) == 1))
            return
        proposal = propose_for(files, options.tables, cluster)
        if (questions := proposal.questions + proposal.doubts) and not request.run:
            _ask(questions[0])  # its answer may settle others
            return
        plan = ImportPlan.of(files, proposal, options.tables, append=options.append)
        if not request.run:
            _say(proposal=_described(plan))
            return
        with carried_out(
            cluster,
            plan,
            _progress,
            skipped_max=options.bad_tolerance,
            skips_existing=options.skip_existing,
            is_upload=True,
        ) as report:
            pass
        _say(report={"summary": report.summary(), "problems": report.problems() + cluster.warnings})


def _options(text: str) -> ImportOptions:
    """Parse the flags that the page sends. They name no file, since this is a server's host."""
    given: dict[str, Any] = {}
    words = iter(shlex.split(text))
    for word in words:
        flag, has_value, value = word.partition("=")
        name = keyword_of(flag.removeprefix("--"))
        if name in _OPTIONS and DEFAULTS[name] is False and not has_value:
            given[name] = True
            continue
        value = value if has_value else next(words, "")
        if name not in _OPTIONS or DEFAULTS[name] is False or not value:
            raise FileProblem(f"{flag} is not an import flag for tables, or lacks its value")
        if name == "bad_tolerance":
            given[name] = int(value) if value.isdecimal() else -1
        else:
            given[name] = (*given.get(name, ()), value) if DEFAULTS[name] == () else value
    return ImportOptions.of(given)


def _ask(question: Question) -> None:
    _say(proposal={"question": question.text, "choices": list(map(_choice, question.choices))})


def _choice(choice: Choice) -> dict[str, str]:
    return {"meaning": choice.meaning, "flags": str(choice)}


def _described(plan: ImportPlan) -> dict[str, Any]:
    in_tables = {path for mapped in plan.tables for path in mapped.table.paths}
    others = [
        f"{path} is a script, and is run" if path in plan.files.scripts else f"{path} is a graph"
        for path in plan.files.paths
        if path not in in_tables
    ]
    return {
        "labels": [_label(mapped) for mapped in plan.tables if not mapped.mapping.ends],
        "relationships": [one for mapped in plan.tables for one in _relationships(mapped)],
        "tables": ["\n".join(describe(mapped)) for mapped in plan.tables] + others,
        "notes": plan.notes,
        "choices": list(map(_choice, plan.proposal.offers)),
    }


def _label(mapped: MappedTable) -> str:
    return "".join(mapped.mapping.labels[:1]) or mapped.mapping.space or mapped.table.name


def _relationships(mapped: MappedTable) -> Iterator[tuple[str, str, str]]:
    """Yield (start label, type, end label) for each kind of relationship that a table creates."""
    mapping = mapped.mapping
    if mapping.ends:
        start, end = (one.label or one.space or "any node" for one in mapping.ends)
        yield start, mapping.type or f"<{mapping.type_column}>", end
    for reference in mapping.references:
        yield _label(mapped), reference.type, reference.label


@contextmanager
def _progress(total: int) -> Iterator[Callable[..., None]]:
    done = 0

    def step(rows: int = 1) -> None:
        nonlocal done
        done += rows
        _say(progress={"done": done, "total": total})

    yield step


def _say(**line: Any) -> None:
    print(json.dumps(line), flush=True)


def _main() -> None:
    limit_this_process()
    logging.getLogger("rayft.notifications").addHandler(logging.NullHandler())
    try:
        with command_spelling():
            _answer(sys.stdin.buffer)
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
