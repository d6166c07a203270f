"""Finds the thresholds that ``graph/`` declares, and changes them for a while.

A threshold only chooses a method, so no answer may depend on it. A comment declares its range::

    _FEW_ROWS = 1 << 10  # tuning only; tests vary it from 0 to 16

The first number is the *extreme*: it lets a small graph take the method of a large one. It may be
the greater of the two. A change also reaches the modules that import the threshold by name, and the
constants of modules that are computed from it. It does not reach a default argument.
"""

import re
from collections import defaultdict
from functools import cache
from importlib import import_module
from math import expm1, log1p
from pathlib import Path
from random import Random
from typing import NamedTuple

import rayft.graph
from rayft.graph.storage.cells import chunked

# It is a part of the stored format, so no graph may outlive a change of it.
CHUNK_BITS = "storage.cells.chunk_index.CHUNK_BITS"

_MARKER = "# tuning only"
_DECLARATION = re.compile(
    rf"( *)(\w+)(?:: \w+)? = .*  {_MARKER}; tests vary it from (\S+) to (\S+)"
)
_IMPORT = re.compile(r"\nfrom (rayft\.graph\S*) import (\([^)]*\)|.*)")
_ASSIGNMENT = re.compile(r"\n([A-Z_]+)(?:: \w+)? = (.*(?:\n[ )\]}].*)*)")
_CONSTANT = re.compile(r"\b[A-Z_]{3,}\b")


class Threshold(NamedTuple):
    owner: object  # a module or a class
    name: str
    extreme: float
    other_end: float

    def draw(self, rng):
        """The extreme half of the time, and otherwise each order of magnitude equally often."""
        if rng.random() < 0.5:
            return self.extreme
        value = expm1(rng.uniform(log1p(self.extreme), log1p(self.other_end)))
        return round(value, 2) if type(self.extreme) is float else round(value)


@cache
def sources():
    """The text of each module. All are imported now, so that none keeps a changed value."""
    top = Path(rayft.graph.__file__).parent
    return {
        import_module(".".join(("rayft.graph", *parts)).removesuffix(".__init__")): text
        for path in sorted(top.rglob("*.py"))
        for parts, text in [(path.relative_to(top).with_suffix("").parts, path.read_text("utf-8"))]
    }


@cache
def declared():
    """All thresholds, by names such as ``storage.schema._FEW_RULES``."""
    found = {}
    for module, text in sources().items():
        for line in [line for line in text.splitlines() if _MARKER in line]:
            match = _DECLARATION.fullmatch(line)
            assert match, f"not a declaration: {line}"
            indent, name, *ends = match.groups()
            owner, place = module, module.__name__.removeprefix("rayft.graph.")
            if indent:
                owner = getattr(module, re.findall(r"\nclass (\w+)", text.partition(line)[0])[-1])
                place += f".{owner.__name__}"
            kind = type(getattr(owner, name))
            found[f"{place}.{name}"] = Threshold(owner, name, *(kind(float(end)) for end in ends))
    return found


@cache
def _dependents():
    """For a constant, the constants that get their value from it, each with its expression."""
    found = defaultdict(list)
    for module, text in sources().items():
        for origin, names in _IMPORT.findall(text):
            for name in _CONSTANT.findall(names):
                found[import_module(origin), name].append((module, name, None))
        for target, expression in _ASSIGNMENT.findall(text):
            for name in _CONSTANT.findall(expression):
                found[module, name].append((module, target, expression))
    return found


def change(patch, values):
    """Give some thresholds other values, until the ``pytest.MonkeyPatch`` is undone."""
    given = {declared()[name][:2]: value for name, value in values.items()}

    def assign(owner, name, value):
        patch.setattr(owner, name, value)
        for module, target, expression in _dependents().get((owner, name), ()):
            if (module, target) not in given:
                assign(module, target, eval(expression, vars(module)) if expression else value)

    for (owner, name), value in given.items():
        assign(owner, name, value)
    if CHUNK_BITS in values:  # these two keep chunks of the former size
        patch.setattr(chunked.ZEROS, "parsed", None)
        patch.setattr(chunked, "_empty_chunk", cache(chunked._empty_chunk.__wrapped__))


def extremes(*prefixes):
    """The extreme values of the thresholds whose names begin in one of these ways."""
    found = {name: one.extreme for name, one in declared().items() if name.startswith(prefixes)}
    assert all(any(name.startswith(prefix) for name in found) for prefix in prefixes), prefixes
    return found


def random_values(seed, *prefixes):
    """Random values for the same thresholds, except for the size of a chunk."""
    names = [name for name in extremes(*prefixes) if name != CHUNK_BITS]
    return {name: declared()[name].draw(Random(f"{name} {seed}")) for name in names}
