"""Style that a machine can judge, judged by a machine, so that a review can talk about meaning.

Each rule is a function from a parsed file to what it finds there, "line: what"; a test runs it over
the packages and shows everything it found at once. An exception to a rule stands in a table beside
the rule, with its reason; a table entry that is no longer needed fails too. Below, every rule is
tried on a snippet that breaks it, because a rule that finds nothing may also be blind.
"""

import ast
import gc
import re
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from functools import cache
from itertools import repeat
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]
PACKAGES = ("actors", "bolt", "graph", "rayft")

# Alarms for a file or a folder that has lost its subject. They lie far above the usual sizes, so
# that nothing is divided or squeezed for the sake of a count.
FILE_LINES_MAX = 1_500
FOLDER_MODULES_MAX = 40
FUNCTION_LINES_MAX = 70  # a screen; the docstring, which is the contract, is not counted

# Files and functions that may be longer, each with its reason.
LONG_FILES: dict[str, str] = {}
LONG_FUNCTIONS: dict[str, str] = {}  # "path:function"

# What can run code that came as data. Nothing that a client, a peer or a disk sent is unpickled.
BANNED_EVERYWHERE = {"cloudpickle", "dill", "marshal", "pickle", "shelve"}
BANNED_CALLS = {"eval", "exec", "yaml.load", "yaml.unsafe_load"}
CODE_FROM_DATA: dict[str, str] = {
    "graph/cypher/codegen/source.py:exec": "the generator's own text; users' values are constants",
    "actors/database/execution/function_health.py:pickle": "their imports, with placeholders",
    "actors/database/execution/user_code.py:cloudpickle": "users' functions, if an operator allows",
    "actors/platform/pickled_names.py:pickle": "users' functions, under the names of any release",
    "actors/database/execution/algorithm_process.py:pickle": "the results of its own child",
    "actors/database/execution/algorithm_worker.py:pickle": "the jobs of its parent",
    "actors/database/rpc/bridge.py:pickle": "introductions and plain values, nothing else",
}

# Every process imports this file, so it loads the names that it hands on at their first use.
LAZY_EXPORTS = "rayft/__init__.py"

# Ray stays behind few doors, so that all the rest is tested without it.
RAY_FILES = {
    "rayft/client/embedded_registry.py",
    "rayft/handle/ray_datasets.py",
    "rayft/cli/launch_command.py",
    "rayft/cli/deployment/cloud.py",
    "actors/platform/placement.py",
    "actors/platform/ray_patches.py",
    "actors/platform/worker_forks.py",
    "actors/launch/ray_node.py",
    "actors/launch/former_nodes.py",
    "actors/launch/head_probe.py",
    "actors/launch/host_ray.py",
    "actors/database/gateway/gateway.py",
    "actors/database/gateway/gateway_actor.py",
    "actors/database/rpc/ray_registry.py",
    "actors/launch/discovery.py",
    "actors/database/server/server_actor.py",
    "actors/database/server/server_process.py",
    "actors/launch/supervisor.py",
    "actors/launch/child.py",
    "actors/launch/ray_renewal.py",
    "actors/database/server/reader_launcher.py",
    "actors/database/rpc/bridge.py",
    "actors/database/rpc/transport.py",
}

# What would make two servers differ, or a test depend on more than its seed.
IMPURE = {"asyncio", "multiprocessing", "os", "random", "secrets", "select", "selectors", "socket"}
IMPURE |= {"ssl", "subprocess", "tempfile", "threading", "time", "uuid"}
BANNED_BELOW = {
    "actors/raft/": IMPURE,
    "graph/": IMPURE,
    "bolt/": IMPURE - {"uuid"},  # a UUID is a value of PackStream
}
# "path:module", with the reason.
ALLOWED_IMPORTS: dict[str, str] = {
    "graph/storage/cells/heap.py:threading": "threads share one string dictionary",
    "graph/storage/cells/value_codes.py:threading": "roots in several threads share one numbering",
    "graph/engine.py:threading": "threads share the caches of prepared statements",
    "graph/storage/index/range_building.py:threading": "a lock, so that readers share one rebuild",
    "graph/storage/index/entries.py:threading": "roots used by several threads share indexes",
    "graph/storage/writes/index_maintenance.py:threading": "large indexes fill beside the writes",
    "graph/values/values.py:uuid": "a UUID is a value; none is drawn there",
    "graph/storage/adjacency/matrices.py:threading": "several threads may need one matrix at once",
    "graph/storage/base/copies.py:threading": "threads share one limit on derived arrays",
    "graph/storage/cells/chunked.py:threading": "several threads may be first to read a chunk",
    "graph/storage/stored/chunk_directories.py:threading": "threads may race to use a piece first",
    "graph/storage/cells/stored_values.py:threading": "threads share one limit on decoded values",
    "graph/storage/store.py:threading": "transactions in threads take ids from one allocator",
    "graph/authorization/restricted/hidden.py:threading": "threads share one search for a set",
}


@dataclass(frozen=True)
class Source:
    """One Python file; ``path`` is relative to the repository."""

    path: str
    text: str

    @property
    def tree(self) -> ast.Module:
        return _parsed(self.text)


@cache
def _parsed(text: str) -> ast.Module:
    return ast.parse(text)


def setup_module() -> None:
    gc.disable()  # the collector would visit the growing syntax trees again and again


def teardown_module() -> None:
    _parsed.cache_clear()  # or each later garbage collection of this process would visit the trees
    gc.enable()


Rule = Callable[[Source], Iterable[str]]


@cache
def files() -> list[Source]:
    paths = [path for package in PACKAGES for path in sorted((ROOT / package).rglob("*.py"))]
    return [Source(path.relative_to(ROOT).as_posix(), path.read_text("utf-8")) for path in paths]


# --- Rules ----------------------------------------------------------------------------------------


def long_file(source: Source) -> Iterator[str]:
    lines = len(source.text.splitlines())
    if lines > FILE_LINES_MAX:
        yield f"1: the file has {lines} lines, {FILE_LINES_MAX} are allowed"


def long_function(source: Source) -> Iterator[str]:
    for node in _running_nodes(source.tree):
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            lines = (node.end_lineno or node.lineno) - node.lineno + 1
            if ast.get_docstring(node) is not None:
                docstring = node.body[0]
                lines -= (docstring.end_lineno or docstring.lineno) - docstring.lineno + 1
            if lines > FUNCTION_LINES_MAX:
                yield f"{node.lineno}: {node.name} has {lines} lines, {FUNCTION_LINES_MAX} allowed"


def no_theory(source: Source) -> Iterator[str]:
    if source.tree.body and ast.get_docstring(source.tree) is None:
        yield "1: the module does not open with its theory of operation"


def left_to_do(source: Source) -> Iterator[str]:
    for number, line in enumerate(source.text.splitlines(), 1):
        if re.search(r"#.*\b(TODO|FIXME|XXX)\b", line):
            yield f"{number}: {line.strip()}"


def starred_literal(source: Source) -> Iterator[str]:
    """``f(*(a, b), c)`` means ``f(a, b, c)``; it only keeps the formatter from breaking lines."""
    if not re.search(r"\*[(\[]", source.text):
        return
    for node in ast.walk(source.tree):
        if isinstance(node, ast.Starred) and isinstance(node.value, ast.Tuple | ast.List):
            yield f"{node.lineno}: a starred literal; write its items without the star"


def empty_docstring(source: Source) -> Iterator[str]:
    """A docstring says what its subject is or does, and does not only point elsewhere."""
    for number, line in enumerate(source.text.splitlines(), 1):
        if re.search(r'"""See the module\b', line):
            yield f"{number}: the docstring only points elsewhere; say what this is or does"


def _running_nodes(tree: ast.AST) -> Iterator[ast.AST]:
    """All nodes but those below ``if TYPE_CHECKING``, which never run."""
    for node in ast.iter_child_nodes(tree):
        if isinstance(node, ast.If) and ast.unparse(node.test).endswith("TYPE_CHECKING"):
            for other in node.orelse:
                yield other
                yield from _running_nodes(other)
            continue
        yield node
        if not isinstance(node, ast.expr):  # no import is within an expression
            yield from _running_nodes(node)


def imported(source: Source) -> Iterable[tuple[int, str]]:
    """The top-level package of each absolute import that runs, with its line."""
    return _imported(source.text)


@cache
def _imported(text: str) -> list[tuple[int, str]]:
    return list(_imports(_parsed(text)))


def _imports(tree: ast.Module) -> Iterator[tuple[int, str]]:
    for node in _running_nodes(tree):
        if isinstance(node, ast.Import):
            for alias in node.names:
                yield node.lineno, alias.name.partition(".")[0]
        elif isinstance(node, ast.ImportFrom) and node.level == 0 and node.module:
            names = {alias.name for alias in node.names}
            # Random is the class of a generator that is passed in: a type, no source of chance.
            if (node.module, names) != ("random", {"Random"}):
                yield node.lineno, node.module.partition(".")[0]


def code_from_data(source: Source) -> Iterator[str]:
    for line, module in imported(source):
        if module in BANNED_EVERYWHERE:
            yield f"{line}: import of {module}"
    if not re.search(r"\b(eval|exec|load|unsafe_load)\b", source.text):
        return
    for node in ast.walk(source.tree):
        if isinstance(node, ast.Call) and ast.unparse(node.func) in BANNED_CALLS:
            yield f"{node.lineno}: call of {ast.unparse(node.func)}"


def ray_elsewhere(source: Source) -> Iterator[str]:
    if source.path not in RAY_FILES:
        for line, module in imported(source):
            if module == "ray":
                yield f"{line}: import of ray outside the files that may"


def impure_import(source: Source) -> Iterator[str]:
    for place, banned in BANNED_BELOW.items():
        if source.path.startswith(place):
            for line, module in imported(source):
                if module in banned:
                    yield f"{line}: import of {module} below {place}"


def init_with_logic(source: Source) -> Iterator[str]:
    if source.path.endswith("__init__.py") and source.path != LAZY_EXPORTS:
        for node in source.tree.body:
            docstring = isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)
            public = isinstance(node, ast.Assign) and ast.unparse(node.targets[0]) == "__all__"
            if not (docstring or public or isinstance(node, ast.Import | ast.ImportFrom)):
                yield f"{node.lineno}: more than a re-export"


def _exported(tree: ast.Module) -> tuple[int, list[str]] | None:
    for node in tree.body:
        if isinstance(node, ast.Assign) and ast.unparse(node.targets[0]) == "__all__":
            return node.lineno, list(ast.literal_eval(node.value))
    return None


def _export_order(name: str) -> tuple[int, list[tuple[bool, int, str]]]:
    """Constants, then classes, then the rest; numbers by value. The order in which ruff sorts."""
    kind = 0 if name.isupper() and len(name) > 1 else 1 if name[:1].isupper() else 2
    parts = re.findall(r"\d+|\D+", name)
    return kind, [(not p.isdigit(), int(p) if p.isdigit() else 0, p) for p in parts]


def _bound(statements: Iterable[ast.stmt]) -> Iterator[str]:
    """The names that ``statements`` bind, "*" for unknown ones."""
    for node in statements:
        match node:
            case ast.Import(names=names) | ast.ImportFrom(names=names):
                yield from (alias.asname or alias.name.partition(".")[0] for alias in names)
            case ast.FunctionDef() | ast.AsyncFunctionDef() | ast.ClassDef():
                yield node.name
            case _:
                for child in ast.iter_child_nodes(node):
                    if isinstance(child, ast.stmt):
                        yield from _bound([child])
                    elif isinstance(child, ast.ExceptHandler):
                        yield from _bound(child.body)
                    else:
                        yield from (n.id for n in ast.walk(child) if isinstance(n, ast.Name))


def bad_exports(source: Source) -> Iterator[str]:
    found = _exported(source.tree)
    if found is None:
        return
    line, names = found
    if names != sorted(set(names), key=_export_order):
        yield f"{line}: __all__ is not sorted, or has a name twice"
    bound = set(_bound(source.tree.body))
    for name in names:
        if name not in bound and "*" not in bound:
            yield f"{line}: __all__ names {name}, which is not there"


# --- The rules over the packages ------------------------------------------------------------------


def _allowed(finding: str, source: Source, exceptions: dict[str, str]) -> str | None:
    """The key of ``exceptions`` that allows ``finding``."""
    words = re.findall(r"[\w.]+", finding.partition(": ")[2])
    keys = [source.path, *(f"{source.path}:{word}" for word in words)]
    return next((key for key in keys if key in exceptions), None)


@pytest.mark.parametrize(
    ("rule", "exceptions"),
    [
        (long_file, LONG_FILES),
        (long_function, LONG_FUNCTIONS),
        (no_theory, {}),
        (left_to_do, {}),
        (starred_literal, {}),
        (empty_docstring, {}),
        (code_from_data, CODE_FROM_DATA),
        (ray_elsewhere, {}),
        (impure_import, ALLOWED_IMPORTS),
        (init_with_logic, {}),
        (bad_exports, {}),
    ],
    ids=lambda value: getattr(value, "__name__", ""),
)
def test_packages(rule: Rule, exceptions: dict[str, str]) -> None:
    findings = []
    used = set()
    for source in files():
        for finding in rule(source):
            key = _allowed(finding, source, exceptions)
            if key is None:
                findings.append(f"{source.path}:{finding}")
            else:
                used.add(key)
    assert not findings, "\n" + "\n".join(findings)
    assert set(exceptions) == used, "an exception that nothing needs any more"


def test_there_is_something_to_judge() -> None:
    assert {source.path.partition("/")[0] for source in files()} >= set(PACKAGES)


# --- The rules over snippets ----------------------------------------------------------------------

LONG_BODY = "    pass\n" * FUNCTION_LINES_MAX

BREACHES: list[tuple[Rule, str, str]] = [
    (long_file, "graph/x.py", "\n" * (FILE_LINES_MAX + 1)),
    (long_function, "graph/x.py", f"def f():\n{LONG_BODY}"),
    (long_function, "graph/x.py", f"class C:\n  async def f():\n{LONG_BODY}"),
    (no_theory, "graph/x.py", "x = 1"),
    (left_to_do, "graph/x.py", "x = 1  # TODO: more"),
    (empty_docstring, "graph/x.py", 'class C:\n    """See the module. Thread-safe."""'),
    (starred_literal, "graph/x.py", "f(*(a, b), c)"),
    (starred_literal, "graph/x.py", "x = {*[a, b], c}"),
    (code_from_data, "graph/x.py", "import pickle"),
    (code_from_data, "graph/x.py", "def f():\n    from cloudpickle import loads"),
    (code_from_data, "graph/x.py", "import marshal as m"),
    (code_from_data, "graph/x.py", "eval('1')"),
    (code_from_data, "graph/x.py", "yaml.load(text)"),
    (ray_elsewhere, "actors/database/storage/wal.py", "import ray.util.state"),
    (ray_elsewhere, "graph/x.py", "from ray import remote"),
    (impure_import, "actors/raft/core.py", "import os, time"),
    (impure_import, "actors/raft/core.py", "from random import randint"),
    (impure_import, "graph/storage/store.py", "def f():\n    import threading"),
    (impure_import, "graph/storage/store.py", "if not TYPE_CHECKING:\n    pass\nimport uuid"),
    (impure_import, "bolt/connection.py", "import asyncio.streams"),
    (init_with_logic, "graph/__init__.py", "def f(): pass"),
    (init_with_logic, "bolt/__init__.py", "x = 1"),
    (bad_exports, "graph/x.py", "__all__ = ['b', 'a']\na = b = 1"),
    (bad_exports, "graph/x.py", "__all__ = ['a', 'B']\na = B = 1"),
    (bad_exports, "graph/x.py", "__all__ = ['a', 'a']\na = 1"),
    (bad_exports, "graph/x.py", "__all__ = ['a', 'b']\na = 1"),
]


@pytest.mark.parametrize(("rule", "path", "text"), BREACHES)
def test_rule_sees_a_breach(rule: Rule, path: str, text: str) -> None:
    assert list(rule(Source(path, text)))


FINE: list[tuple[Rule, str, str]] = [
    (long_file, "graph/x.py", "\n" * FILE_LINES_MAX),
    (long_function, "graph/x.py", f'def f():\n    """{LONG_BODY}"""\n    pass'),
    (no_theory, "graph/__init__.py", ""),
    (starred_literal, "graph/x.py", "f(*(a for a in b), *(c or ()))"),
    (no_theory, "graph/x.py", '"""Theory."""\nx = 1'),
    (code_from_data, "graph/x.py", "expression.eval(row)\nfrom . import pickle_free"),
    (ray_elsewhere, "actors/database/rpc/transport.py", "import ray"),
    (ray_elsewhere, "actors/database/storage/wal.py", "import rayft"),
    (impure_import, "actors/database/storage/disk.py", "import os"),
    (impure_import, "graph/x.py", "if TYPE_CHECKING:\n    import threading"),
    (impure_import, "graph/x.py", "from random import Random"),
    (impure_import, "bolt/packstream.py", "import uuid"),
    (init_with_logic, "graph/__init__.py", '"""Doc."""\nfrom a import b\n__all__ = ["b"]'),
    (bad_exports, "graph/x.py", "A1 = B = Z = b2 = b10 = 1\n__all__ = ['A1', 'B', 'b2', 'b10']"),
    (bad_exports, "graph/x.py", "try:\n  import a\nexcept E:\n  a = 0\n__all__ = ['a']"),
    (bad_exports, "graph/x.py", "__all__ = ['a', 'f']\nfrom x import y as a\ndef f(): pass"),
]


@pytest.mark.parametrize(("rule", "path", "text"), FINE)
def test_rule_lets_pass(rule: Rule, path: str, text: str) -> None:
    assert list(rule(Source(path, text))) == []


def test_folders_are_small_and_say_what_they_hold() -> None:
    modules = Counter(
        Path(source.path).parent for source in files() if "__init__" not in source.path
    )
    assert [str(folder) for folder, count in modules.items() if count > FOLDER_MODULES_MAX] == []
    texts = {source.path: source.text for source in files()}
    silent = [f for f in modules if ast.get_docstring(_parsed(texts[f"{f}/__init__.py"])) is None]
    assert silent == []


# Callbacks that are assigned to another object in ``actors/database`` and ``actors/launch``.
ASSIGNED_CALLBACKS = {
    "on_view": "how one request goes on, which is known only when it is dispatched",
    "has_room": "a setting of the process, which has no constructor",
    "may_fill_index": "likewise",
    "work": "what a long job runs, which needs the deadline of that job",
}


def assigned_callbacks(sources: Iterable[Source]) -> dict[str, str]:
    """The attributes of other objects that are given a function, each with one such place.

    An attribute takes a function if its class says so, or if it is given a lambda or partial.
    """
    declared, assigned = set(), []
    for source in sources:
        for node in _mutable_statements(source.tree):
            if isinstance(node, ast.FunctionDef) and node.name == "__init__":
                declared |= _kept_callbacks(node)
            if isinstance(node, ast.AnnAssign) and "Callable[" in ast.unparse(node.annotation):
                declared.add(ast.unparse(node.target).removeprefix("self."))
            elif isinstance(node, ast.Assign):
                assigned += [(source.path, *pair) for pair in _assignments(node)]
    return {
        target.attr: f"{path}:{target.lineno}"
        for path, target, value in assigned
        if isinstance(target, ast.Attribute) and ast.unparse(target.value) != "self"
        if ast.unparse(value) != "None"
        if target.attr in declared or re.match(r"lambda\b|partial\(", ast.unparse(value))
    }


def _kept_callbacks(constructor: ast.FunctionDef) -> set[str]:
    """The attributes in which a constructor keeps arguments that are functions."""
    arguments = [*constructor.args.args, *constructor.args.kwonlyargs]
    typed = [(one.arg, ast.unparse(one.annotation)) for one in arguments if one.annotation]
    functions = {name for name, kind in typed if kind.startswith("Callable[")}
    assignments = [node for node in constructor.body if isinstance(node, ast.Assign)]
    return {
        target.attr
        for node in assignments
        for target, value in _assignments(node)
        if isinstance(target, ast.Attribute) and ast.unparse(value) in functions
    }


def _mutable_statements(tree: ast.AST) -> Iterator[ast.AST]:
    """All statements but those of classes whose fields cannot be assigned."""
    for node in ast.iter_child_nodes(tree):
        is_class = isinstance(node, ast.ClassDef)
        head = [*node.bases, *node.keywords, *node.decorator_list] if is_class else []
        is_frozen = any(re.search("frozen=True|NamedTuple", ast.unparse(one)) for one in head)
        if not (is_frozen or isinstance(node, ast.expr)):
            yield node
            yield from _mutable_statements(node)


def _assignments(node: ast.Assign) -> Iterator[tuple[ast.expr, ast.expr]]:
    for target in node.targets:
        targets = target.elts if isinstance(target, ast.Tuple) else [target]
        is_paired = isinstance(target, ast.Tuple) and isinstance(node.value, ast.Tuple)
        yield from zip(targets, node.value.elts if is_paired else repeat(node.value), strict=False)


def test_no_object_is_finished_by_assigning_it_a_callback() -> None:
    """An object is whole when it is made: its constructor takes what it calls."""
    places = ("actors/database/", "actors/launch/")
    found = assigned_callbacks(source for source in files() if source.path.startswith(places))
    assert {name: at for name, at in found.items() if name not in ASSIGNED_CALLBACKS} == {}
    assert ASSIGNED_CALLBACKS.keys() - found.keys() == set()
    breach = "class A:\n  f: Callable[[], int]\na.f = g\na.n, a.h = 1, lambda: 1\nself.f = g"
    assert list(assigned_callbacks([Source("actors/x.py", breach)])) == ["f", "h"]
    breach = "def __init__(self, f: Callable[[], int]):\n  self.f, self.n = f, 1\na.f = a.n = g"
    assert list(assigned_callbacks([Source("actors/x.py", breach)])) == ["f"]


def test_files_of_tests_have_names_of_their_own() -> None:
    """pytest imports them by name alone, and refuses the second one of a name."""
    names = Counter(path.name for path in (ROOT / "tests").rglob("test_*.py"))
    assert [name for name, times in names.items() if times > 1] == []


# --- Documents ------------------------------------------------------------------------------------


@pytest.mark.parametrize("name", ["run", "test"])
def test_readme_has_the_command(name: str) -> None:
    """What .ci/run relies on: a marker, and under it a fenced block of one line."""
    readme = ROOT / "README.md"
    if not readme.exists():
        pytest.skip("there is no README.md yet")
    block = rf"^<!-- command:{name} -->\n+```(?:sh|bash|console)\n(\S[^\n]*)\n```$"
    commands = re.findall(block, readme.read_text("utf-8"), re.MULTILINE)
    assert len(commands) == 1, f"README.md: <!-- command:{name} --> and one fenced line, once"
