"""Names the writes of an import or a refresh as one load, and says why a load has stopped."""

from collections.abc import Sequence
from itertools import accumulate
from typing import TYPE_CHECKING, Final

from rayft.client.errors import NotReachable, QueryError
from rayft.client.job_handle import JobHandle, is_transient
from rayft.graph.errors import ErrorText
from rayft.option_spelling import either
from rayft.transfer.entities import FileProblem
from rayft.transfer.progress import unfinished_loads

if TYPE_CHECKING:
    from rayft.transfer.mapping.model import TableMapping

# The most bytes of a load's files, and of its labels or types, in the metadata of its commits.
_FILES_BYTES_MAX: Final = 140
_NAMES_BYTES_MAX: Final = 80
_SOURCE_BYTES_MAX: Final = 80


class ImportStopped(Exception):
    """An import stopped early. Its rows so far stay, and the same command resumes it."""


def name_source(database: JobHandle, source: object) -> None:
    """Name the source whose rows a load has. Raises ``FileProblem`` for a bad name."""
    if not isinstance(source, str) or len(source.encode(errors="replace")) > _SOURCE_BYTES_MAX:
        raise FileProblem(
            f"a source is named by a text of up to {_SOURCE_BYTES_MAX} bytes. Nothing was written."
        )
    database.source = source


def begin_load(
    database: JobHandle, files: str, mappings: Sequence[TableMapping] = (), name: str = ""
) -> None:
    """Name the writes that follow, so that the past shows them as one import or refresh.

    If the import ``name`` was interrupted, they belong to that.
    """
    references = [one for mapping in mappings for one in (*mapping.ends, *mapping.references)]
    labels = [label for mapping in mappings for label in mapping.labels]
    load = {
        "files": files.encode(errors="replace")[-_FILES_BYTES_MAX:].decode(errors="ignore"),
        "labels": _first_names([*labels, *(one.label for one in references if one.create)]),
        "types": _first_names([*(one.type for one in mappings), *(r.type for r in references)]),
        "part": database.source or None,
    }
    interrupted = unfinished_loads(database, name).get(name) if name else None
    token = interrupted.record.token if interrupted else ""
    database.begin_job(load, token if "@" in token else "")  # a script's token names no job


def _first_names(names: Sequence[str]) -> list[str]:
    names = [name for name in dict.fromkeys(names) if name]
    sizes = accumulate(len(name.encode(errors="replace")) + 2 for name in names)
    return [name for name, size in zip(names, sizes, strict=True) if size <= _NAMES_BYTES_MAX]


def import_with(switch: str) -> str:
    """Spell an import that has only one switch, such as ``rayft import --undo``."""
    return either(command=f"rayft import --{switch}", python=f"import_files({switch}=True)")


def first_reason(error: Exception) -> str:
    """The first line of an error's reason, without an outcome such as "Nothing was done"."""
    return ErrorText.from_error(error).reason.partition("\n")[0].rstrip(".")


def failure_text(error: QueryError | NotReachable) -> str:
    """The message of an error, whose own outcome is only that of the import's last statement."""
    if not is_transient(error):
        return str(error)
    reason = ErrorText.from_error(error).reason
    return f"{reason}. The import stopped, and its rows so far stay. Run it again to continue"
