"""A revert keeps what later commits have only found, wherever a database has been since."""

import pytest
from bolt_cluster import BoltCluster

import rayft
from rayft.backup.standby.cluster import StandbyCluster
from rayft.backup.standby.database import Standby
from tests.unit.backup.standby.test_standby import catch_up
from tests.unit.backup.test_tools_on_groups import Groups
from tests.unit.client.test_reverts_and_loads import REVERT, conflicts, span_of

pytestmark = pytest.mark.extended(needs="whole servers")

KEEP = "ALTER DATABASE neo4j SET OPTION pastRetention '1 day'"
TAG = "MERGE (t:Tag {name: 'a'})"
INDEX = "CREATE INDEX tags IF NOT EXISTS FOR (t:Tag) ON (t.name)"


def newest(db):
    return db.query("CALL rayft.past.states() YIELD bookmark RETURN bookmark LIMIT 1").single()[0]


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("bad", "later", "kind"),
    [
        (TAG, TAG, "unrecorded"),
        ("MATCH (c:C) DELETE c", "MERGE (c:C {mail: 'a'}) SET c.id = 9", "unrecorded"),
        (INDEX, INDEX, "schema"),
    ],
)
def test_a_standby_lacks_the_record_of_its_sources_commits(bad, later, kind):
    with BoltCluster(1) as one, BoltCluster(1) as other, one.handle() as db, other.handle() as copy:
        db.query(KEEP)
        db.query("CREATE (:C {id: 1, mail: 'a'})")
        states = []
        for statement in ("RETURN 1", bad, later):
            db.query(statement)
            catch_up(StandbyCluster(db, "neo4j://there", copy))
            states.append(newest(copy))
        Standby(db, "neo4j://there", copy).take_over()
        span = {"before": states[0], "after": states[1]}
        assert conflicts(copy, span) == [kind]
        with pytest.raises(rayft.QueryError, match="authors were not recorded"):
            copy.query(REVERT, span)
        copy.query("CREATE (:Own)")
        copy.query(REVERT, {"before": states[2], "after": newest(copy)})
        copy.query(f"{REVERT} INCLUDING OTHER CLIENTS ON CONFLICT KEEP PAST", span)
        assert copy.query("MATCH (n:Tag|Own) RETURN n").all() == []


def test_findings_move_with_their_database():
    with Groups(1) as site:
        group = site.add_group()
        site.run("CREATE DATABASE shop OPTIONS {pastRetention: '1 day', group: 0}")
        db = site.handle_of().use("shop")
        spans = []
        for statement in (TAG, "CREATE (:Other)"):
            before = newest(db)
            db.query(statement)
            spans.append({"before": before, "after": newest(db)})
        db.query(TAG)
        for target in (group, 0):
            last = newest(db)
            site.move("shop", target)
            assert newest(db) != last
        show = "SHOW REVERT CONFLICTS shop BETWEEN $before AND $after YIELD kind"
        assert [[row[0] for row in db.query(show, span)] for span in spans] == [["usedLater"], []]


def test_a_restore_leaves_no_state_to_revert(tmp_path):
    with rayft.open() as db:
        db.query(KEEP)
        span = span_of(db, TAG)
        db.query(TAG)
        db.backup(file := tmp_path / "one.backup")
        db.restore(file, replace=True)
        with pytest.raises(rayft.QueryError, match="oldest"):
            db.query(REVERT, span)
