"""The program that Ray runs to start a worker. It asks the node's fork server for a fork.

The arguments are the fork server's socket, Ray's worker setup program, and that program's
arguments. Ray's program runs as usual if the worker needs a ``runtime_env``, if the fork server
does not answer, or if the job is a user's, which must not inherit the database's allocator and
modules. This module imports little, because it runs once for each worker. See ``worker_forks.py``.
"""

import json
import os
import resource
import socket
import sys

# The fork server answers once it has imported everything.
ANSWER_SECONDS_MAX = 30.0
PROCEED = b"+"  # tells the fork that it is the worker
CONTEXT = "--serialized-runtime-env-context="
LANGUAGE = "--language="
# On a node that users' jobs may share, this variable names the file with the database's job id.
JOB_FILE = "RAYFT_JOB_FILE"


def worker_command(arguments: list[str]) -> list[str] | None:
    """Return the worker's program and arguments, or None if the worker cannot be forked.

    Only a worker that uses the node's own interpreter and environment can be forked.
    """
    context: dict[str, object] = {}  # Ray omits the argument if the context is empty
    language = ""
    command = []
    for argument in arguments:
        if argument.startswith(CONTEXT):
            context = json.loads(argument.removeprefix(CONTEXT))
        elif argument.startswith(LANGUAGE):
            language = argument.removeprefix(LANGUAGE)
        else:
            command.append(argument)
    understood = language == "PYTHON" and CONTEXT.rstrip("=") not in command
    if not understood or not command[0].endswith(".py"):
        return None
    usual = context.pop("py_executable", None) in (None, sys.executable)
    return command if usual and not any(context.values()) else None


def _is_for_the_database() -> bool:
    if JOB_FILE not in os.environ:
        return True
    try:
        with open(os.environ[JOB_FILE], encoding="ascii") as file:
            return file.read() == os.environ.get("RAY_JOB_ID")
    except OSError:
        return False


def _fork(path: str, command: list[str]) -> bool:
    """Ask the fork server to start the worker. If this returns False, no fork will ever run it."""
    request = {
        "command": command,
        "environment": dict(os.environ),
        "directory": os.getcwd(),
        "open_files": resource.getrlimit(resource.RLIMIT_NOFILE),  # Ray has raised the limit
    }
    data = json.dumps(request).encode()
    reading, writing = os.pipe()
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as connection:
            connection.settimeout(ANSWER_SECONDS_MAX)
            try:
                connection.connect(path)
                sent = socket.send_fds(connection, [data], [0, 1, 2, reading])
            finally:
                os.close(reading)  # so that the write below fails if the fork has died
            connection.sendall(data[sent:])
            connection.shutdown(socket.SHUT_WR)
            if not connection.recv(32):
                return False
        os.write(writing, PROCEED)
    except OSError:
        return False
    finally:
        os.close(writing)
    return True


def main(server: str, *usual: str) -> None:
    """Have the fork server at the socket ``server`` start the worker, or run Ray's own command."""
    forked = worker_command(list(usual[1:]))
    if forked is None or not _is_for_the_database() or not _fork(server, forked):
        os.execv(sys.executable, [sys.executable, *usual])  # noqa: S606  # Ray's own command


if __name__ == "__main__":
    main(*sys.argv[1:])
