"""Imports ``kernels.py`` only when the first kernel is needed, because it loads pyarrow."""

from typing import TYPE_CHECKING

from rayft._lazy_modules import LazyModule

if TYPE_CHECKING:
    from rayft.graph.cypher.functions import kernels
else:
    kernels = LazyModule("rayft.graph.cypher.functions.kernels")

__all__ = ["kernels"]
