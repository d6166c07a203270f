"""Serializes users' Python functions with their signatures, and loads them on servers.

``db.register(function)`` makes a registration here: a PackStream map of the function's signature,
which every server reads, and the function itself as cloudpickle writes it. These bytes are stored
unchanged in the replicated state. Unpickled code can do whatever the server's process can, so it is
unpickled only on servers started with ``--allow_user_functions``, and only when a query first calls
it. Functions are registered through the Python handle, never through Bolt.

Bytecode differs between minor versions of Python. So the leader puts the registrations from other
versions inside that of its own (``joined_registration``), and each server picks the one that fits.

A generator function becomes a procedure, any other a scalar function.

For example, ``def double(x: int): ...`` is registered as a map with these fields, among others::

  {"name": "double", "procedure": false, "inputs": [["x", "integer"]], "code": <the pickle>}
"""

import hashlib
import inspect
import io
import platform
import re
import sys
from annotationlib import Format
from collections.abc import Callable, Mapping, Sequence
from types import FunctionType
from typing import Any, get_type_hints

import cloudpickle
from msgspec import Struct

from rayft.actors.platform import pickled_names
from rayft.bolt.errors import BoltError
from rayft.bolt.limits import RESULTS
from rayft.bolt.packer import Packer
from rayft.bolt.packstream import unpack
from rayft.graph.authorization.rights import Right
from rayft.graph.errors import GraphError

# A function or procedure whose first parameter has this name gets a ``GraphReader``.
READER = "graph"
NAME_BYTES_MAX = 255
_NAME = re.compile(r"[^\W\d]\w*(?:\.[^\W\d]\w*)*\Z")
_CYPHER_TYPES = {bool: "boolean", int: "integer", float: "float", str: "string", dict: "map"}
_PACKER = Packer()
# Registered code runs only on servers with the same Python minor version, because bytecode differs
# between versions.
PYTHON = ".".join(platform.python_version_tuple()[:2])

Fields = tuple[tuple[str, str], ...]


class FunctionUnavailable(GraphError):
    """This server cannot run a function until an operator has registered or installed something."""


class Registration(Struct, frozen=True):
    """A registered function or procedure: its signature, its right, and its pickled code."""

    name: str
    procedure: bool
    inputs: Fields
    more_inputs: bool  # a scalar function takes any number of further arguments
    defaults: tuple[Any, ...]  # the default values of the last parameters
    outputs: Fields  # a procedure's result columns
    reads: bool  # the function queries the graph through its first parameter
    description: str
    python: str
    code: bytes
    right: Right  # the right required to call it
    writes: bool = False  # a procedure's queries may write
    is_outdated: bool = False  # another source text has since been registered from another Python

    @property
    def interface(self) -> tuple[object, ...]:
        """Return the parts that must be equal on all servers: how it is called, and by whom."""
        arguments = len(self.inputs), len(self.defaults), self.more_inputs
        return self.procedure, arguments, self.outputs, self.right, self.writes

    def load(self) -> Callable[..., Any]:
        """Unpickle the function. Raises ``FunctionUnavailable`` if this server cannot."""
        if self.python != PYTHON:
            raise FunctionUnavailable(
                f"`{self.name}` was registered from Python {self.python} and this server runs "
                f"{PYTHON}: register it again from a program that runs {PYTHON}."
            )
        try:
            function: Callable[..., Any] = pickled_names.loads(self.code)
        except BaseException as error:  # most often a module that is not installed here
            raise FunctionUnavailable(
                f"`{self.name}` cannot be loaded on this server: {type(error).__name__}: {error}"
            ) from error
        return function


def check_name(name: str) -> str:
    """Return a function's name if Cypher can call it. Otherwise raise ``ValueError``."""
    if not _NAME.match(name) or len(name.encode()) > NAME_BYTES_MAX:
        raise ValueError(f"{name!r} is not a function name: use one such as my.function")
    return name


def make_registration(
    function: Callable[..., Any],
    name: str | None,
    columns: Sequence[str] | Mapping[str, type] | None,
    right: str = Right.READ.value,
) -> tuple[str, bytes]:
    """Serialize a function, and return its name and its registration.

    Raises ``ValueError`` if Cypher cannot call it, and ``TypeError`` if it cannot be pickled.
    """
    name = check_name(str(name or getattr(function, "__name__", "")))
    rights = [each.value for each in Right]
    if right not in rights:
        raise ValueError(f"{right!r} is not a right: use one of {', '.join(rights)}")
    procedure = columns is not None or inspect.isgeneratorfunction(function)
    inputs, defaults, more, reads = _inspect_signature(function, name, procedure)
    if columns is None:
        columns = ["value"] if procedure else []
    hints: Mapping[str, Any] = columns if isinstance(columns, Mapping) else {}
    record = {
        "name": name,
        "procedure": procedure,
        "inputs": inputs,
        "more": more,
        "defaults": defaults,
        "outputs": [[column, _CYPHER_TYPES.get(hints.get(column), "any")] for column in columns],  # type: ignore[arg-type]
        "reads": reads,
        "writes": procedure and reads and right == Right.WRITE.value,
        "description": (inspect.getdoc(function) or "").partition("\n")[0],
        "python": PYTHON,
        "source": _source_digest(function),
    }
    if right == Right.READ.value:
        record["code"] = _pickle_function(function)
    else:
        # Store the code under another key. A server of format 3, which does not check this right,
        # then refuses the registration instead of letting everybody call the function.
        record["restricted"] = {"right": right, "code": _pickle_function(function)}
    return name, _PACKER.pack(record)


def _inspect_signature(
    function: Callable[..., Any], name: str, procedure: bool
) -> tuple[list[list[str]], list[Any], bool, bool]:
    """Inspect a function: its inputs, defaults, whether it is variadic and reads the graph."""
    try:
        hints = get_type_hints(function, format=Format.FORWARDREF)
    except Exception:  # the annotations cannot be resolved outside their module
        hints = {}
    signature = inspect.signature(function, annotation_format=Format.FORWARDREF)
    parameters = list(signature.parameters.values())
    has_graph = bool(parameters) and parameters[0].name == READER
    reads = has_graph and (procedure or _uses_query(function))
    inputs = []
    defaults = []
    more = False
    # A scalar function keeps ``graph`` among its inputs, because a call may still pass it.
    for parameter in parameters[1:] if procedure and reads else parameters:
        if parameter.kind is parameter.VAR_POSITIONAL and not procedure:
            more = True
        elif parameter.kind in (parameter.POSITIONAL_ONLY, parameter.POSITIONAL_OR_KEYWORD):
            inputs.append([parameter.name, _CYPHER_TYPES.get(hints.get(parameter.name), "any")])  # type: ignore[arg-type]
            if parameter.default is not parameter.empty:
                defaults.append(parameter.default)
        elif parameter.default is parameter.empty and parameter.kind is parameter.KEYWORD_ONLY:
            raise ValueError(
                f"{name} has the parameter {parameter.name}, which is keyword-only, but Cypher "
                "passes arguments by position"
            )
    return inputs, defaults, more, reads


def _uses_query(function: Callable[..., Any]) -> bool:
    """Whether a function's code names the attribute ``query``, which no Cypher value has."""
    pending = [getattr(inspect.unwrap(function), "__code__", None)]
    while pending:
        if inspect.iscode(code := pending.pop()):
            if "query" in code.co_names:
                return True
            pending += code.co_consts  # nested functions and comprehensions
    return False


class _Pickler(cloudpickle.Pickler):  # type: ignore[misc]
    """Leaves out annotations that name what only type checkers import. cloudpickle reads them."""

    def reducer_override(self, obj: Any) -> Any:
        try:
            return super().reducer_override(obj)
        except NameError, AttributeError, TypeError:
            if not isinstance(obj, FunctionType):
                raise
        plain = FunctionType(
            obj.__code__, obj.__globals__, obj.__name__, obj.__defaults__, obj.__closure__
        )
        for name in ("__dict__", "__doc__", "__kwdefaults__", "__module__", "__qualname__"):
            setattr(plain, name, getattr(obj, name))
        return super().reducer_override(plain)


def _pickle_function(function: Callable[..., Any]) -> bytes:
    """Pickle a function by value, so that servers need not have its module."""
    module = sys.modules.get(getattr(function, "__module__", None) or "")
    is_users_module = module is not None and "site-packages" not in (
        getattr(module, "__file__", None) or ""
    )
    by_value = is_users_module and module.__name__ not in (*sys.stdlib_module_names, "__main__")  # type: ignore[union-attr]
    if by_value:
        cloudpickle.register_pickle_by_value(module)
    try:
        _Pickler(file := io.BytesIO()).dump(function)
    finally:
        if by_value:
            cloudpickle.unregister_pickle_by_value(module)
    return file.getvalue()


def _source_digest(function: Callable[..., Any]) -> str:
    """A digest of a function's source text; empty if that is not available."""
    try:
        return hashlib.sha256(inspect.getsource(function).strip().encode()).hexdigest()[:16]
    except Exception:  # it has no file, or the file has changed
        return ""


def read_registration(record: bytes) -> Registration:
    """Decode a registration, for this version of Python if it has code for that.

    Raises ``ValueError`` if it is malformed.
    """
    try:
        outer = _unpacked(record)
        value = outer.get("others", {}).get(PYTHON, outer)
        return _to_registration(value, outer.get("newest_source", ""))
    except (KeyError, TypeError, AttributeError, BoltError) as error:
        raise ValueError(
            f"the registration of a user-defined function is damaged: {error!r}"
        ) from error


def joined_registration(stored: bytes, new: bytes) -> bytes:
    """Add to a new registration the stored code for other Pythons, if it has the same interface."""
    try:
        if read_registration(stored).interface != read_registration(new).interface:
            return new
    except ValueError:
        return new
    outer = _unpacked(stored)
    outer.pop("newest_source", None)
    newest = _unpacked(new)
    # The outer record is that of this server's Python if there is one, and else the newest. The
    # records for the other versions are nested in it, under ``others``.
    by_python = outer.pop("others", {}) | {outer["python"]: outer, newest["python"]: newest}
    outer = by_python.pop(PYTHON if PYTHON in by_python else newest["python"])
    if not by_python:
        return new
    return _PACKER.pack({**outer, "others": by_python, "newest_source": newest.get("source", "")})


def _unpacked(record: bytes) -> dict[str, Any]:
    return dict(unpack(record, 0, RESULTS)[0])


def _to_registration(value: Mapping[str, Any], newest_source: str) -> Registration:
    body = value.get("restricted") or {"right": Right.READ.value, "code": value["code"]}
    return Registration(
        str(value["name"]),  # not checked, since each Python knows other letters
        bool(value["procedure"]),
        _fields(value["inputs"]),
        bool(value["more"]),
        tuple(value["defaults"]),
        _fields(value["outputs"]),
        bool(value["reads"]),
        str(value["description"]),
        str(value["python"]),
        bytes(body["code"]),
        Right(body["right"]),
        bool(value.get("writes")),
        bool(newest_source) and value.get("source", "") not in ("", newest_source),
    )


def _fields(value: Any) -> Fields:
    return tuple((str(name), str(kind)) for name, kind in value)
