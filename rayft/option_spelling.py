"""Spells the options that a message names, in the way that its reader would write them.

The tools serve both the command and Python programs. The same option is ``--bad-tolerance 3`` for
the first, and ``bad_tolerance=3`` for the second. A message gets either text from ``option``.

Like a locale, the spelling belongs to the whole process, so that it also holds in a tool's threads.
It is Python's, except within ``command_spelling``.
"""

import shlex
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import Final

type OptionValue = str | int | float | bool  # a switch, such as ``--append``, has a Boolean value
type Option = tuple[str, OptionValue]  # a flag without its dashes, and a value

_KEYWORDS: Final = {"from": "start", "to": "end"}  # Python reserves the word ``from``

_uses_flags = False


@contextmanager
def command_spelling() -> Iterator[None]:
    """Spell options as flags until the ``with`` block ends."""
    global _uses_flags
    previous = _uses_flags
    _uses_flags = True
    try:
        yield
    finally:
        _uses_flags = previous


def either(*, command: str, python: str) -> str:
    """Return the text for the current reader, where the two differ by more than spelling."""
    return command if _uses_flags else python


def option(flag: str, value: OptionValue | None = None) -> str:
    """Spell one option with its value, or only its name if ``value`` is None."""
    if value is None:
        return either(command=f"--{flag}", python=f"{keyword_of(flag)}=")
    return spelled([(flag, value)])


def spelled(options: Iterable[Option]) -> str:
    """Spell options so that the reader can paste them into a command or a call."""
    if not _uses_flags:
        return ", ".join(f"{name}={value!r}" for name, value in arguments_of(options).items())
    words = []
    for flag, value in options:
        words.append(f"--no_{flag}" if value is False else f"--{flag}")
        if not isinstance(value, bool):
            words.append(str(value))
    return shlex.join(words)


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
