"""The part of ``Database`` that branches, samplers and Datasets use.

Their modules depend on this protocol, because ``handle.py`` imports them.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Protocol

from rayft.client.asynchronous import Aside
from rayft.client.handle_result import Result
from rayft.client.query_runner import QueryRunner

# How long a transaction is retried after retryable errors.
RETRY_SECONDS_MAX = 30.0


class Handle(Protocol):
    """A handle to a database. ``Database`` documents the members."""

    _aside: Aside
    _runner: QueryRunner

    @property
    def name(self) -> str | None: ...

    def use(self, name: str | None) -> Handle: ...

    def query(
        self, text: str, parameters: Mapping[str, Any] | None = None, /, **more: Any
    ) -> Result: ...
