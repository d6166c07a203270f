"""Names in pickles of release 0.3.0."""

from rayft.actors.database.storage.backup_file import BackupHead
