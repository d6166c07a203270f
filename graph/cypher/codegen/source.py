"""The text of one generated function, and the constants that it refers to.

User input never becomes part of the source text. All variable names are generated. Every label,
key, string or number from the statement is a *constant*: an entry in the function's globals, under
a generated name. ``line`` refuses quotation marks, so a mistake in the generator cannot open a
string literal.

For example, ``assign(call(f, constant("name")))`` appends a line such as ``v1 = c1(c0)``, and
returns ``"v1"``. ``Generator`` (``generator.py``) is the subclass that plans are generated with.
"""

import re
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from typing import Any

from rayft.graph.values.references import NodeRef, RelationshipRef

# CPython refuses more than 20 nested loops and 100 levels of indentation.
_LOOPS_MAX = 18
_INDENTS_MAX = 90
# The maximum length of a generated function. Compiling it holds the GIL, for some tens of
# milliseconds at this size.
_LINES_MAX = 3_000
_SAFE_LINE = re.compile(r"[\w ()\[\]{}.,:=<>!+*-]*", re.ASCII)
_NOT_COMPUTED = object()
_GLOBALS: dict[str, Any] = {
    "__builtins__": {
        item.__name__: item for item in (dict, int, len, map, set, sorted, str, type, zip)
    },
    "NodeRef": NodeRef,
    "RelationshipRef": RelationshipRef,
}


class NotGeneratedError(Exception):
    """No function can be generated for this plan; its operators run it."""


def tuple_of(codes: Iterable[str]) -> str:
    """Return the code ``(a, b, )``, which serves as a tuple or as an unpacking target."""
    return f"({''.join([f'{code}, ' for code in codes])})"


class SourceCode:
    """The source text of the function ``statement(run, graph, parameters)``, as it is built."""

    def __init__(self) -> None:
        self._globals = dict(_GLOBALS)
        self._constants: dict[Any, str] = {}
        self._hoisted: dict[str, str] = {}
        # The lines that run once at the start of the function, and the lines after them.
        self._prologue: list[str] = []
        self._body: list[str] = []
        self._indents = 1
        self._local_count = 0
        self._open_loops = 0
        self.repeats = False  # whether the next line may run several times

    def local(self) -> str:
        """The name of a new local variable."""
        self._local_count += 1
        return f"v{self._local_count}"

    def constant(self, value: Any) -> str:
        """Make a value available to the generated function, and return its name there."""
        # Other values are told apart by identity, since 1, 1.0 and True are equal as keys.
        key = value if type(value) is str else id(value)
        name = self._constants.get(key)
        if name is None:
            name = self._constants[key] = f"c{len(self._constants)}"
            self._globals[name] = value
        return name

    def line(self, code: str) -> None:
        self._body.append(self._indented(code, self._indents))

    def assign(self, code: str) -> str:
        """Generate ``name = code`` for a new local variable, and return its name."""
        name = self.local()
        self.line(f"{name} = {code}")
        return name

    def call(self, function: Callable[..., Any], *arguments: str) -> str:
        """The code that calls a Python function with the given arguments."""
        return f"{self.constant(function)}({', '.join(arguments)})"

    def initial(self, code: str) -> str:
        """A new local variable that gets the value of ``code`` when the function begins."""
        name = self.local()
        self._prologue.append(self._indented(f"{name} = {code}", 1))
        return name

    def hoisted(self, code: str) -> str:
        """Like ``initial``, but reuse the variable if the same code was hoisted before."""
        if code not in self._hoisted:
            self._hoisted[code] = self.initial(code)
        return self._hoisted[code]

    @contextmanager
    def block(self, header: str) -> Iterator[None]:
        """Generate ``header:``, and indent the lines that are generated inside the block."""
        loop = header.startswith(("for ", "while "))
        self.line(f"{header}:")
        self._indents += 1
        self._open_loops += loop
        if self._indents > _INDENTS_MAX or self._open_loops > _LOOPS_MAX:
            raise NotGeneratedError("the statement is nested too deeply")
        first = len(self._body)
        repeats = self.repeats
        self.repeats = repeats or loop
        yield
        self.repeats = repeats
        if len(self._body) == first:
            self.line("pass")
        self._indents -= 1
        self._open_loops -= loop

    @contextmanager
    def once(self) -> Iterator[str]:
        """Open a block that runs only until it has assigned the yielded variable."""
        unknown = self.constant(_NOT_COMPUTED)
        name = self.initial(unknown)
        with self.block(f"if {name} is {unknown}"):
            self.repeats = False
            yield name

    @property
    def text(self) -> str:
        return "\n".join(["def statement(run, graph, parameters):", *self._prologue, *self._body])

    def function(self) -> Callable[..., Any]:
        """Compile the source, and return the function."""
        made: dict[str, Callable[..., Any]] = {}
        exec(compile(self.text, "<generated statement>", "exec"), self._globals, made)  # noqa: S102
        return made["statement"]

    def _indented(self, code: str, indents: int) -> str:
        assert _SAFE_LINE.fullmatch(code), "generated code consists of the generator's own words"
        if len(self._body) + len(self._prologue) > _LINES_MAX:
            raise NotGeneratedError("the statement is too long")
        return "    " * indents + code
