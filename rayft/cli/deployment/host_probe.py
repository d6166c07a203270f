"""A stand-alone program that collects facts about a host before a server runs there.

    python3 - '{"addresses": ["10.0.0.2"], "directory": "~/rayft/data"}' < host_probe.py

It prints one JSON object; ``host_facts.py`` sends it to other hosts and reads what comes back. It
runs under the host's own ``python3``, which may be as old as 3.6. It changes
nothing and never fails: a fact that cannot be found is "".
"""

import hashlib
import json
import os
import platform
import socket
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

CONNECT_SECONDS_MAX = 2.0
PYTHON_SECONDS_MAX = 20.0


def facts(asked: "dict[str, Any]") -> "dict[str, Any]":
    """Collect this host's facts.

    ``asked`` has the ``addresses`` to look for on this host, the servers' data ``directory``, the
    ``ports`` of other hosts to try, each as [host, port], and the command of the ``python`` with
    which a new environment would be made.
    """
    python = asked.get("python", "")
    return {
        "python": platform.python_version(),
        "setup_python": _python_version(os.path.expanduser(python)) if python else "",
        "ray": _version("ray"),
        "rayft": _version("rayft"),
        "token": _token(),
        "addresses": [a for a in asked.get("addresses", []) if is_of_this_host(a)],
        "directories": _directories(os.path.expanduser(asked.get("directory", ""))),
        "unreachable": _unreachable(asked.get("ports", [])),
        "time": time.time(),
    }


def _unreachable(ports: "list[list[Any]]") -> "list[str]":
    """The [host, port] pairs that do not answer at all, as behind a firewall."""

    def silent(place: "list[Any]") -> str:
        try:
            socket.create_connection((place[0], place[1]), CONNECT_SECONDS_MAX).close()
        except ConnectionRefusedError:
            pass
        except OSError:
            return f"{place[0]} port {place[1]}"
        return ""

    with ThreadPoolExecutor(16) as pool:
        return [name for name in pool.map(silent, ports) if name]


def _python_version(command: str) -> str:
    """The version of the Python that ``command`` starts."""
    words = [command, "-c", "import platform; print(platform.python_version())"]
    try:
        output = subprocess.check_output(  # noqa: S603  # the operator's own command, no shell
            words, stderr=subprocess.DEVNULL, timeout=PYTHON_SECONDS_MAX
        )
    except (OSError, subprocess.SubprocessError):
        return ""
    return output.decode(errors="replace").strip()


def _version(package: str) -> str:
    try:
        from importlib.metadata import version

        return version(package)
    except Exception:
        return ""


def _token() -> str:
    """Return a fingerprint of Ray's token, so that the token itself never leaves the host."""
    if (os.environ.get("RAY_AUTH_MODE") or "token").lower() != "token":
        return ""
    path = os.environ.get("RAY_AUTH_TOKEN_PATH") or "~/.ray/auth_token"
    token = os.environ.get("RAY_AUTH_TOKEN", "")
    try:
        with open(os.path.expanduser(path), encoding="utf-8") as file:
            token = token or file.read().strip()
    except (OSError, ValueError):
        pass
    return hashlib.sha256(token.encode()).hexdigest()[:16] if token else ""


def is_of_this_host(host: str) -> bool:
    """Whether an address or name belongs to this host, tested by binding a socket to it."""
    try:
        found = socket.getaddrinfo(host, 0, type=socket.SOCK_STREAM)
    except OSError:
        return False
    for family, _, _, _, address in found:
        try:
            with socket.socket(family, socket.SOCK_STREAM) as one:
                one.bind(address)
                return True
        except OSError:
            continue
    return False


def _directories(root: str) -> "dict[str, str]":
    """The cluster id of each server's data directory below ``root``."""
    found = {}
    try:
        names = sorted(os.listdir(root)) if root else []
    except OSError:
        names = []
    for name in names:
        try:
            with open(os.path.join(root, name, "identity.json"), encoding="utf-8") as file:
                found[name] = str(json.load(file).get("cluster_id", ""))
        except (OSError, ValueError, AttributeError):
            continue
    return found


if __name__ == "__main__":
    print("\n" + json.dumps(facts(json.loads(sys.argv[1]) if sys.argv[1:] else {})))
