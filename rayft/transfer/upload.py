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
from dataclasses import fields
from pathlib import Path
from typing import IO, Annotated, Any, Final

import msgspec
import neo4j
from neo4j.exceptions import DriverError, Neo4jError

from rayft.actors.base import limits
from rayft.transfer.cluster import Cluster, ImportStopped, stores_nested
from rayft.transfer.entities import FileProblem
from rayft.transfer.files import find_files
from rayft.transfer.mapping.description import describe
from rayft.transfer.mapping.mapped_table import MappedTable
from rayft.transfer.mapping.options import Choice, MappingOptions
from rayft.transfer.plan import ImportPlan, carried_out, propose_for
from rayft.transfer.tables.part_names import is_nameless
from rayft.transfer.worker_limits import limit_this_process

_FILES_MAX: Final = 200
_SWITCHED: Final = ("create_nodes", "ignore_extra_columns", "trim_strings")
_SWITCHES: Final = {
    f"--{name.replace('_', '-')}": name for name in ("append", "skip_existing", *_SWITCHED)
}
_FLAGS: Final = {one.name for one in fields(MappingOptions)} - {"start", "end", *_SWITCHED} | {
    "from",
    "to",
    "bad_tolerance",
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
    options, append, skips_existing, skipped_max = _options(request.flags)
    token = login.token
    auth = neo4j.Auth(token["scheme"], token.get("principal"), token.get("credentials"))
    with neo4j.GraphDatabase.driver(login.address, auth=auth, telemetry_disabled=True) as driver:
        cluster = Cluster(driver, login.database)
        paths = [Path(request.files[0].name if len(request.files) == 1 else ".")]
        files = find_files(paths, [], [], options, stores_nested(cluster))
        proposal = propose_for(files, options, cluster)
        if (questions := proposal.questions + proposal.doubts) and not request.run:
            first = questions[0]  # its answer may settle others
            _say(proposal={"question": first.text, "choices": list(map(_choice, first.choices))})
            return
        plan = ImportPlan.of(files, proposal, options, append=append)
        if not request.run:
            _say(proposal=_described(plan))
            return
        with carried_out(
            cluster,
            plan,
            _progress,
            skipped_max=skipped_max,
            skips_existing=skips_existing,
            is_upload=True,
        ) as report:
            pass
        _say(report={"summary": report.summary(), "problems": report.problems() + cluster.warnings})


def _options(text: str) -> tuple[MappingOptions, bool, bool, int | None]:
    """Parse import flags into options, ``--append``, ``--skip-existing``, ``--bad-tolerance``."""
    words = shlex.split(text)
    rest, flags = (word for word in words if word not in _SWITCHES), []
    for word in rest:
        flag, has_value, value = word.partition("=")
        name = flag.removeprefix("--").replace("-", "_")
        value = value if has_value else next(rest, "")
        if name not in _FLAGS or not value:
            raise FileProblem(f"{flag} is not an import flag for tables, or lacks its value")
        flags.append((name, value))
    switched: dict[str, Any] = {name: flag in words for flag, name in _SWITCHES.items()}
    append = switched.pop("append")
    skips_existing = switched.pop("skip_existing")
    tolerance = dict(flags).get("bad_tolerance")
    if tolerance and not tolerance.isdecimal():
        raise FileProblem("--bad-tolerance takes a number of rows")
    choice = Choice("", tuple(flag for flag in flags if flag[0] != "bad_tolerance"))
    options = MappingOptions(**switched).answered(choice).checked()
    return options, append, skips_existing, int(tolerance) if tolerance else None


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
        "choices": list(map(_choice, plan.offers)),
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
    logging.getLogger("neo4j").addHandler(logging.NullHandler())
    try:
        _answer(sys.stdin.buffer)
    except MemoryError:
        _say(error="These files need too much memory here. Import them with: rayft import")
    except msgspec.MsgspecError as error:
        _say(error=f"This is not a valid upload of 1 to {_FILES_MAX} files: {error}")
    except Neo4jError as error:
        _say(error=error.message)
    except (FileProblem, ImportStopped, DriverError, OSError, ValueError) as error:
        _say(error=str(error))
    sys.stdin.buffer.read()  # exiting with unread input would reset the connection


if __name__ == "__main__":
    _main()
