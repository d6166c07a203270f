"""The reference of ``rayft``, from the declarations of its commands and flags.

The page is made of click's objects and not of the text that ``--help`` prints, because the layout
of that text changes with click's version and with the terminal.
"""

import inspect
import pkgutil
import textwrap
from collections.abc import Iterator

import click

from rayft.actors.launch import options as launch
from rayft.actors.launch.help_page import COMMANDS
from rayft.cli.main import SUBCOMMANDS
from tests.project.manual.markdown import block, prose, table

# The commands that only other commands and cluster.yaml call.
INTERNAL = {"keep", "start-workers", "stop-workers"}

INTRODUCTION = """# Commands

`rayft`, also installed as `memgraph_ha`, starts servers. Its subcommands are listed
below. `--help` prints the same text as this page. A flag may be written with dashes or underscores:
`--password-file` is `--password_file`."""
CONNECTION = """## Flags of the connection

The commands that talk to a running cluster share these flags."""
HEADER = ("flag", "meaning", "default")

Row = tuple[str, str, str]


def commands_page() -> str:
    commands = {"rayft": launch._command}
    for word, place in SUBCOMMANDS.items():
        if word not in INTERNAL:
            commands[f"rayft {word}"] = pkgutil.resolve_name(place)
    connection = _rows(commands["rayft ping"])  # it has no other flags
    listed = [row for group in COMMANDS.values() for row in group.items()]
    assert {word for word, _ in listed} == SUBCOMMANDS.keys() - INTERNAL
    links = [(f"[{word}](#rayft-{word})", job) for word, job in listed]
    parts = [INTRODUCTION, table(("command", "job"), links)]
    for name, command in commands.items():
        parts += [f"## {name}", *_section(name, command, connection)]
    return "\n\n".join([*parts, CONNECTION, table(HEADER, connection)])


def _section(name: str, command: click.Command, connection: list[Row]) -> Iterator[str]:
    arguments = [_argument(each) for each in command.params if isinstance(each, click.Argument)]
    yield block(" ".join([name, "[FLAGS]", *arguments]))
    yield from _paragraphs(command.help or "")
    rows = _rows(command)
    connects = set(connection) <= set(rows)
    if own := [row for row in rows if not (connects and row in connection)]:
        yield table(HEADER, own)
    if connects:
        yield "It takes the [flags of the connection](#flags-of-the-connection)."


def _rows(command: click.Command) -> list[Row]:
    options = [each for each in command.params if isinstance(each, click.Option)]
    return [_row(each) for each in options if not each.hidden and "--help" not in each.opts]


def _paragraphs(text: str) -> Iterator[str]:
    """click keeps the lines of a paragraph that begins with a backspace, and so does the page."""
    for paragraph in inspect.cleandoc(text).split("\n\n"):
        mark, _, lines = paragraph.partition("\n")
        yield block(textwrap.dedent(lines)) if mark.strip() == "\b" else prose(paragraph)


def _argument(argument: click.Argument) -> str:
    if argument.metavar:
        return argument.metavar
    name = str(argument.name).upper()
    return (name if argument.required else f"[{name}]") + ("..." if argument.nargs != 1 else "")


def _row(option: click.Option) -> Row:
    names = ", ".join(f"`{name}`" for name in [*option.opts, *option.secondary_opts])
    meaning = prose(option.help or "")
    if option.show_envvar and option.envvar:
        variables = [option.envvar] if isinstance(option.envvar, str) else option.envvar
        meaning += f" Variable: {', '.join(f'`{name}`' for name in variables)}."
    if not option.is_flag:
        names += f" `{_value(option)}`"
    shown = option.default if option.show_default is True else option.show_default
    return names, meaning, f"`{shown}`" if type(shown) in (str, int, float) else ""


def _value(option: click.Option) -> str:
    """What stands for the value of a flag."""
    if option.metavar:
        return option.metavar
    if isinstance(option.type, click.Choice):
        return "|".join(map(str, option.type.choices))
    return option.type.name.split()[0].upper()
