"""Detects whether the program runs in a notebook, and writes output below the running cell.

IPython is used only if it is already imported.
"""

from __future__ import annotations

import sys
from typing import Any, Final

# Without these classes, Jupyter typesets text between two dollar signs as a formula.
NO_FORMULAS: Final = 'class="tex2jax_ignore mathjax_ignore"'


def notebook_cell() -> int | None:
    """Return the execution count of the running cell, or None outside a notebook."""
    shell: Any = getattr(sys.modules.get("IPython"), "get_ipython", lambda: None)()
    return int(shell.execution_count) if hasattr(shell, "kernel") else None


class CellOutput:
    """An output below the running cell, which appears when it is first shown."""

    def __init__(self) -> None:
        self._display: Any = None

    def show(self, text: str, html: str) -> None:
        """Replace the output with ``html``, or with ``text`` where HTML cannot be shown."""
        forms = {"text/plain": text, "text/html": html}
        if self._display is None:
            self._display = sys.modules["IPython"].display.display(forms, raw=True, display_id=True)
        else:
            self._display.update(forms, raw=True)

    def clear(self) -> None:
        if self._display is not None:
            self.show("", "")
