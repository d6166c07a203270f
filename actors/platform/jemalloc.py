"""Starts a program with the jemalloc that Ray ships for its own processes on Linux.

The ``malloc`` of glibc searches free lists, so it gets slower as the heap fragments. A server's
heap is large and long-lived. jemalloc keeps free blocks by size class, and takes the same time in
any heap.
"""

import os
import re
import shutil
from importlib.util import find_spec
from pathlib import Path

# See jemalloc(3).
_OPTIONS = (
    "narenas:1",  # one arena is enough, since only one thread runs Python at a time
    # Thread caches cannot be trimmed, so they keep only a few freed blocks, of up to 4 KiB.
    "tcache_nslots_small_max:40",
    "lg_tcache_max:12",
    # Return free pages to the system after 2 s, because gateways never trim their heap.
    "dirty_decay_ms:2000",
    f"oversize_threshold:{32 * 2**20}",  # reuse the pages of arrays below this size, as glibc does
    # jemalloc never frees a slab's metadata. With one-page slabs, a large query would permanently
    # leave 3% of its memory behind.
    "slab_sizes:1-512:8",
)


def shipped_with_ray() -> str | None:
    """The path of Ray's jemalloc, found without the cost of importing Ray."""
    found = find_spec("ray")
    if found is None or found.origin is None:
        return None
    return str(Path(found.origin).with_name("core") / "libjemalloc.so")


def with_jemalloc(command: list[str], shipped: str | None) -> list[str]:
    """Wrap ``command`` so that it preloads the jemalloc at the path ``shipped``, if possible.

    As for Ray's own processes, ``RAY_JEMALLOC_LIB_PATH`` names another library, or none if it is
    empty, and the command is unchanged if the operator has set ``LD_PRELOAD``.
    """
    library = os.environ.get("RAY_JEMALLOC_LIB_PATH", shipped)
    env = shutil.which("env", path=os.defpath)
    if not env or not library or "LD_PRELOAD" in os.environ or not Path(library).is_file():
        return command
    if re.search(r"[ :]", library) or "=" in command[0]:  # ld.so and env cannot quote these
        return command
    return [env, f"LD_PRELOAD={library}", f"MALLOC_CONF={','.join(_OPTIONS)}", *command]
