"""Checks the marks of ``rayft.actors.base.confinement``, by wrapping the marked methods.

Each thread has a current place: the lane whose step it runs, the loop, or a name that the simulator
gives to a task. A call from another place than the marked one raises ``WrongThread``.

Only the product can be at fault. A test may call any method from any thread, also from a callback
within a step. So a call passes if code of a test stands between it and the start of its place.
"""

import sys
import threading
from collections.abc import Callable, Iterator
from functools import cache, wraps
from importlib import import_module
from inspect import isfunction
from pathlib import Path
from types import FrameType
from typing import Any

from rayft.actors.base.confinement import LOOP, MARK

# These modules import all others that have marks.
_ROOTS = (
    "database.server.assembly",
    "database.state_machine.embedded_replicas.feed",
    "database.state_machine.forks.reverting",
    "upgrade.zones.leader",
)
_PACKAGE = "rayft.actors."
_TESTS = str(Path(__file__).parents[1])
# The place of a server's construction, during which no lane runs yet.
_BUILDING = "building"


class WrongThread(BaseException):
    """A confined method was called from elsewhere. No handler of ``Exception`` hides this error."""


class _Current(threading.local):
    place: str | None = None


_current = _Current()


def run_in(place: str, function: Callable[..., Any], /, *arguments: Any, **keywords: Any) -> Any:
    """Call a function with ``place`` as the current place of this thread."""
    before = _current.place
    _current.place = place
    try:
        return function(*arguments, **keywords)
    finally:
        _current.place = before


def _is_products_call(frame: FrameType | None) -> bool:
    """Whether the product alone has led to a call, since its place or its thread began."""
    is_products_thread = False
    while frame is not None:
        code = frame.f_code
        if code is run_in.__code__:
            return True
        if code.co_filename.startswith(_TESTS) and code.co_filename != __file__:
            return False
        if (module := frame.f_globals.get("__name__", "")) != "threading":
            # The outermost frame is the thread's target, and decides.
            is_products_thread = module.startswith("rayft.")
        frame = frame.f_back
    return is_products_thread


def _checked(method: Callable[..., Any], lane: str) -> Callable[..., Any]:
    @wraps(method)
    def checked(*arguments: Any, **keywords: Any) -> Any:
        place = _current.place
        if place != lane and place != _BUILDING and _is_products_call(sys._getframe(1)):
            caller = place or f"the thread {threading.current_thread().name}"
            raise WrongThread(f"{method.__qualname__} is confined to {lane}; {caller} called it")
        return method(*arguments, **keywords)

    return checked


def confined_methods(kind: type) -> Iterator[tuple[str, str]]:
    """The name and the lane of each confined method that a class defines."""
    of_class = vars(kind).get(MARK)
    for name, method in list(vars(kind).items()):
        default = None if name.startswith("_") else of_class
        if isfunction(method) and (lane := getattr(method, MARK, default)):
            yield name, lane


def server_classes() -> Iterator[type]:
    """The classes whose marks are checked."""
    for root in _ROOTS:
        import_module(_PACKAGE + root)
    for name, module in list(sys.modules.items()):
        for value in list(vars(module).values()) if name.startswith(_PACKAGE) else ():
            if issubclass(type(value), type) and value.__module__ == name:
                yield value


def _enter(kind: type, name: str, place_of: Callable[[Any], str]) -> None:
    method = vars(kind)[name]

    @wraps(method)
    def entering(self: Any, *arguments: Any, **keywords: Any) -> Any:
        return run_in(place_of(self), method, self, *arguments, **keywords)

    setattr(kind, name, entering)


@cache
def check_confinement() -> None:
    """Check the marks in this process from now on. No server may be running yet."""
    for kind in set(server_classes()):
        for name, lane in confined_methods(kind):
            setattr(kind, name, _checked(vars(kind)[name], lane))
    assembly = import_module(_PACKAGE + _ROOTS[0])
    _enter(assembly.Lane, "run", lambda lane: lane.name)
    _enter(assembly.Assembly, "turn", lambda _: LOOP)
    _enter(assembly.Assembly, "__init__", lambda _: _BUILDING)
