"""The reference of the package ``rayft``, from the signatures and docstrings of its names."""

import dataclasses
import inspect
import re
import textwrap
from collections.abc import Callable, Iterator
from typing import Any

import rayft
from tests.project.manual.markdown import block, prose

INTRODUCTION = """# Python API

These are all names of `import rayft`. The [Python guide](../guides/python.md) shows them in use."""

# The names that come first, in the order in which a program meets them. Errors come last.
FIRST = ("connect", "open", "Database", "Transaction", "Branch", "Result", "Record")
SIGNATURE_COLUMNS_MAX = 100


def python_page() -> str:
    def rank(name: str) -> tuple[int, bool, str]:
        place = FIRST.index(name) if name in FIRST else len(FIRST)
        return place, _is_error(getattr(rayft, name)), name

    names = sorted([*rayft.__all__, "open"], key=rank)
    parts = [INTRODUCTION, ", ".join(f"[{name}](#{name.lower()})" for name in names)]
    for name in names:
        value = getattr(rayft, name)
        parts.append(f"## {name}")
        parts += _class(name, value) if inspect.isclass(value) else _function(name, value)
    return "\n\n".join(parts)


def _is_error(value: Any) -> bool:
    return inspect.isclass(value) and issubclass(value, Exception)


def _class(name: str, kind: type) -> Iterator[str]:
    yield from _docstring(kind)
    if _is_error(kind):
        yield f"Subclass of {', '.join(f'`{base.__name__}`' for base in kind.__bases__)}."
    elif dataclasses.is_dataclass(kind) and "Attributes:" not in (kind.__doc__ or ""):
        fields = (f"`{field.name}: {field.type}`" for field in dataclasses.fields(kind))
        yield f"Attributes: {', '.join(fields)}."
    # What a class inherits from another one of this page is described there.
    described = {up for base in kind.__mro__[1:] if base.__name__ in FIRST for up in base.__mro__}
    members = {
        member: value
        for base in reversed(kind.__mro__)
        if base.__module__.startswith("rayft") and base not in described
        for member, value in vars(base).items()
        if not member.startswith("_") and (inspect.isfunction(value) or type(value) is property)
    }
    for member, value in members.items():
        if member.startswith("a") and member[1:] in members:
            continue  # it is named beside the blocking method
        yield f"### {name}.{member}"
        first = next(other for other in members if members[other] is value)
        if first != member:
            yield f"Another name of `{first}`."
        elif isinstance(value, property):
            yield block(f"{member}: {value.fget.__annotations__['return']}")
            yield from _docstring(value)
        else:
            yield from _function(member, value)
        if f"a{member}" in members:
            yield f"With asyncio: `a{member}`."


def _function(name: str, function: Callable[..., Any]) -> Iterator[str]:
    yield block(_signature(name, function))
    yield from _docstring(function)


class _Source(str):
    """An annotation that a signature shows as it is written, without quotes."""

    def __repr__(self) -> str:
        return str(self)


def _signature(name: str, function: Callable[..., Any]) -> str:
    signature = inspect.signature(function)
    parameters = [each for each in signature.parameters.values() if each.name != "self"]
    texts, before = [], None
    for each in parameters:
        if before is each.POSITIONAL_ONLY and each.kind is not before:
            texts.append("/")
        if each.kind is each.KEYWORD_ONLY and before not in (each.kind, each.VAR_POSITIONAL):
            texts.append("*")
        annotated = isinstance(each.annotation, str)
        texts.append(str(each.replace(annotation=_Source(each.annotation)) if annotated else each))
        before = each.kind
    returns = signature.return_annotation
    end = ")" if returns is signature.empty else f") -> {returns}"
    line = f"{name}({', '.join(texts)}{end}"
    if len(line) <= SIGNATURE_COLUMNS_MAX:
        return line
    return "\n".join([f"{name}(", *(f"    {text}," for text in texts), end])


def _docstring(value: Any) -> Iterator[str]:
    """The paragraphs of a docstring. Sections such as "Args:" become lists."""
    for paragraph in inspect.cleandoc(value.__doc__ or "").split("\n\n"):
        title, _, body = paragraph.partition("\n")
        if title in ("Args:", "Attributes:", "Raises:", "Returns:", "Yields:"):
            yield "Arguments:" if title == "Args:" else title
            yield "\n".join(map(_entry, re.split(r"\n(?=\S)", textwrap.dedent(body))))
        elif paragraph.startswith((" ", ">>>")):
            yield block(textwrap.dedent(paragraph))
        elif paragraph.startswith(("* ", "- ")):
            yield "\n".join(f"* {prose(item[2:])}" for item in re.split(r"\n(?=\S)", paragraph))
        elif paragraph.strip(": "):
            yield prose(re.sub(r"::$", ":", paragraph))


def _entry(text: str) -> str:
    named = re.match(r"([\w*]+(?:, \w+)*): (.*)", text, re.DOTALL)
    return f"* `{named[1]}`: {prose(named[2])}" if named else f"* {prose(text)}"
