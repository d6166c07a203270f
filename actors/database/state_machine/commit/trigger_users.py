"""Resolves the user as whom a trigger runs, and decides whether a run must wait for that user.

A trigger's owner may be suspended or dropped. A restore brings its users after their triggers. In
both cases the runs of AFTER COMMIT triggers wait, and the writes go on. A run of SECURITY INVOKER
waits only for a user who may yet arrive, because it holds up the runs of all other users.
"""

from contextlib import suppress

from rayft.actors.database.auth.users import NOBODY
from rayft.actors.database.execution.binding import Binder
from rayft.actors.database.execution.database import ServerDatabase
from rayft.actors.database.execution.databases import Databases
from rayft.actors.database.execution.needs import rights_for
from rayft.actors.database.rpc.requests import Begin, Request, TokenUser
from rayft.bolt import status as codes
from rayft.graph.errors import CypherError, GraphError
from rayft.graph.library.triggers.statements import body_of
from rayft.graph.storage.triggers import Trigger

_TO_ADOPT = "ALTER TRIGGER ... OWNER TO CURRENT USER gives it another owner."


class TriggerUsers:
    """Resolves the user as whom a trigger runs. Any thread may use it."""

    def __init__(self, binder: Binder, databases: Databases) -> None:
        self._binder = binder
        self._guard = binder.guard
        self._databases = databases

    def request_of(self, identity: str, token_roles: tuple[str, ...] | None = None) -> Request:
        """Build a request with a user's current privileges.

        Raises ``GraphError`` if the user is dropped or suspended.
        """
        users = self._guard.users
        if token_roles is not None:
            return Begin(login=NOBODY, token_user=TokenUser(identity, token_roles))
        if not identity or not users:  # a cluster without users checks no privileges
            return Begin()
        user = users.acting_for(identity, self._databases.users_cluster_id)
        if user is None or user.suspended:
            raise GraphError(
                f"The trigger runs with the rights of '{users.name_of(identity)}', who is "
                f"suspended or does not exist in this cluster. {_TO_ADOPT}",
                code=codes.FORBIDDEN,
            )
        return Begin(impersonated=user.name)

    def has_user(self, identity: str) -> bool:
        """Whether ``identity`` resolves to a user of this cluster who is not suspended."""
        with suppress(GraphError):
            return self.request_of(identity) is not None
        return False

    def known_roles(self, token_roles: tuple[str, ...]) -> tuple[str, ...]:
        """Keep only those of a token's roles that this cluster knows.

        A queued trigger run could otherwise wait for the unknown roles to appear.
        """
        return tuple(filter(self._guard.users.knows_role, token_roles))

    def obstacle(self, database: ServerDatabase, trigger: Trigger) -> GraphError | None:
        """The reason why an AFTER COMMIT trigger's next run must wait for its user, or None."""
        if trigger.definition.as_invoker:
            return self._awaited_invoker(trigger) if trigger.backlog else None
        try:
            owner = self.request_of(trigger.definition.owner)
            if owner.impersonated:
                engine = self._binder.engine(database.record)
                prepared = engine.prepare(body_of(trigger.definition).text)
                self._guard.check_rights(owner, database.record, rights_for(prepared))
        except CypherError:  # the run fails, whoever its user is
            return None
        except GraphError as error:
            return error
        return None

    def _awaited_invoker(self, trigger: Trigger) -> GraphError | None:
        """An error that names the user or role for which the oldest queued run waits, or None."""
        users = self._guard.users
        firing = trigger.backlog.first
        if firing.token_roles is not None:
            if not firing.token_roles or self.known_roles(firing.token_roles):
                return None
            awaited = f"a role of the user '{users.name_of(firing.invoker)}'"
        elif users and users.may_arrive(firing.invoker, self._databases.users_cluster_id):
            awaited = f"the user '{users.name_of(firing.invoker).removesuffix(' (dropped)')}'"
        else:
            return None
        return GraphError(f"The trigger waits for {awaited} to be created.", code=codes.FORBIDDEN)
