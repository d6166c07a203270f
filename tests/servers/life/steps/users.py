"""Users, what they are granted, and what they are denied."""

from neo4j.exceptions import ClientError

from tests.servers.life.life import Life, check, require, step
from tests.servers.life.site import PASSWORD

USERS_MAX = 2
_DENIALS = {
    "Secret": "DENY TRAVERSE ON GRAPH {} NODES Secret",
    "text": "DENY READ {{text}} ON GRAPH {} NODES *",
}
_NO_ACCESS = "Neo.ClientError.Security.Forbidden", "Neo.ClientError.Database.DatabaseNotFound"


@check
def users_see_what_they_may(life: Life) -> None:
    for user in life.model.users:
        server = life.choose(life.site.running)
        for name, (database, graph) in life.model.graphs().items():
            try:
                seen = life.site.graph(name, user, server)
            except ClientError as error:
                if error.code not in _NO_ACCESS:
                    raise
                seen = None
            # Everybody has access to the home database, and finds nothing there without a grant.
            expected = database.seen_by(user, graph)
            assert seen == expected or (expected is None and not seen), f"{user} in {name}: {seen}"


@step(2)
def create_user(life: Life) -> None:
    require(len(life.model.users) < USERS_MAX)
    user = f"user{next(life.numbers)}"
    life.run(f"CREATE USER {user} SET PASSWORD '{PASSWORD}' CHANGE NOT REQUIRED")
    life.run(f"CREATE ROLE {user}_role")
    life.run(f"GRANT ROLE {user}_role TO {user}")
    life.run(f"GRANT READ PAST ON DATABASE * TO {user}_role")  # some branches begin in the past
    life.model.users.append(user)


@step(0.3)
def drop_user(life: Life) -> None:
    user = life.choose(life.model.users)
    life.run(f"DROP USER {user}")
    life.run(f"DROP ROLE {user}_role")
    life.model.users.remove(user)
    for database in life.model.databases.values():
        database.readers.pop(user, None)


@step(3)
def grant(life: Life) -> None:
    user = life.choose(life.model.users)
    name = life.choose(n for n, one in life.model.databases.items() if user not in one.readers)
    life.run(f"GRANT ACCESS ON DATABASE {name} TO {user}_role")
    life.run(f"GRANT MATCH {{*}} ON GRAPH {name} TO {user}_role")
    life.model.databases[name].readers[user] = set()


@step(3)
def deny_or_revoke(life: Life) -> None:
    name, database = life.choose(pair for pair in life.model.databases.items() if pair[1].readers)
    user, what = life.choose(database.readers), life.choose(_DENIALS)
    denial, is_denied = _DENIALS[what].format(name), what in database.readers[user]
    life.run(f"REVOKE {denial} FROM {user}_role" if is_denied else f"{denial} TO {user}_role")
    database.readers[user] ^= {what}
