"""Loads the libraries for data frames only when they are first used.

pyarrow is always installed but slow to import, so it is a ``LazyModule``. Others, such as pandas
and NetworkX, are optional: ``needed`` imports one, or raises an error that says how to install it.
"""

from importlib import import_module
from typing import Any

from rayft._lazy_modules import LazyModule
from rayft.actors.base.errors import RayftError

arrow: Any = LazyModule("pyarrow")
compute: Any = LazyModule("pyarrow.compute")
parquet: Any = LazyModule("pyarrow.parquet")


class MissingPackageError(RayftError, ImportError):
    """A method needs a package that is not installed. Nothing was done."""


def needed(name: str) -> Any:
    """Import an optional package. Raises ``MissingPackageError``, which says how to install it."""
    try:
        return import_module(name)
    except ImportError as error:
        # Suggest the package itself, not the extra: Rayft is not on a package index, so pip could
        # not resolve ``rayft[data]``.
        package = "'ray[data]'" if name == "ray.data" else name.partition(".")[0]
        raise MissingPackageError(
            f"This needs the package {name}, which cannot be imported ({error}). It is optional "
            f"(the extra rayft[data]). Install it: pip install {package}"
        ) from None
