"""An SFTP server on the loopback interface that serves one directory, with a password."""

import os
import socket
import threading
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

import paramiko

PASSWORD = "p@ss/word"


class SftpServer(paramiko.ServerInterface):
    """``opened`` lists the files that were opened for writing; ``full`` makes writes fail.

    ``logins`` has the users' names. ``renames`` is how many plain renames succeed on a server that
    lacks OpenSSH's; None for one that has it.
    """

    def __init__(self, root: Path) -> None:
        self.root = root
        self.opened: list[str] = []
        self.full = False
        self.logins: list[str] = []
        self.renames: float | None = None
        self.answering = threading.Event()
        self.answering.set()
        self.key = paramiko.ECDSAKey.generate()
        self._transports: list[paramiko.Transport] = []
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.port = self._listener.getsockname()[1]
        threading.Thread(target=self._accept, daemon=True).start()

    def drop_connections(self) -> None:
        while self._transports:
            self._transports.pop().close()

    def close(self) -> None:
        with suppress(OSError):
            self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()
        self.answering.set()
        self.drop_connections()

    def check_auth_password(self, username: str, password: str) -> int:
        self.logins.append(username)
        return paramiko.AUTH_SUCCESSFUL if password == PASSWORD else paramiko.AUTH_FAILED

    def check_channel_request(self, kind: str, chanid: int) -> int:
        return paramiko.OPEN_SUCCEEDED

    def _accept(self) -> None:
        with suppress(OSError):
            while True:
                transport = paramiko.Transport(self._listener.accept()[0])
                transport.add_server_key(self.key)
                transport.set_subsystem_handler("sftp", paramiko.SFTPServer, _Files)
                self._transports.append(transport)
                transport.start_server(threading.Event(), self)


class _File(paramiko.SFTPHandle):
    def __init__(self, server: SftpServer, path: Path, flags: int) -> None:
        super().__init__(flags)
        self._server = server
        mode = "wb" if flags & os.O_WRONLY else "rb"
        self.readfile = self.writefile = open(os.open(path, flags, 0o644), mode)  # noqa: SIM115

    def write(self, offset: int, data: bytes) -> int:
        return paramiko.SFTP_FAILURE if self._server.full else super().write(offset, data)

    def chattr(self, attr: paramiko.SFTPAttributes) -> int:
        os.fchmod(self.writefile.fileno(), attr.st_mode)
        return paramiko.SFTP_OK


def _attributes(path: Path) -> paramiko.SFTPAttributes:
    return paramiko.SFTPAttributes.from_stat(path.stat(), path.name)


class _Files(paramiko.SFTPServerInterface):
    def __init__(self, server: SftpServer) -> None:
        self._server = server

    def _do(self, action: Callable[..., Any], *paths: str) -> Any:
        self._server.answering.wait()
        try:
            result = action(*(self._server.root / path.lstrip("/") for path in paths))
        except OSError as error:
            return paramiko.SFTPServer.convert_errno(error.errno)
        return paramiko.SFTP_OK if result is None else result

    def open(self, path: str, flags: int, attr: Any) -> Any:
        if flags & os.O_WRONLY:
            self._server.opened.append(path)
        return self._do(lambda file: _File(self._server, file, flags), path)

    def list_folder(self, path: str) -> Any:
        return self._do(lambda folder: [*map(_attributes, folder.iterdir())], path)

    def stat(self, path: str) -> Any:
        return self._do(_attributes, path)

    def mkdir(self, path: str, attr: Any) -> Any:
        return self._do(os.mkdir, path)

    def remove(self, path: str) -> Any:
        return self._do(os.remove, path)

    def posix_rename(self, oldpath: str, newpath: str) -> Any:
        if self._server.renames is not None:
            return paramiko.SFTP_OP_UNSUPPORTED
        return self._do(os.replace, oldpath, newpath)

    def rename(self, oldpath: str, newpath: str) -> Any:
        if not self._server.renames or (self._server.root / newpath.lstrip("/")).exists():
            return paramiko.SFTP_FAILURE
        self._server.renames -= 1
        return self._do(os.rename, oldpath, newpath)
