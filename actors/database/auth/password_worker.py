"""Hashes passwords in a single thread, so that hashing uses at most one core.

Any client can make a gateway compute a hash, and a server on that machine needs the other cores.
"""

from __future__ import annotations

import asyncio

from rayft.actors.base.thread_pool import ThreadPool
from rayft.actors.database.auth import passwords

__all__ = ["hash_aside", "matches_aside"]

_THREAD = ThreadPool(1, "passwords")


async def hash_aside(password: str) -> str:
    """Hash a password in the hashing thread, without blocking the event loop."""
    loop = asyncio.get_running_loop()
    return await loop.run_in_executor(_THREAD, passwords.hash_password, password)


async def matches_aside(password: str, kept: str) -> bool:
    """Check a password in the hashing thread, without blocking the event loop."""
    loop = asyncio.get_running_loop()
    return await loop.run_in_executor(_THREAD, passwords.matches, password, kept)
