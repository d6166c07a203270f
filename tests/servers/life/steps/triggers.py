"""Triggers that stay with a database through its life, and count how often they have run."""

from tests.servers.life.life import Life, check, require, step
from tests.servers.life.steps.data import note_state

# The first one runs for every new node. The second one fires as often, but writes only for the
# nodes of ``fire_triggers``, since the model does not know when it has run.
_TRIGGERS = {
    "after": "ON () CREATE AFTER COMMIT EXECUTE UNWIND createdVertices AS v "
    "WITH v WHERE v:Probe SET v.after = coalesce(v.after, 0) + 1",
    "before": "ON CREATE BEFORE COMMIT EXECUTE UNWIND createdVertices AS v "
    "SET v.before = coalesce(v.before, 0) + 1",
}


@check
def triggers_have_run_once(life: Life) -> None:
    for name, database in life.model.databases.items():
        shown = life.site.run("SHOW TRIGGERS YIELD `trigger name`", name)
        names = _TRIGGERS if database.has_triggers else ()
        assert [trigger for (trigger,) in shown] == list(names), f"{name} has the triggers {shown}"
        if database.has_triggers:
            assert not life.site.run("MATCH (n) WHERE n.before > 1 RETURN n", name)


@step(2)
def create_triggers(life: Life) -> None:
    name, database = life.choose(p for p in life.model.databases.items() if not p[1].has_triggers)
    for trigger, definition in _TRIGGERS.items():
        life.run(f"CREATE TRIGGER {trigger} {definition}", name)
    database.has_triggers = True


@step(0.5)
def drop_triggers(life: Life) -> None:
    name, database = life.choose(p for p in life.model.databases.items() if p[1].has_triggers)
    life.run("CALL apoc.trigger.dropAll($name)", name=name)
    database.has_triggers = False


@step(2)
def fire_triggers(life: Life) -> None:
    """Leave a backlog to the next leader, which is the same server if there is only one."""
    site = life.site
    name = life.choose(n for n, one in life.model.databases.items() if one.has_triggers)
    require(len(site.running) == len(site.servers))
    leader = site.leader()
    site.cluster.servers[leader].machine._backlogs.run_pending = lambda: None
    for _ in range(3):
        life.run("CREATE (:Probe)", name)
    if life.rng.random() < 0.5:
        site.checkpoint(*site.running)
    site.kill(leader)
    site.start(leader)
    site.until(lambda: site.run("SHOW TRIGGERS YIELD backlog", name) == [[0], [0]], "the backlog")
    assert site.run("MATCH (p:Probe) RETURN p.before, p.after", name) == [[1, 1]] * 3
    life.run("MATCH (p:Probe) DELETE p", name)
    note_state(life, name)
