"""Connects to an SFTP server only if OpenSSH's ``known_hosts`` has its key.

fsspec by itself accepts any key, and so would give the password and the backup to any host that
answers. This module needs the packages fsspec and paramiko.
"""

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import paramiko
from fsspec.implementations.sftp import SFTPFileSystem
from paramiko.hostkeys import HostKeyEntry, HostKeys, InvalidHostKey

from rayft.backup.files import BackupRefused

_FILES = ("/etc/ssh/ssh_known_hosts", "~/.ssh/known_hosts")
_DEFAULT_PORT = 22
_REVOKED = "@revoked"


class CheckedSftp(SFTPFileSystem):  # type: ignore[misc]  # fsspec has no types
    """An SFTP file system that checks the host's key before it logs on.

    Raises ``BackupRefused`` if the key is unknown or another one.
    """

    def _connect(self) -> None:
        port = self.ssh_kwargs["port"] = self.ssh_kwargs.get("port") or _DEFAULT_PORT
        name = self.host if port == _DEFAULT_PORT else f"[{self.host}]:{port}"
        keys = _keys_of(name)
        if not keys:
            raise BackupRefused(
                f"{_FILES[-1]} has no valid key of {name}, so the host cannot be recognized. Run "
                f"`sftp -P {port} {self.host}` once as this user, and confirm the key's fingerprint"
            )
        self.client = paramiko.SSHClient()
        for key in keys:
            self.client.get_host_keys().add(name, key.get_name(), key)
        try:
            self.client.connect(self.host, **self.ssh_kwargs)
        except paramiko.BadHostKeyException:
            self.client.close()
            raise BackupRefused(
                f"the key of {name} is not the one in known_hosts, so another host may be "
                "answering, and no login was sent. If the key was replaced on purpose, run "
                f"`ssh-keygen -R '{name}'`, and confirm the new key with `sftp`"
            ) from None
        self.ftp = self.client.open_sftp()


def _keys_of(name: str) -> list[paramiko.PKey]:
    """The keys that the files list for a host, without the revoked ones."""
    keys = []
    revoked = []
    for marker, entry in _entries():
        hashed = (one for one in entry.hostnames if one.startswith("|1|"))
        if marker == _REVOKED:
            revoked.append(entry.key)
        elif not marker and (
            name in entry.hostnames or any(HostKeys.hash_host(name, one) == one for one in hashed)
        ):
            keys.append(entry.key)
    return [key for key in keys if key is not None and key not in revoked]


def _entries() -> Iterator[tuple[str, HostKeyEntry]]:
    """Yield the marker, if any, and the entry of each line. paramiko's loader fails on markers."""
    for file in _FILES:
        try:
            text = Path(file).expanduser().read_text("utf-8-sig", "replace")
        except FileNotFoundError:
            continue
        for words in filter(None, map(str.split, text.splitlines())):
            marker = words.pop(0) if words[0][0] in "@#" else ""
            with suppress(InvalidHostKey, paramiko.SSHException, ValueError):
                if (entry := HostKeyEntry.from_line(" ".join(words))) is not None:
                    yield marker, entry
