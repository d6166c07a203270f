"""Lets the caller stop the parsing, analysis and planning of a long statement.

These stages are pure, and their many functions pass no budget around. So their loops call
``count_work``, and the caller's check is found in a context variable.
"""

from collections.abc import Callable, Iterator
from contextvars import ContextVar

from msgspec import Struct

from rayft.graph.errors import LimitError

# The work for one node of an expression.
EXPRESSION_WORK = 1 / 16
_TOKENS_PER_UNIT = 64
_UNCOUNTED_CHARS_MAX = 4_096
# The units of work between two checks. An ordinary statement is planned without any check.
_WORK_PER_CHECK = 256


class _Supervisor(Struct):
    check: Callable[[], None]
    work: float = 0


_SUPERVISOR: ContextVar[_Supervisor | None] = ContextVar("planning", default=None)


def supervised[T](check: Callable[[], None], plan: Callable[[], T]) -> T:
    """Call ``plan``. If that takes long, call ``check`` now and then, which may raise."""
    token = _SUPERVISOR.set(_Supervisor(check))
    try:
        return plan()
    finally:
        _SUPERVISOR.reset(token)


def refuse_long_planning() -> None:
    """The check of a caller that has time only for an ordinary statement."""
    raise LimitError("The statement's planning takes long.")


def count_work(units: float = 1) -> None:
    """Count work, in units of about one step of a plan. Raises what the caller's check raises."""
    if (supervisor := _SUPERVISOR.get()) is not None:
        supervisor.work += units
        if supervisor.work >= _WORK_PER_CHECK:
            supervisor.work = 0
            supervisor.check()


def counted_tokens[T](tokens: Iterator[T], text: str) -> Iterator[T]:
    """Count the work for the tokens of ``text`` while they are read, if there can be many."""
    return tokens if len(text) <= _UNCOUNTED_CHARS_MAX else _counted(tokens)


def _counted[T](tokens: Iterator[T]) -> Iterator[T]:
    for number, token in enumerate(tokens):
        if not number % _TOKENS_PER_UNIT:
            count_work()
        yield token
