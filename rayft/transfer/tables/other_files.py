"""Recognizes the files in a folder that are not data, and that an import therefore passes over.

Any other file of an unknown format may have rows, so it stops the import until the user names it.
"""

import re
from pathlib import Path
from typing import Final

from rayft.actors.base.output_paths import is_database, is_part_of_database

_DOCUMENTS: Final = (
    r"(readme|licen[cs]e|copying|contributing)(\.txt)?|notice|changelog|citation",
    r"(?-i:NOTICE|CHANGELOG|CITATION)\.txt",  # in lower case, these are also names of tables
    r".*\.(md|rst|adoc|tex|bib|cff|pdf|docx?|odt|rtf|pptx?|odp|html?|css)",
    r".*\.(png|jpe?g|gif|svg|webp|bmp|tiff?|ico)",
)
_PROGRAMS: Final = (
    r".*\.(py[ciw]?|ipynb|r|rmd|qmd|rproj|jl|m|do|sas|sps|pl|rb|php|lua|awk|sed)",
    r".*\.(sh|bash|zsh|fish|ps1|bat|cmd|[cm]?js|[jt]sx|ts|java|kt|scala|groovy|go|rs|swift|cs)",
    r".*\.(c|cc|cpp|h|hpp|mk|cmake|gradle|jar|class|exe|dll|so|dylib)",
    r"(gnu)?makefile|(docker|container|just|rake|snake|gem|pip|proc|jenkins|vagrant)file",
    r"requirements(-\w+)?\.txt|cmakelists\.txt|package(-lock)?\.json|tsconfig\.json|pom\.xml",
    r"(pyproject|cargo|pixi)\.toml|(docker-)?compose\.ya?ml|environment\.ya?ml|go\.(mod|sum)",
    r".*\.(lock|ini|cfg|conf)",
)
_MARKERS: Final = (r"_[^.]*|(\.|~\$).*|.*manifest|.*\.(ya?ml\.bak|crc|args)",)
_OF_SQLITE: Final = re.compile(r"(.+)-(wal|shm|journal)")  # it reads these with its database
_FILE: Final = re.compile("|".join((*_DOCUMENTS, *_PROGRAMS, *_MARKERS)), re.IGNORECASE)
_FOLDER: Final = re.compile(r"\..*|_temporary|_spark_metadata|__pycache__|node_modules")
_SQL_ROWS: Final = re.compile(rb"(?i)\bVALUES\b|\bFROM\s+stdin\b")
_SCRIPT_BYTES_MAX: Final = 2**20  # a larger file of SQL is a dump


def is_no_data(path: Path) -> bool:
    """Whether a file or folder is a document, a program, a marker, or Rayft's own directory."""
    if is_part_of_database(path):
        return True
    if path.is_dir():
        is_environment = (path / "pyvenv.cfg").exists()
        return bool(_FOLDER.fullmatch(path.name)) or is_environment or is_database(path)
    if _FILE.fullmatch(path.name):
        return True
    if (log := _OF_SQLITE.fullmatch(path.name)) and (path.parent / log[1]).is_file():
        return True
    if path.suffix.lower() not in ("", ".sql") or not path.is_file():
        return False
    with path.open("rb") as file:
        if not path.suffix:
            return file.read(2) == b"#!"
        text = file.read(_SCRIPT_BYTES_MAX)
    # A download is empty until it is fetched.
    return 0 < len(text) < _SCRIPT_BYTES_MAX and not _SQL_ROWS.search(text)
