"""Full disks, and the erasure of deleted values."""

import re

import pytest
from neo4j.exceptions import TransientError

from rayft.actors.base import limits
from rayft.actors.database.server.repair import erasure
from tests.servers.life.disks import leave_free
from tests.servers.life.life import Life, step
from tests.servers.life.steps.data import create_in, delete_node

# The reserve is made small, so that little data frees a disk.
_RESERVE_BYTES = 2**20
_BALLAST = "UNWIND range(1, 1000) AS i CREATE ({text: $text + i})"


@step(1)
def fill_and_free_disks(life: Life) -> None:
    site = life.site
    life.run("CREATE DATABASE ballast")
    life.run(_BALLAST, "ballast", text="x" * 1000)
    create_in(life, "neo4j")  # its blocks share a file with the ballast
    site.checkpoint(*site.running)
    site.skip(0)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(limits, "DISK_FREE_BYTES_MIN", _RESERVE_BYTES)
        for part in (0.9, 0.45):  # at first, the servers find some space by themselves
            free = int(part * _RESERVE_BYTES)
            site.do(lambda free=free: [leave_free(one, free) for one in site.servers])
            site.skip(1.5)
        assert site.status().refused_writes == "all"
        with pytest.raises(TransientError, match="nearly full"):
            life.run("CREATE ()", "neo4j")
        delete_node(life)
        life.run("ALTER DATABASE ballast SET OPTION pastLimit '1MB'")
        if life.rng.random() < 0.5:
            life.run("MATCH (n) DELETE n", "ballast")
        else:
            life.run("STOP DATABASE ballast")
            life.run("DROP DATABASE ballast")
        site.until(lambda: not site.status().refused_writes, "free space")
        create_in(life, "neo4j")
        life.run("DROP DATABASE ballast IF EXISTS")
        for server in site.servers:
            del server.disk.free_bytes
        site.skip(0.2)


@step(1.5)
def erase_deleted_data(life: Life) -> None:
    """No file has a deleted text afterwards, unless the statement names what holds it."""
    site, model = life.site, life.model
    if life.rng.random() < 0.6:
        for name, database in model.databases.items():
            while database.branches:
                life.run(f"DROP BRANCH {database.branches.popitem()[0]} FROM {name}")
            if database.keeps_past:
                life.run(f"ERASE PAST OF {name}")
                database.past.clear()
    with site.hurrying(), pytest.MonkeyPatch.context() as patch:
        patch.setattr(erasure, "ARCHIVE_SECONDS", 0.0)  # nobody archives during this step
        rows = life.run("ERASE DELETED DATA")
    life.story.append(f"    {rows}")
    holders = {(kind, name) for kind, name, _ in rows}
    certain = {("server", str(one.id)) for one in site.servers if not one.alive}
    certain |= {("branch", name) for name in model.graphs() if "@" in name}
    certain |= {("past", name) for name, one in model.databases.items() if one.past}
    possible = {("past", name) for name, one in model.databases.items() if one.keeps_past}
    possible |= {("captured changes", name) for name in model.databases}
    possible |= {(kind, name) for kind, name, remedy in rows if "archived" in remedy}
    assert certain <= holders <= certain | possible, rows
    if all(kind == "server" for kind, _ in holders):
        live = {node.text for _, graph in model.graphs().values() for node in graph.values()}
        for server in (one for one in site.servers if ("server", str(one.id)) not in holders):
            for path, data in site.do(server.disk.files.copy).items():
                left = {text.decode() for text in re.findall(rb"<text \d+>", data)} - live
                assert not left, f"{path} of server {server.id} has {left}"
