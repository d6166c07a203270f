"""A program with GQLAlchemy, in the order of its own guide and somewhat further.

``gqlalchemy_program.py HOST:PORT USER PASSWORD`` ends with status 0 if all is as expected.
"""

import sys

from gqlalchemy import Field, Memgraph, Node, Relationship, create, match
from gqlalchemy.models import MemgraphConstraintUnique, MemgraphIndex

host, _, port = sys.argv[1].partition(":")
db = Memgraph(host=host, port=int(port), username=sys.argv[2], password=sys.argv[3])


# Indexes and constraints come into being with the classes.
class User(Node):
    id: str | None = Field(index=True, db=db)
    username: str | None = Field(None, unique=True, db=db)


class Streamer(User):
    id: str | None
    username: str | None = None
    followers: int | None = None


class Language(Node):
    name: str


class ChatsWith(Relationship, type="CHATS_WITH"):
    last_chatted: str | None = None


class Speaks(Relationship, type="SPEAKS"):
    pass


def schema() -> None:
    assert MemgraphIndex("User", "id") in db.get_indexes(), db.get_indexes()
    assert MemgraphConstraintUnique("User", ("username",)) in db.get_constraints()
    db.create_index(MemgraphIndex("Language", "name"))
    assert MemgraphIndex("Language", "name") in db.get_indexes()
    db.drop_index(MemgraphIndex("Language", "name"))
    assert MemgraphIndex("Language", "name") not in db.get_indexes()


def objects() -> None:
    john = User(id="1", username="John").save(db)
    jane = Streamer(id="2", username="Jane", followers=111).save(db)
    english = Language(name="en").save(db)
    assert (john._labels, jane._labels) == ({"User"}, {"Streamer", "User"})
    ChatsWith(_start_node_id=john._id, _end_node_id=jane._id, last_chatted="2023-02-14").save(db)
    Speaks(_start_node_id=john._id, _end_node_id=english._id).save(db)
    loaded = Streamer(id="2").load(db)
    assert (loaded.username, loaded.followers, loaded._id) == ("Jane", 111, jane._id)
    chat = ChatsWith(_start_node_id=john._id, _end_node_id=jane._id).load(db)
    assert chat.last_chatted == "2023-02-14"
    loaded.followers = 112
    loaded.save(db)
    assert Streamer(id="2").load(db).followers == 112


def queries() -> None:
    create(connection=db).node("Language", name="de").execute()
    rows = (
        match(connection=db)
        .node("User", variable="u")
        .to("SPEAKS")
        .node("Language", variable="l")
        .return_([("u.username", "user"), ("l.name", "language")])
        .execute()
    )
    assert list(rows) == [{"user": "John", "language": "en"}]
    (row,) = db.execute_and_fetch("MATCH (s:Streamer)<-[c]-(u) RETURN s, c, u")
    assert isinstance(row["s"], Streamer) and isinstance(row["c"], ChatsWith)
    assert type(row["u"]) is User and row["u"].username == "John"


def end() -> None:
    match(connection=db).node("User", variable="u").delete("u", detach=True).execute()
    assert list(db.execute_and_fetch("MATCH (u:User) RETURN u")) == []
    db.drop_database()
    assert list(db.execute_and_fetch("MATCH (n) RETURN count(n) AS n")) == [{"n": 0}]
    db.drop_indexes()
    db.ensure_constraints([])
    assert not db.get_constraints()


if __name__ == "__main__":
    for part in (schema, objects, queries, end):
        part()
