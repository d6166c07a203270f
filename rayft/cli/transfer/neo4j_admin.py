"""Translates the arguments of ``neo4j-admin import`` (Neo4j 3 to 2026) for ``rayft import``.

Flags that both commands have pass unchanged. Of the others, some have another name here, and some
are ignored: they tune Neo4j's store, or ask for what the import does anyway.
"""

import re
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

import click

# With these flags, neo4j-admin skips bad rows, by default up to 1,000.
_TOLERANT: Final = (
    "--ignore-duplicate-nodes",
    "--ignore-missing-nodes",
    "--skip-bad-relationships",
    "--skip-duplicate-nodes",
)
_TOLERANCE: Final = ("--bad-tolerance", "1000")
# Boolean flags, with an optional true or false. Each maps to the arguments that replace it if true.
_SWITCHES: Final[dict[str, tuple[str, ...]]] = {
    "--trim-strings": ("--trim-strings",),
    "--ignore-extra-columns": ("--ignore-extra-columns",),
    "--ignore-empty-strings": ("--null", ""),
    "--legacy-style-quoting": ("--dialect", "legacy"),
    "--dry-run": ("--check-only",),
    **dict.fromkeys(_TOLERANT, ()),
    **dict.fromkeys(
        """--auto-skip-subsequent-headers --cache-on-heap --compress --expand-commands --force
        --high-io --multiline-fields --normalize-types --overwrite-destination --strict --verbose
        --skip-bad-entries-logging""".split(),  # noqa: SIM905
        (),
    ),
}
# Flags that take a value. Each maps to its name in ``rayft import``, to None if it is ignored, or
# to "" if its value becomes a positional argument.
_VALUED: Final = {
    "--input-encoding": "--encoding",
    "--bad-tolerance": "--bad-tolerance",
    "--quote": "--dialect",
    "--schema": "",
    **dict.fromkeys(
        """--additional-config --high-parallel-io --input-type --max-memory --max-off-heap-memory
        --format --mode --multiline-fields-format --path-pattern-style --processors --threads
        --read-buffer-size --report-file""".split(),  # noqa: SIM905
        None,
    ),
}
_QUOTES: Final = {'"': "csv", "'": "apostrophes", "U+0022": "csv", "U+0027": "apostrophes"}
_NAMED_GROUP: Final = re.compile(r"(--nodes|--relationships):(.+)")  # Neo4j 3's syntax
# Matches a comment or a word in a file of arguments. A backslash does not escape, because file name
# patterns contain backslashes.
_WORD: Final = re.compile(r"""#.*|(?:"[^"\n]*"|'[^'\n]*'|\S)+""")
_QUOTED: Final = re.compile(r"""(["'])(.*?)\1""")


def translated(arguments: Sequence[str]) -> list[str]:
    """Translate ``neo4j-admin`` arguments to those of ``rayft import``.

    Raises ``click.UsageError``.
    """
    words = list(_expanded(arguments))[::-1]
    found = list[str]()
    while words:
        word = words.pop()
        flag, has_value, value = word.partition("=")
        group = _NAMED_GROUP.fullmatch(flag)
        if word == "--":
            found += [word, *reversed(words)]
            break
        if flag in _SWITCHES:
            if not has_value and words[-1:] in (["true"], ["false"]):
                value = words.pop()
            if _SWITCHES[flag] and value.lower() not in ("", "true", "false"):
                raise click.UsageError(f"{flag} takes true or false, not {value!r}.")
            if value.lower() == "false":
                continue
            found += _SWITCHES[flag]
            if flag in _TOLERANT:
                found[:0] = _TOLERANCE  # in front, so that a stated number overrides it
        elif group or flag in _VALUED:
            if not (has_value or words):
                raise click.UsageError(f"{flag} needs a value.")
            value = value if has_value else words.pop()
            found += [group[1], f"{group[2]}={value}"] if group else _with_value(flag, value)
        else:
            found.append(word)
    return found


def _with_value(flag: str, value: str) -> list[str]:
    """Translate one flag that takes a value to the arguments of ``rayft import``."""
    name = _VALUED[flag]
    if flag == "--quote":
        if value not in _QUOTES:
            raise click.UsageError("--quote takes \" or '. For no quotes, use --dialect plain.")
        return ["--dialect", _QUOTES[value]] if _QUOTES[value] != "csv" else []
    if flag == "--bad-tolerance" and value in ("-1", "true"):  # for no limit
        value = str(2**62)
    if name is None:
        return []
    return [name, value] if name else [value]


def _expanded(arguments: Sequence[str]) -> Iterator[str]:
    """Yield the arguments, replacing each ``@FILE`` by the arguments in that file."""
    for word in arguments:
        if not word.startswith("@") or Path(word).exists() or not Path(word[1:]).is_file():
            yield word
            continue
        try:
            text = Path(word[1:]).read_text("utf-8-sig")
            yield from (
                _QUOTED.sub(r"\2", one) for one in _WORD.findall(text) if not one.startswith("#")
            )
        except (OSError, ValueError) as error:
            raise click.UsageError(
                f"{word[1:]} cannot be read as a file of arguments: {error}"
            ) from None
