"""The events that end a subscriber's session without ending the subscriber."""


class Interrupted(Exception):
    """A connection or a transaction was lost. The graph's position says where to go on."""


class CopyAbandoned(Interrupted):
    """A migration has got in the way of reading the tables. That is no failure."""


class RefreshNeeded(Exception):
    """The stream of changes cannot keep the graph equal to the source. The message says why."""
