"""The process that writes a file which the web page saves (``gateway/http/transfers.py``).

Its input is lines of JSON from the page: a ``_DownloadRequest``, and then each row as a list in the
Query API's typed JSON. The page sends the rows that it has, so no statement runs a second time. The
output is a line of JSON with ``error``, or one with ``bytes`` that the file follows.
"""

import json
import shutil
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import IO, Any, Literal

import msgspec

from rayft.actors.database.gateway.http.typed_json import ValueRefused, result_value_of
from rayft.transfer.entities import FileProblem
from rayft.transfer.row_files import write_rows
from rayft.transfer.web.worker_limits import limit_this_process


class _DownloadRequest(msgspec.Struct):
    format: Literal["csv", "json", "xlsx"]
    fields: list[str]


def _rows(given: IO[bytes], width: int) -> Iterator[list[Any]]:
    for line in given:
        row = msgspec.json.decode(line, type=list[Any])
        if len(row) != width:
            raise ValueRefused(f"A row has {len(row)} values, but there are {width} fields.")
        yield [result_value_of(value) for value in row]


def _write_array(lines: Path, path: Path) -> None:
    """Make the documents in a file of JSON Lines the items of one array."""
    with lines.open("rb") as source, path.open("wb") as file:
        file.write(b"[")
        for number, line in enumerate(source):
            file.write((b",\n" if number else b"\n") + line.rstrip())
        file.write(b"\n]\n")


def _write(given: IO[bytes], path: Path) -> dict[str, Any]:
    """Write the file, and return the first line of the output."""
    try:
        request = msgspec.json.decode(given.readline(), type=_DownloadRequest)
        rows = _rows(given, len(request.fields))
        if request.format != "json":
            write_rows(path, request.format, request.fields, rows, raw=False)
        else:
            lines = path.with_suffix(".jsonl")
            write_rows(lines, "jsonl", request.fields, rows, raw=False)
            _write_array(lines, path)
    except MemoryError:
        return {"error": "These rows need too much memory here. Use: rayft export --query"}
    except (msgspec.MsgspecError, ValueRefused, RecursionError) as error:
        return {"error": f"These are not the rows of a result: {error}"}
    except (FileProblem, OSError) as error:
        return {"error": f"The server cannot write the file: {error}"}
    return {"bytes": path.stat().st_size}


def _main() -> None:
    limit_this_process()
    path = Path("result")
    outcome = _write(sys.stdin.buffer, path)
    for _ in sys.stdin.buffer:  # exiting with unread input would reset the connection
        pass
    print(json.dumps(outcome), flush=True)
    if "bytes" in outcome:
        with path.open("rb") as file:
            shutil.copyfileobj(file, sys.stdout.buffer)


if __name__ == "__main__":
    _main()
