"""Packages that only some methods of the handle need, and that ``rayft`` does not install."""

from __future__ import annotations

from importlib import import_module
from typing import Any

from rayft.actors.errors import RayftError

__all__ = ["MissingPackageError", "needed"]


class MissingPackageError(RayftError, ImportError):
    """A method needs a package that is not installed. Nothing was done."""


def needed(name: str) -> Any:
    """A module of such a package. Raises ``MissingPackageError``, which names the remedy."""
    try:
        return import_module(name)
    except ImportError as error:
        raise MissingPackageError(
            f"This needs the package {name}, which cannot be imported ({error}). Install it "
            "with the others that rayft uses for data: pip install 'rayft[data]'"
        ) from None
