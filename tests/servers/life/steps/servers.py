"""Kills, starts and checkpoints."""

from tests.servers.life.life import Life, check, require, step


@check
def status_is_healthy_only_if_all_is(life: Life) -> None:
    site = life.site
    if len(site.running) < len(site.servers):
        assert site.status().problems, "status overlooks a server that is down"
        return
    try:
        site.until(lambda: not site.status().problems, "a healthy status")
    except AssertionError as error:
        error.add_note(str(site.status().problems))
        raise


def start_all(life: Life) -> None:
    life.site.start(*(server.id for server in life.site.servers if not server.alive))


@step(1.5)
def kill_server(life: Life) -> None:
    require(len(life.site.running) == 3)
    life.site.kill(life.choose(life.site.running))
    life.site.skip(1.5)


@step(4)
def start_server(life: Life) -> None:
    require(len(life.site.running) < len(life.site.servers))
    start_all(life)


@step(1)
def cut_power(life: Life) -> None:
    for server in life.site.running:
        life.site.kill(server)
    start_all(life)


@step(3)
def take_checkpoint(life: Life) -> None:
    life.site.checkpoint(life.choose(life.site.running))
