"""The drivers that scenarios are run with: how each is had, what it lacks, what it speaks.

A column of the table is one line of one driver with one version of Bolt: the best that both sides
know, or the oldest one that this driver offers. Drivers are no part of this repository. What is not
there is installed into ``~/.cache/rayft/drivers`` (or RAYFT_DRIVERS), with the registry's own
program and its settings; where that is impossible the column is skipped, and says what to do.
"""

import hashlib
import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable
from dataclasses import dataclass
from functools import cache
from pathlib import Path

__all__ = ["COLUMNS", "MAPPERS", "Column", "Missing", "command_of", "mapper_command"]

RUNNERS = Path(__file__).parent / "runners"
MAPPER_PROGRAMS = Path(__file__).parent / "mappers"
INSTALL_SECONDS = 900.0  # compilers take long where others work

# What their first programs need; GQLAlchemy itself would bring much more. neomodel requires
# line 6.1 of the driver.
MAPPERS = {
    "neomodel": ["neomodel==7.1.*", "neo4j==6.1.*", "typing_extensions"],
    "gqlalchemy": [
        "gqlalchemy==1.10.*",
        "pymgclient==1.6.*",
        "networkx",
        "dacite",
        "psutil",
        "pydantic==2.14.4",
        "pydantic-core==2.50.5",
        "annotated-types",
        "typing-inspection",
        "typing_extensions",
    ],
}

Version = tuple[int, int]


class Missing(Exception):
    """The driver is not here and cannot be installed; the text says how to get it."""


@dataclass(frozen=True)
class Column:
    """``driver`` and ``line`` name what is installed; ``only``: the one version it may offer."""

    driver: str
    line: str
    only: Version | None = None
    lacks: frozenset[str] = frozenset()

    @property
    def newest(self) -> bool:
        """Whether it is the newest line of its driver, as it comes."""
        first = next(column for column in COLUMNS if column.driver == self.driver)
        return self == first

    @property
    def bolt(self) -> str:
        return f"{self.only[0]}.{self.only[1]}" if self.only else "newest"

    @property
    def name(self) -> str:
        return f"{self.driver} {self.line}, Bolt {self.bolt}"


# It refuses a query beside an open result of the same session, rather than read that first.
_JAVASCRIPT = frozenset({"queries beside an open result"})
# It takes any connection of its pool for each query of a session.
_JAVA = frozenset({"lasting connections"})
# Memgraph's driver has what Memgraph has; an unknown structure ends its process.
_PYMGCLIENT = frozenset(
    {
        "access modes",
        "bookmarks",
        "databases",
        "error codes",
        "transaction settings",
        "session users",
        "summaries",
        "fetch size",
        "queries beside an open result",
        "bytes",
        "nanoseconds",
        "points",
        "times with an offset",
    }
)
# It routes from Bolt 4.3 on, and its managed transactions are routed.
_ROUTES = frozenset({"routing", "managed transactions"})

COLUMNS = (
    Column("Python", "6.4"),
    Column("Python", "6.4", (4, 2)),
    Column("Python", "5.28"),
    Column("Python", "5.28", (4, 2)),
    Column("Python", "4.4", (4, 1), lacks=frozenset({"session users"})),
    Column("JavaScript", "6.3", lacks=_JAVASCRIPT),
    Column("JavaScript", "6.3", (4, 2), lacks=_JAVASCRIPT),
    Column("JavaScript", "5.28", lacks=_JAVASCRIPT),
    Column("JavaScript", "5.28", (4, 1), lacks=_JAVASCRIPT),
    Column("Chromium", "6.3", lacks=_JAVASCRIPT | {"encryption"}),  # it must know the certificate
    Column("Java", "6.5", lacks=_JAVA),
    Column("Java", "6.5", (4, 2), lacks=_JAVA),
    Column("Java", "5.28", lacks=_JAVA),
    Column("Java", "5.28", (4, 2), lacks=_JAVA),
    Column("Go", "6.4"),
    Column("Go", "6.4", (4, 2)),
    Column("Go", "5.28"),
    Column("Go", "5.28", (4, 2)),
    Column("pymgclient", "1.6", lacks=_PYMGCLIENT),
    Column("pymgclient", "1.6", (4, 1), lacks=_PYMGCLIENT | _ROUTES),
)


def command_of(column: Column) -> list[str]:
    """What starts the column's runner. Raises :class:`Missing`."""
    command = _command(column.driver, column.line)
    if isinstance(command, Missing):
        raise Missing(*command.args)
    return command


@cache  # what is missing, too: else each scenario would wait for an installation that fails
def _command(driver: str, line: str) -> list[str] | Missing:
    try:
        return _INSTALLERS[driver](_home() / f"{driver.lower()}-{line}", line)
    except Missing as error:
        return error


def _home() -> Path:
    return Path(os.environ.get("RAYFT_DRIVERS", "~/.cache/rayft/drivers")).expanduser()


def _python(directory: Path, line: str) -> list[str]:
    return _with_packages(directory, [f"neo4j=={line}.*"], RUNNERS / "python_driver.py")


def _pymgclient(directory: Path, line: str) -> list[str]:
    return _with_packages(directory, [f"pymgclient=={line}.*"], RUNNERS / "pymgclient_driver.py")


def mapper_command(name: str) -> list[str]:
    """What starts the program of an object mapper. Raises :class:`Missing`."""
    return _with_packages(_home() / name, MAPPERS[name], MAPPER_PROGRAMS / f"{name}_program.py")


def _with_packages(directory: Path, packages: list[str], program: Path) -> list[str]:
    """A program in this Python, which finds the packages before its own."""
    directory /= sys.implementation.cache_tag  # compiled packages fit one version of Python
    pip = [sys.executable, "-m", "pip", "install", "--quiet", "--no-deps", "--target"]
    _install(directory, pip, packages)
    return ["env", f"PYTHONPATH={directory}", sys.executable, str(program)]


def _javascript(directory: Path, line: str) -> list[str]:
    _require("node", "26")
    _install(directory, ["npm", "install", "--silent", "--prefix"], [f"neo4j-driver@{line}"])
    path = f"NODE_PATH={directory / 'node_modules'}"
    return ["env", path, "node", str(RUNNERS / "javascript.mjs")]


def _chromium(directory: Path, line: str) -> list[str]:
    if shutil.which("chromium") is None:
        raise Missing("Chromium is not here; on Debian: apt-get install chromium")
    driver = directory.with_name(f"javascript-{line}")
    _javascript(driver, line)
    return [sys.executable, str(RUNNERS / "browser.py"), str(driver)]


_POM = """<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>rayft</groupId><artifactId>runner</artifactId><version>1</version>
  <dependencies>
    <dependency>
      <groupId>org.neo4j.driver</groupId><artifactId>neo4j-java-driver</artifactId>
      <version>[LINE,LINE.999]</version>
    </dependency>
    <dependency>
      <groupId>com.google.code.gson</groupId><artifactId>gson</artifactId>
      <version>2.15.0</version>
    </dependency>
  </dependencies>
</project>
"""


def _java(directory: Path, line: str) -> list[str]:
    """Compiled anew when the text of the runner has changed."""
    _require("javac", "25")
    _require("mvn", "3.10")
    with tempfile.TemporaryDirectory() as folder:
        pom = Path(folder, "pom.xml")
        pom.write_text(_POM.replace("LINE", line))
        goal = "dependency:copy-dependencies"
        _install(directory, ["mvn", "-q", "-f", str(pom), goal, "-DoutputDirectory="], [])
    source = RUNNERS / "JavaDriver.java"
    built = directory.with_name(f"{directory.name}-{_digest(source)}")
    _install(built, ["javac", "-cp", f"{directory}/*", "-d"], [str(source)])
    return ["java", "-XX:TieredStopAtLevel=1", "-cp", f"{built}:{directory}/*", source.stem]


# The version without its last part is the newest one of the line.
_MODULE = """module runner

go 1.27

require github.com/neo4j/neo4j-go-driver/v{major} v{line}
"""


def _go(directory: Path, line: str) -> list[str]:
    """A program with the runner in it, built anew when the text of the runner has changed."""
    _require("go", "1.27", "version")
    major = line.partition(".")[0]
    sources = [RUNNERS / "go_driver.go", RUNNERS / "wire.go"]
    if major != "5":
        sources.append(RUNNERS / "wire_bolt6.go")
    built = directory / _digest(*sources)
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "go.mod").write_text(_MODULE.format(major=major, line=line))
        for source in sources:
            text = source.read_text().replace("-driver/v6/", f"-driver/v{major}/")
            Path(folder, source.name).write_text(text)
        # Without cgo, no C compiler is needed.
        go = ["env", "CGO_ENABLED=0", "go", "build", "-C", folder, "-mod=mod", "-o"]
        _install(built, go, [])
    return [str(built / "runner")]


def _require(program: str, lowest: str, option: str = "--version") -> None:
    """Raises :class:`Missing` unless the program is here, in that version or a later one."""
    if shutil.which(program):
        said = subprocess.run([program, option], capture_output=True, text=True).stdout
        found = re.search(r"\d+(\.\d+)*", said)
        if found and _numbers(found[0]) >= _numbers(lowest):
            return
    raise Missing(f"install {program} {lowest} or later")


def _numbers(version: str) -> list[int]:
    return [int(part) for part in version.split(".")]


def _digest(*sources: Path) -> str:
    text = b"".join(source.read_bytes() for source in sources)
    return hashlib.sha256(text).hexdigest()[:12]


def _install(directory: Path, program: list[str], packages: list[str]) -> None:
    """Run ``program DIRECTORY PACKAGES``, unless that was done before. Raises :class:`Missing`.

    The directory becomes a word of its own, or ends the last word if that ends in "=".
    """
    if directory.exists():
        return
    how = f"install it with: {' '.join(_joined(program, directory, packages))}"
    if shutil.which(program[0]) is None:
        raise Missing(f"{program[0]} is not here; with it, {how}")
    # Elsewhere first, so that what was broken off is not taken for a driver.
    unfinished = directory.with_name(f"{directory.name}.{os.getpid()}")
    unfinished.mkdir(parents=True)
    try:
        subprocess.run(
            _joined(program, unfinished, packages),
            check=True,
            capture_output=True,
            timeout=INSTALL_SECONDS,
        )
        unfinished.rename(directory)
    except (subprocess.SubprocessError, OSError) as error:
        raise Missing(f"it cannot be installed here ({type(error).__name__}); {how}") from None
    finally:
        shutil.rmtree(unfinished, ignore_errors=True)


def _joined(program: list[str], directory: Path, packages: list[str]) -> list[str]:
    *words, last = program
    middle = [f"{last}{directory}"] if last.endswith("=") else [last, str(directory)]
    return [*words, *middle, *packages]


_INSTALLERS: dict[str, Callable[[Path, str], list[str]]] = {
    "Chromium": _chromium,
    "Go": _go,
    "Java": _java,
    "JavaScript": _javascript,
    "Python": _python,
    "pymgclient": _pymgclient,
}
