"""The options of an import of files, which the command, the handle and the web page share."""

import os
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, fields, replace
from pathlib import Path
from typing import Any, Final

from rayft.client.cluster_address import SCHEMES, ClusterAddress
from rayft.option_spelling import option
from rayft.transfer.entities import FileProblem
from rayft.transfer.mapping.options import MappingOptions
from rayft.transfer.questions import Choice
from rayft.transfer.refresh.difference import RefreshOptions
from rayft.transfer.refresh.summary import REMOVED_FRACTION_MAX
from rayft.transfer.sources.address import PASSWORD_VARIABLE, SourceLogin, is_address


class WrongOptions(FileProblem):
    """An option has an invalid value, or does not go with another. Nothing was done."""


@dataclass(frozen=True, slots=True)
class ImportOptions:
    """Each field is a flag of ``rayft import``, whose help explains it."""

    tables: MappingOptions = field(default_factory=MappingOptions)  # its fields are flags, too
    nodes: tuple[str, ...] = ()
    relationships: tuple[str, ...] = ()
    mapping: Path | None = None
    save_mapping: Path | None = None
    save_graph_type: Path | None = None
    append: bool = False
    skip_existing: bool = False
    bad_tolerance: int | None = None
    yes: bool = False
    dry_run: bool = False
    undo: bool = False
    forget: bool = False
    refresh: bool = False
    max_removed: float = REMOVED_FRACTION_MAX
    skip_missing_nodes: bool = False
    keep_nodes: bool = False
    unclaimed: str = ""
    source_username: str = ""
    source_password: str = field(default="", repr=False)
    source_database: str = ""

    @staticmethod
    def of(given: Mapping[str, Any]) -> ImportOptions:
        """Convert and check values by their names in ``DEFAULTS``. None stands for the default.

        Raises ``TypeError`` for a wrong type, and ``WrongOptions``.
        """
        values = {name: _converted(name, one) for name, one in given.items() if one is not None}
        try:
            tables = MappingOptions(**{n: values.pop(n) for n in TABLE_OPTIONS & values.keys()})
            options = ImportOptions(tables.checked(), **values)
        except ValueError as error:
            raise WrongOptions(str(error)) from None
        options.validate()
        return options

    def validate(self) -> None:
        """Raise ``WrongOptions`` for options that do not go together."""
        if self.mapping and (
            self.tables != self.tables.of_files() or self.nodes or self.relationships
        ):
            raise WrongOptions(
                f"{option('mapping')} cannot be combined with options that describe tables; edit "
                "the mapping file instead."
            )
        if (self.bad_tolerance or 0) < 0:
            raise WrongOptions(f"{option('bad-tolerance')} takes a number of rows")
        if self.refresh:
            others = ("append", "skip_existing", "save_mapping", "save_graph_type", "bad_tolerance")
            self.refuse(others, option("refresh", True))

    def answered(self, choice: Choice) -> ImportOptions:
        """Return a copy of these options, with those of a choice added."""
        others: dict[str, Any] = {
            name: value for name, value in choice.arguments.items() if name not in TABLE_OPTIONS
        }
        return replace(self, tables=self.tables.answered(choice), **others)

    def refuse(self, names: Collection[str], job: str) -> None:
        """Raise ``WrongOptions`` if one of these options is set, which ``job`` does not take."""
        for name in (one for one in names if getattr(self, one)):
            raise WrongOptions(f"{job} cannot be combined with {option(name.replace('_', '-'))}.")

    @property
    def names_files(self) -> bool:
        return bool(self.nodes or self.relationships or self.mapping)

    @property
    def only_reads(self) -> bool:
        return bool(self.dry_run or self.save_mapping or self.save_graph_type)

    @property
    def login(self) -> SourceLogin:
        password = self.source_password or os.environ.get(PASSWORD_VARIABLE, "")
        return SourceLogin(self.source_username, password)

    def guards(self) -> RefreshOptions:
        """The options of a refresh."""
        return RefreshOptions(
            self.dry_run,
            self.max_removed,
            self.skip_missing_nodes,
            self.keep_nodes,
            self.unclaimed,
        )


def _defaults(record: Any) -> dict[str, Any]:
    return {one.name: getattr(record, one.name) for one in fields(record) if one.name != "tables"}


TABLE_OPTIONS: Final = frozenset(_defaults(MappingOptions()))
DEFAULTS: Final = _defaults(MappingOptions()) | _defaults(ImportOptions())


def _joined(value: Any) -> str:
    return ",".join(map(str, value)) if isinstance(value, list | tuple) else str(value)


def _converted(name: str, value: Any) -> Any:
    """Convert a value to its option's type. A repeated flag takes a list or a dictionary, too."""
    default = DEFAULTS[name]
    value = os.fspath(value) if isinstance(value, os.PathLike) else value
    if isinstance(default, tuple):
        if isinstance(value, Mapping):
            return tuple(f"{key}={_joined(meaning)}" for key, meaning in value.items())
        return tuple(map(str, value)) if isinstance(value, list | tuple) else (str(value),)
    kind = int if name == "bad_tolerance" else str if default is None else type(default)
    if kind is not float and not isinstance(value, kind):  # a refresh checks its fraction
        shown = type(value).__name__ if name == "source_password" else repr(value)
        raise TypeError(f"{name} must be of type {kind.__name__}, not {shown}")
    if default is None and kind is str:
        return Path(value).expanduser() if value else None
    return value


def graph_address(text: str) -> ClusterAddress | None:
    """Parse the address of a graph database; None for another text. Raises ``FileProblem``."""
    scheme, separator, rest = text.partition("://")
    if not separator or (is_address(text) and scheme not in SCHEMES):
        return None
    if "@" in text:  # do not echo the address, which may contain a password
        raise FileProblem(
            f"an address cannot contain a login; use {option('source-username')} with a password, "
            f"such as in the variable {PASSWORD_VARIABLE}"
        )
    if set(rest.rstrip("/")) & set("/?#"):
        raise FileProblem(
            "the address must not have a path after its port; name a database with "
            f"{option('source-database')}"
        )
    try:
        return ClusterAddress.parse(text)
    except ValueError as error:
        raise FileProblem(str(error)) from None


def source_among(locations: Sequence[object], options: ImportOptions) -> ClusterAddress | None:
    """Return the database to copy, if the locations name one. Raises ``WrongOptions``."""
    address = next((one for one in locations if isinstance(one, ClusterAddress)), None)
    saves = options.save_mapping or options.save_graph_type
    if address is None:
        if options.source_database:
            raise WrongOptions("Name the database to copy, such as neo4j://old-host.")
    elif len(locations) > 1 or options.tables != MappingOptions() or options.names_files or saves:
        raise WrongOptions(
            "Copying a database cannot be combined with files, or with options for files."
        )
    elif options.refresh:
        raise WrongOptions(
            "A refresh works only with tables, not with a running graph database as the source."
        )
    return address
