"""The exceptions that end a subscriber's session without ending the subscriber.

``FollowJob`` (``job.py``) catches them, and starts a new session.
"""


class Interrupted(Exception):
    """A connection or a transaction was lost. The next session resumes at the stored position."""


class CopyAbandoned(Interrupted):
    """A schema migration has interrupted the copy of the tables. This is not an error."""


class RefreshNeeded(Exception):
    """The stream of changes cannot keep the graph equal to the source. The message says why."""
