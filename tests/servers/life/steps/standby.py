"""A second cluster that follows the first from time to time."""

from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import islice

import pytest

from rayft.backup.standby import cluster as standby_cluster
from rayft.backup.standby.cluster import StandbyCluster
from rayft.backup.standby.database import NotFollowing, StandbyProgress
from rayft.backup.standby.users_and_functions import FollowChoice
from tests.servers.life.life import Life, require, step
from tests.servers.life.model import Graph
from tests.servers.life.site import Site
from tests.servers.life.steps.data import create_in


@dataclass
class Following:
    site: Site | None = None
    source: Site | None = None  # that it has last followed
    graphs: dict[str, Graph] = field(default_factory=dict)  # that it had then


def _rounds(life: Life, *, replace: bool = False, confirmed: str = "") -> Iterator[StandbyProgress]:
    target = life.state(Following).site.handle_of()
    choice = FollowChoice(users=True, branches=False)
    command = StandbyCluster(life.site.handle_of(), "the first cluster", target, "", choice)
    return islice(command.run(replace=replace, report=life.story.append, confirmed=confirmed), 5)


def _check_graphs(state: Following) -> None:
    for name, graph in state.graphs.items():
        assert state.site.graph(name) == graph, f"{name} differs on the standby"


def _check_denials(life: Life, standby: Site) -> None:
    for name, database in life.model.databases.items():
        for user in database.readers:
            allowed = database.seen_by(user, database.graph)
            for key, node in standby.graph(name, user).items():
                is_allowed = key in allowed and node.text in (None, allowed[key].text)
                assert is_allowed, f"{user} sees {node} in {name} on the standby"


@step(3)
def follow(life: Life) -> None:
    state, code = life.state(Following), ""
    if state.site is None:
        state.site, state.source = life.stack.enter_context(Site(1)), life.site
        patch = life.stack.enter_context(pytest.MonkeyPatch.context())
        patch.setattr(standby_cluster, "POLL_SECONDS", 0.0)
    if state.source is not life.site:  # after a total loss, with --replace in a service file
        try:
            next(_rounds(life, replace=True))
        except NotFollowing as refusal:
            code = str(refusal).split()[-1]
        assert code, "the standby has followed another cluster without a decision"
        _check_graphs(state)
    rounds = _rounds(life, replace=bool(code), confirmed=code)
    assert any(not progress.lags for progress in rounds), "the standby does not catch up"
    state.source = life.site
    state.graphs = {name: dict(one.graph) for name, one in life.model.databases.items()}
    _check_graphs(state)
    _check_denials(life, state.site)
    assert not state.site.status().problems


@step(1)
def hold_up_the_standby(life: Life) -> None:
    state = life.state(Following)
    require(state.source is life.site)
    name = life.choose(name for name in state.graphs if name in life.model.databases)
    state.site.run(f"ALTER DATABASE {name} SET ACCESS READ ONLY")
    create_in(life, name)
    next(_rounds(life))
    assert f"{name} is behind" in str(state.site.status().problems), "status overlooks a database"
    state.site.run(f"ALTER DATABASE {name} SET ACCESS READ WRITE")
    follow(life)
