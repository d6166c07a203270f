"""The public names, signatures, commands and flags of the Rayft that can be imported, as JSON.

To record a release, install its wheel in an environment of its own, and run there:

    python -P tests/project/released/surface.py > tests/project/released/COMMIT/surface.json
"""

import ast
import contextlib
import importlib
import inspect
import io
import json
import textwrap
from collections.abc import Iterator
from typing import Any
from unittest import mock

import click

import rayft

# What Python calls for the syntax that users write.
PROTOCOLS = {"__init__", "__enter__", "__exit__", "__aenter__", "__aexit__", "__iter__"}
PROTOCOLS |= {"__aiter__", "__getitem__", "__len__", "__contains__"}
# Programs get these from the handle. Their constructors take its inner parts.
NOT_CONSTRUCTED = {"Changes", "Database", "Result", "Transaction"}
# These take the flags of the servers, or a file. Not all of them know --help, so none is called.
ONLY_NAMED = {"keep", "start", "start-workers", "stop", "stop-workers"}
# The handle returns these classes, which ``rayft`` does not export. Each has its module here.
RETURNED = {
    "BackupHead": "rayft.actors.database.storage.backup_file",
    "Changes": "rayft.client.cdc",
}
PACKAGES = ("rayft", "actors", "graph")


def surface() -> dict[str, Any]:
    """``python``: what each name is. ``commands``: the flags and arguments of each command."""
    python = {}
    public = {name: getattr(rayft, name) for name in rayft.__all__}
    returned = {
        name: getattr(importlib.import_module(module), name) for name, module in RETURNED.items()
    }
    for name, value in {**public, **returned}.items():
        python[name] = _describe(value)
        if inspect.isclass(value):
            python |= {f"{name}.{member}": found for member, found in _members(name, value)}
    return {"python": python, "commands": _commands()}


def _describe(value: Any) -> dict[str, Any]:
    if inspect.isclass(value):
        return {"kind": "class", "bases": [base.__name__ for base in value.__mro__[1:-1]]}
    if isinstance(value, property):
        return {"kind": "attribute", "settable": value.fset is not None}
    if not inspect.isfunction(value):
        return {"kind": "attribute", "settable": False}
    awaited = inspect.iscoroutinefunction(value) or inspect.isasyncgenfunction(value)
    parameters = [
        [one.name, one.kind.name, None if one.default is one.empty else repr(one.default)]
        for one in inspect.signature(value).parameters.values()
    ]
    return {"kind": "async" if awaited else "function", "parameters": parameters}


def _members(name: str, kind: type) -> Iterator[tuple[str, dict[str, Any]]]:
    ours = [base for base in kind.__mro__ if base.__module__.split(".")[0] in PACKAGES]
    for base in reversed(ours):
        for member, value in vars(base).items():
            hidden = member == "__init__" and name in NOT_CONSTRUCTED
            if (member[0] != "_" or member in PROTOCOLS) and not hidden:
                yield member, _describe(getattr(value, "__func__", value))
        frozen = getattr(getattr(base, "__dataclass_params__", None), "frozen", False)
        for member in {*vars(base).get("__annotations__", ()), *_assigned(base)}:
            if member[0] != "_" and not isinstance(getattr(kind, member, None), property):
                yield member, {"kind": "attribute", "settable": not frozen}


def _assigned(kind: type) -> Iterator[str]:
    """The attributes that ``__init__`` sets."""
    try:
        tree = ast.parse(textwrap.dedent(inspect.getsource(vars(kind)["__init__"])))
    except KeyError, OSError:  # there is none, or a dataclass has generated it
        return
    for node in ast.walk(tree):
        if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store):
            yield node.attr


def _commands() -> dict[str, dict[str, Any]]:
    main = importlib.import_module("rayft.__main__").main
    names = main.__globals__["SUBCOMMANDS"]
    return {
        " ".join(["memgraph_ha", *words, flag]): facts
        for words in ([], *([name] for name in names))
        for flag, facts in _flags(main, words).items()
    }


def _flags(main: Any, words: list[str]) -> dict[str, Any]:
    """Asks for the help, and looks at the command that would print it."""
    found: dict[str, Any] = {"--help": {"values": 0, "required": False, "accepts": []}}
    if ONLY_NAMED.intersection(words):
        return found
    with (
        mock.patch.object(click.Context, "get_help", autospec=True, return_value="") as get_help,
        contextlib.redirect_stdout(io.StringIO()),
        contextlib.suppress(SystemExit),
    ):
        main([*words, "--help"])
    context = get_help.call_args.args[0]
    parameters = context.command.params
    arguments = [one for one in parameters if isinstance(one, click.Argument)]
    for one in parameters:
        variables = [one.envvar] if isinstance(one.envvar, str) else list(one.envvar or ())
        facts = {
            "values": 0 if getattr(one, "is_flag", False) else one.nargs,
            "required": one.required,
            "accepts": [*variables, *map(str, getattr(one.type, "choices", ()))],
        }
        names = [f"argument {arguments.index(one)}"] if one in arguments else one.opts
        names = [*names, *one.secondary_opts]
        if context.token_normalize_func:
            flags = [name[2:] for name in names if name.startswith("--")]
            names += [f"--{flag.replace(*marks)}" for flag in flags for marks in ("-_", "_-")]
        found |= dict.fromkeys(names, facts)
    return found


def _lines(table: dict[str, Any]) -> str:
    return ",\n".join(f"{json.dumps(key)}: {json.dumps(table[key])}" for key in sorted(table))


if __name__ == "__main__":
    parts = (f'"{part}": {{\n{_lines(table)}\n}}' for part, table in surface().items())
    print("{" + ",\n".join(parts) + "}")
