"""Compiles the hot modules to C, if ``RAYFT_COMPILE`` is 1 (``make wheel``).

All else about the package stands in pyproject.toml. Without the variable nothing is compiled,
and no compiler is needed: the same files run as Python, only slower.
"""

from __future__ import annotations

import os
import sys
from typing import Any

from setuptools import setup

# Each runs for every message of a client, between sockets and threads that are not worth compiling.
COMPILED = [
    "rayft/bolt/connection.py",
    "rayft/bolt/framing.py",
    "rayft/bolt/packer.py",
    "rayft/bolt/packstream.py",
]
COMPILER = "mypy>=1.11,<2.6"


def extensions() -> list[Any]:
    """What is to be compiled; nothing while pip only asks about the package."""
    if {"egg_info", "dist_info"} & set(sys.argv):
        return []
    from mypyc.build import mypycify  # there by ``setup_requires``

    # Types are checked elsewhere. Not to look into other modules takes seconds, not a minute.
    options = ["--config-file=", "--follow-imports=skip", "--ignore-missing-imports"]
    extensions: list[Any] = mypycify([*options, *COMPILED], opt_level="3")
    return extensions


if os.environ.get("RAYFT_COMPILE") == "1":
    setup(ext_modules=extensions(), setup_requires=[COMPILER])
else:
    setup()
