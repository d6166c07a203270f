"""Adds warnings, a progress indicator and short tracebacks to the queries of the user's program.

The public query methods are decorated with ``with_feedback``. It shows the server's warnings
(``display/warned.py``) and the elapsed time of a long statement (``display/running.py``), and ends
the traceback of a refused statement in the program's own line. Statements that the handle
generates, such as those of an import, bypass all of this.
"""

from __future__ import annotations

import inspect
import sys
from collections.abc import Callable, Iterator, Mapping
from functools import wraps
from itertools import islice, pairwise
from typing import Any, Final, cast

from rayft.client.display.running import indicator, is_watched
from rayft.client.errors import QueryError
from rayft.client.parameters import ParameterError
from rayft.graph.cypher.parser.lexer import placed_tokens
from rayft.graph.cypher.parser.scripts import split_script
from rayft.graph.errors import CypherSyntaxError

# The label prefix of the handle's bookkeeping nodes. Most graphs lack these labels, so warnings
# about statements that use them are suppressed.
_OWN_LABEL: Final = "Rayft"


def with_feedback[F: Callable[..., Any]](method: F) -> F:
    """Decorate a method ``(self, text, parameters, /, ...)`` that returns a ``Result``."""
    parameters = inspect.signature(method).parameters.values()
    own = [one.name for one in parameters if one.kind is one.KEYWORD_ONLY]

    @wraps(method)
    def blocking(self: Any, text: str, /, *more: Any, **keywords: Any) -> Any:
        try:
            if is_watched():
                with indicator():
                    result = method(self, text, *more, **keywords)
            else:
                result = method(self, text, *more, **keywords)
        except Exception as error:
            _explain(error, text, more, [name for name in own if name in keywords])
            raise  # a bare raise adds no frame to the traceback
        if not _has_own_label(text):
            result._report(text, sys._getframe().f_back)
        return result

    @wraps(method)
    async def awaited(self: Any, text: str, /, *more: Any, **keywords: Any) -> Any:
        try:
            if is_watched():
                with indicator():
                    result = await method(self, text, *more, **keywords)
            else:
                result = await method(self, text, *more, **keywords)
        except Exception as error:
            _explain(error, text, more, [name for name in own if name in keywords])
            raise
        if not _has_own_label(text):
            result._report(text, sys._getframe().f_back)
        return result

    return cast(F, awaited if inspect.iscoroutinefunction(method) else blocking)


def _has_own_label(text: str) -> bool:
    """Whether a statement names one of the labels of Rayft's bookkeeping nodes."""
    return _OWN_LABEL in text and any(
        before == ":" and name.startswith(_OWN_LABEL) for before, name in pairwise(_tokens(text))
    )


def _tokens(text: str) -> Iterator[str]:
    return (written for _, written in placed_tokens(text))


def _explain(error: Exception, text: str, more: tuple[Any, ...], options: list[str]) -> None:
    """Add handle-specific advice to an error, and drop the handle's frames from its traceback."""
    given = more[0] if more and isinstance(more[0], Mapping) else {}
    for name in options:
        if name not in given and f"${name}" in _tokens(str(text)):
            _add(
                error,
                f"{name}= is an argument of the method itself, not a query parameter. Pass "
                f"${name} in a dictionary: query(text, {{{name!r}: ...}}).",
            )
    if isinstance(error, QueryError | ParameterError):
        is_syntax = isinstance(error, QueryError) and error.code == CypherSyntaxError.code
        if is_syntax and len(list(islice(split_script([text]), 2))) > 1:
            error.add_note("Database.run_script runs several statements.")
        error.__traceback__ = None


def _add(error: Exception, remedy: str) -> None:
    """Add a remedy to an error: to the message of a missing parameter, and else as a note."""
    if isinstance(error, QueryError) and error.code.endswith(".ParameterMissing"):
        error.message = f"{error.message.rstrip('.')}. {remedy}"
        error.args = (error.message,)
    else:
        error.add_note(remedy)
