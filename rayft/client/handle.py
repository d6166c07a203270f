"""Unpickles a handle, for example in a Ray task that got one as an argument.

``Database.__reduce__`` pickles the database's location, the bookmark and the handle's options.
``_reconnected`` builds a new handle from those. Stored pickles refer to this module and this
function by name, so neither may be renamed.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from rayft._lazy_modules import import_lazily
from rayft.client.base_handle import BaseHandle
from rayft.client.connection_pool import ConnectionPool, DirectoryPlace
from rayft.client.discovery import Place


def _reconnected(
    place: Place,
    bookmark: int,
    name: str | None = None,
    user: str = "",
    metadata: Mapping[str, Any] | None = None,
) -> BaseHandle:
    pool = place.new_pool() if isinstance(place, DirectoryPlace) else ConnectionPool(place)
    # Like any class in a pickle, this one is found by its public name.
    database: BaseHandle = import_lazily("rayft").Database._made(pool, name)
    database.bookmark = bookmark
    database._runner.impersonated = user
    database._runner.metadata = metadata or {}
    return database
