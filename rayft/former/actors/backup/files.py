"""Names in pickles of release 0.3.0."""

from rayft.actors.tools.backup.files import BackupRefused
