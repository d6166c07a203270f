"""Finds the registered functions that this server cannot run, for ``status``.

No user's code is run for that. Code that kills its process when it is loaded would otherwise stop
all servers at every start.
"""

import io
import pickle
import sys
from collections.abc import Iterator, Mapping
from contextlib import suppress
from importlib.util import find_spec
from math import inf
from typing import Any

from rayft.actors.database.execution import user_code

# The interval at which the functions' modules are looked for, which an operator may install.
LOOK_SECONDS = 10.0
# The time for which a function is reported after a call has found it unavailable.
FAILURE_SECONDS = 60.0
# Old releases pickled Rayft's own classes under these names (``pickled_names.py``).
_FORMER_PACKAGES = frozenset({"actors", "graph"})


class FunctionHealth:
    """Finds and reports the problems that this server has with its registered functions."""

    def __init__(self, records: Mapping[str, bytes], *, are_allowed: bool) -> None:
        self._records = records
        self._are_allowed = are_allowed
        # The problems that only a registration ends.
        self._lasting_problems: dict[str, str] | None = None
        self._packages: dict[str, list[str]] = {}  # what each function imports when it is loaded
        self._missing_modules: dict[str, str] = {}
        self._next_check_at = -inf

    def warnings(self, now: float, failed_at: Mapping[str, float]) -> list[str]:
        """Describe each problem. ``failed_at`` says when calls have found functions unavailable."""
        if self._lasting_problems is None:
            self._lasting_problems = {
                name: text for name in self._records if (text := self._lasting_problem_of(name))
            }
        if now >= self._next_check_at:
            self._next_check_at = now + LOOK_SECONDS
            self._missing_modules = dict(self._missing_packages())
        failed = [name for name, at in list(failed_at.items()) if now - at < FAILURE_SECONDS]
        problems = dict.fromkeys(failed, "cannot run: it cannot be loaded, or an import fails")
        problems |= self._missing_modules | self._lasting_problems
        return [f"the function `{name}` {text}" for name, text in sorted(problems.items())]

    def _lasting_problem_of(self, name: str) -> str:
        if not self._are_allowed:
            return "cannot run without --allow_user_functions"
        try:
            registration = user_code.read_registration(self._records[name])
        except ValueError:
            return "cannot run: this server cannot read its signature (register it again)"
        python = user_code.PYTHON
        if registration.python != python:
            return f"cannot run on Python {python} (register it from a program that runs {python})"
        self._packages[name] = _packages_of(registration.code)
        if registration.is_outdated:
            return (
                f"has older code for Python {python} than for another version (register it again "
                f"from a program that runs {python})"
            )
        return ""

    def _missing_packages(self) -> Iterator[tuple[str, str]]:
        for name, packages in self._packages.items():
            if missing := [one for one in packages if not _is_installed(one)]:
                yield name, f"cannot run without the module {', '.join(missing)} (install it)"


def _is_installed(package: str) -> bool:
    try:
        return package in sys.modules or find_spec(package) is not None
    except ImportError, ValueError:
        return False


def _packages_of(code: bytes) -> list[str]:
    """The top-level modules that unpickling ``code`` would import."""
    reader = _ImportReader(code)
    with suppress(Exception):  # a placeholder did not fit, so later imports stay unknown
        reader.load()
    return sorted({module.partition(".")[0] for module in reader.modules} - _FORMER_PACKAGES)


class _Placeholder:
    """Stands for every class, function and object in a pickle."""

    def __init__(self, *arguments: Any, **keywords: Any) -> None:
        pass

    def __call__(self, *arguments: Any) -> type[_Placeholder]:
        return _Placeholder

    __setstate__ = __setitem__ = append = extend = __call__


class _ImportReader(pickle.Unpickler):
    """Reads a pickle with placeholders, so that nothing is imported or called."""

    def __init__(self, code: bytes) -> None:
        super().__init__(io.BytesIO(code))
        self.modules: set[str] = set()

    def find_class(self, module: str, name: str) -> Any:
        self.modules.add(module)
        # cloudpickle stores a module as a call of ``subimport``.
        return self.modules.add if name == "subimport" else _Placeholder
