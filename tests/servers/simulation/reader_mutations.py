"""Known bugs of reads that do not pass their server, for ``mutations.py``."""

from math import inf
from typing import Any

import pytest

from rayft.actors.database.readers.reader import Reader
from rayft.actors.database.readers.shared_log import PostedState, SharedLog

__all__ = ["PATCHES"]


def stale_lease_on_shared_log(patch: pytest.MonkeyPatch) -> None:
    """a reader relies on a lease that has ended"""
    post = SharedLog.post

    def post_(self: SharedLog, posting: PostedState, entries: Any) -> None:
        post(self, posting._replace(lease_until=posting.lease_until and inf), entries)

    patch.setattr(SharedLog, "post", post_)


def stale_right_in_reader(patch: pytest.MonkeyPatch) -> None:
    """a reader takes a user's loss of a role at its next tick, not with the log entry"""
    update, sweep = Reader._update, Reader._sweep

    def update_(self: Reader) -> None:
        before, users = self.executor.guard.users, self.follower.replica.users
        with pytest.MonkeyPatch.context() as inner:
            if sum(len(one.roles) for one in users) < sum(len(one.roles) for one in before):
                inner.setattr(self.executor, "set_users", lambda *_: None)
            update(self)

    def sweep_(self: Reader, tick: Any) -> None:
        if (replica := self.follower.replica).applied_index >= self._executor_index:
            self.executor.set_users(replica.users, replica.applied_index)
        sweep(self, tick)

    patch.setattr(Reader, "_update", update_)
    patch.setattr(Reader, "_sweep", sweep_)


PATCHES = (stale_lease_on_shared_log, stale_right_in_reader)
