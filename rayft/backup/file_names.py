"""File names of scheduled backups and archived logs. Retention deletes only files so named.

A backup's name contains its start time by the clock of the host that made it. That may be wrong, so
``order.py`` decides which backup is newer. A log file's name contains a time and its first log
index. An archiver gives each file a later name than the one before, whatever its clock says.
"""

import re
from collections.abc import Iterable
from datetime import UTC, datetime

_MOMENT = "rayft-%Y%m%dT%H%M%SZ"
_MOMENT_CHARS = len("rayft-20261224T060000Z")
_BACKUP = re.compile(r"rayft-\d{8}T\d{6}Z\.backup")
_LOG = re.compile(r"rayft-\d{8}T\d{6}Z-\d{16}\.log")


def name_at(moment: datetime) -> str:
    """The file name of a backup that is begun at ``moment``."""
    return f"{moment.astimezone(UTC):{_MOMENT}}.backup"


def log_name_at(moment: datetime, first: int) -> str:
    """The name of a log file that is begun at ``moment`` with the entry of index ``first``."""
    return f"{moment.astimezone(UTC):{_MOMENT}}-{first:016d}.log"


def made_at(name: str) -> datetime:
    """Parse the timestamp in the name of a backup or log file."""
    return datetime.strptime(name[:_MOMENT_CHARS], _MOMENT).replace(tzinfo=UTC)


def first_index_of(log_name: str) -> int:
    """Parse the first log index in the name of a log file."""
    return int(log_name[_MOMENT_CHARS + 1 :].removesuffix(".log"))


def backup_names(names: Iterable[str]) -> list[str]:
    """The backups among these names, sorted by name."""
    return sorted(filter(_BACKUP.fullmatch, names))


def log_names(names: Iterable[str]) -> list[str]:
    """The log files among these names, the oldest first."""
    return sorted(filter(_LOG.fullmatch, names))
