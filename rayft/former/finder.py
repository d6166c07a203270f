"""Finds the top-level modules that pickles of releases 0.1.0 and 0.2.0 name."""

import os
import sys
from collections.abc import Sequence
from importlib.machinery import ModuleSpec, PathFinder
from types import ModuleType

__all__ = ["FormerNames"]

_PACKAGES = ("actors", "graph")


class FormerNames:
    """A finder for ``sys.meta_path``, which answers only for names that no other finder knows."""

    def find_spec(
        self, name: str, path: Sequence[str] | None = None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        package = name.rpartition(".")[0]
        if (package or name) not in _PACKAGES:
            return None
        for later in sys.meta_path[sys.meta_path.index(self) + 1 :]:
            if hasattr(later, "find_spec") and (spec := later.find_spec(name, path, target)):
                return spec
        if not package:
            return ModuleSpec(name, None, is_package=True)
        # A user's package gets no modules of ours. A folder without ``__init__.py`` does, because
        # it may be no package at all, such as the directory of ``rayft.open("graph")``.
        if getattr(sys.modules.get(package), "__file__", None):
            return None
        spec = PathFinder.find_spec(name, [os.path.join(os.path.dirname(__file__), package)])
        return spec if spec and spec.origin else None  # these releases' pickles name no subpackage
