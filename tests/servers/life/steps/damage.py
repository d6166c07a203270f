"""Damaged blocks, with and without a good copy."""

from contextlib import suppress

import pytest
from neo4j.exceptions import DatabaseError, TransientError

from rayft.actors.database.storage.block_files import file_name
from rayft.cli.backup_commands import backup, restore
from tests.servers.life.disks import damaged_places, flip, places_of, scrub
from tests.servers.life.life import Life, require, step
from tests.servers.life.steps.data import create_in
from tests.servers.life.steps.servers import start_all


def _restart_with_flips(
    life: Life, victims: dict[int, str], *, in_top: bool = False, keeps_parity: bool = False
) -> None:
    """Stop all servers, flip a bit in the database that ``victims`` names for each, and start."""
    site = life.site
    site.settle()
    for server in site.running:
        site.kill(server)
    for server in site.servers:
        if places := places_of(server, victims[server.id], whole=not in_top):
            place = places[0] if in_top else places[int(life.rng.random() * len(places))]
            life.story.append(f"    server {server.id}: {victims[server.id]} {place[1:]}")
            flip(server, place, life.rng, keeps_parity=keeps_parity)
    start_all(life)


def _await_repair(life: Life) -> None:
    site = life.site

    def is_repaired() -> bool:
        return not any(damaged_places(one) or one.machine.damage for one in site.servers)

    for server in site.servers:
        scrub(server)
    site.until(lambda: site.do(is_repaired), "the repair of all files")


@step(2)
def damage_all_servers(life: Life) -> None:
    """Each server loses a block, and each database stays whole on one of them at least."""
    site, names = life.site, list(life.model.databases)
    require(len(site.running) == 3 and len(names) > 1)
    life.rng.shuffle(names)
    victims = dict(zip(site.running, 2 * names, strict=False))
    for server, name in victims.items():  # so that the checkpoints are of different moments
        if life.rng.random() < 0.7:
            site.checkpoint(server)
            create_in(life, name)
    _restart_with_flips(life, victims)
    for server, name in victims.items():
        with suppress(TransientError):
            assert site.graph(name, server=server) == life.model.databases[name].graph
    _await_repair(life)


@step(1.5)
def damage_one_database_everywhere(life: Life) -> None:
    """Each server has a flipped bit in the same database, perhaps in a block that it alone has."""
    site, name = life.site, life.choose(life.model.databases)
    require(len(site.running) == len(site.servers))
    for server in site.running:
        create_in(life, name)
        site.checkpoint(server)
    _restart_with_flips(life, dict.fromkeys(site.running, name), keeps_parity=True)
    _await_repair(life)


@step(1)
def damage_all_manifests(life: Life) -> None:
    """Each server loses its manifest. One of three loses a file of blocks, too."""
    site = life.site
    require(len(site.running) == len(site.servers))
    create_in(life, "neo4j")
    site.checkpoint(*site.running)
    for server in site.servers:
        site.kill(server.id)
        server.disk.truncate(
            f"snapshots/{server.assembly.snapshots.newest()}", life.rng.randrange(99)
        )
    if len(site.servers) > 1:
        server = life.choose(site.servers)
        files = sorted(server.assembly.snapshots.blocks.base.files)
        server.disk.remove(f"snapshots/{file_name(files[int(life.rng.random() * len(files))])}")
    start_all(life)
    _await_repair(life)


@step(1)
def await_the_last_good_copy(life: Life) -> None:
    """Two servers lose a database, and go on for some checkpoints before the third is back."""
    site, names = life.site, list(life.model.databases)
    require(len(site.running) == 3 and len(names) > 1)
    name, other = life.rng.sample(names, 2)
    site.checkpoint(*site.running)
    site.kill(life.choose(site.running))
    site.skip(1.5)
    create_in(life, name)
    site.checkpoint(*(damaged := site.running))
    for server in map(site.cluster.servers.__getitem__, damaged):
        site.kill(server.id)
        flip(server, places_of(server, name, whole=False)[0], life.rng)
    site.start(*damaged)
    for server in damaged:
        scrub(site.cluster.servers[server])
    site.until(lambda: "Start server" in str(site.status().problems), "a status that names it")
    for _ in range(6):
        create_in(life, other)
    site.checkpoint(*damaged)
    start_all(life)
    _await_repair(life)


@step(1)
def lose_database_and_restore(life: Life) -> None:
    """No server has a good copy. Only that database is down, until its backup is restored."""
    site, databases = life.site, life.model.databases
    require(len(site.running) == len(site.servers))
    name = life.choose(name for name, one in databases.items() if not one.branches)
    create_in(life, name)
    site.checkpoint(*site.running)
    if life.rng.random() < 0.6:
        create_in(life, name)  # a logged write that needs the block
    site.settle()
    file = str(life.folder / f"lost{next(life.numbers)}.backup")
    arguments = [file, "--database", name, "-a", site.address()]
    assert backup(arguments) == 0
    _restart_with_flips(life, dict.fromkeys(site.running, name), in_top=True)
    for server in site.servers:
        scrub(server)

    def is_named() -> bool:
        said = [text for text in site.status().problems if f"'{name}'" in text and "backup" in text]
        return len(said) >= len(site.servers)

    site.until(is_named, "a status that names the database and the remedy")
    with pytest.raises(DatabaseError, match="Restore a backup"):
        site.graph(name)
    for other in [other for other in databases if other != name]:
        create_in(life, other)
        assert site.graph(other) == databases[other].graph
    assert restore([*arguments, "--replace"]) == 0
    databases[name].past.clear()
    _await_repair(life)
