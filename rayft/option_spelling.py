"""Spells the options that a message names, in the way that its reader would write them.

The tools serve the command, Python programs and the web UI. The same option is
``--bad-tolerance 3`` for the first, and ``bad_tolerance=3`` for the second. A message gets either
text from ``option``. The web UI has no options. Its notes leave out advice about them (``hint``),
and its errors name the command that has them, as in ``rayft import --bad-tolerance 3``.

The interface is Python, except within ``spelling_for``. It is a context variable, so a command that
runs inside a program does not change the messages of other threads. A tool that starts a thread
passes it on with ``context=copy_context()``.
"""

import shlex
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from enum import Enum, auto
from typing import Final

type OptionValue = str | int | float | bool  # a switch, such as ``--append``, has a Boolean value
type Option = tuple[str, OptionValue]  # a flag without its dashes, and a value

_KEYWORDS: Final = {"from": "start", "to": "end"}  # Python reserves the word ``from``


class Interface(Enum):
    """The way in which the reader of a message has started a tool."""

    PYTHON = auto()
    COMMAND = auto()
    WEB_UI = auto()


_INTERFACE: Final = ContextVar("interface", default=Interface.PYTHON)


@contextmanager
def spelling_for(interface: Interface) -> Iterator[None]:
    """Spell options for the users of ``interface`` until the ``with`` block ends."""
    token = _INTERFACE.set(interface)
    try:
        yield
    finally:
        _INTERFACE.reset(token)


def either(*, command: str, python: str) -> str:
    """Return the text for the current reader, where the two differ by more than spelling."""
    return python if _INTERFACE.get() is Interface.PYTHON else command


def hint(advice: str) -> str:
    """Return the part of a message that advises an option, or nothing in the web UI."""
    return "" if _INTERFACE.get() is Interface.WEB_UI else advice


def option(flag: str, value: OptionValue | None = None) -> str:
    """Spell one option with its value, or only its name if ``value`` is None."""
    if value is None:
        return either(command=_flags_text([f"--{flag}"]), python=f"{keyword_of(flag)}=")
    return spelled([(flag, value)])


def spelled(options: Iterable[Option]) -> str:
    """Spell options so that the reader can paste them into a command or a call."""
    if _INTERFACE.get() is Interface.PYTHON:
        return ", ".join(f"{name}={value!r}" for name, value in arguments_of(options).items())
    words = []
    for flag, value in options:
        words.append(f"--no_{flag}" if value is False else f"--{flag}")
        if not isinstance(value, bool):
            words.append(str(value))
    return _flags_text(words)


def _flags_text(words: list[str]) -> str:
    command = ["rayft", "import"] if _INTERFACE.get() is Interface.WEB_UI else []
    return shlex.join([*command, *words])


def source_flag() -> str:
    """Return the name of the option that chooses one database of a backup."""
    return either(command="database", python="source")


def keyword_of(flag: str) -> str:
    """Return the keyword argument that stands for a flag."""
    return _KEYWORDS.get(flag, flag.replace("-", "_"))


def arguments_of(options: Iterable[Option]) -> dict[str, OptionValue | list[OptionValue]]:
    """Return options as keyword arguments. A flag that occurs several times gets a list."""
    grouped: dict[str, list[OptionValue]] = {}
    for flag, value in options:
        grouped.setdefault(keyword_of(flag), []).append(value)
    return {name: values if len(values) > 1 else values[0] for name, values in grouped.items()}
