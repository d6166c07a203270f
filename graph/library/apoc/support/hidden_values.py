"""Keeps a procedure that rewrites entities from destroying values that its user cannot read.

Such a procedure copies what its user sees. It must not carry hidden values along either, because
the denial may not cover their new place.
"""

from collections.abc import Collection, Iterable

import numpy as np

from rayft.graph.authorization.restricted.view import stored_root
from rayft.graph.cypher.runtime.procedure import Call
from rayft.graph.errors import ErrorText, GraphError


def check_nothing_hidden(
    call: Call, ids: Iterable[int], *, of_nodes: bool, keys: Collection[str] | None = None
) -> None:
    """Raise ``GraphError`` if one of these entities has a hidden value, of ``keys`` if given."""
    if call.graph.restrictions is None:
        return
    ids = list(ids)
    view = call.changes.root_at(ids) if of_nodes else call.changes.root_at((), ids)
    read = view.node_property if of_nodes else view.relationship_property
    found = np.array(ids, dtype=np.int64)
    for key, rows in stored_root(view).keys_held(found, of_nodes=of_nodes):
        if (keys is None or key in keys) and read(found[rows], key).null_mask().any():
            raise GraphError(
                ErrorText(
                    f"This procedure would destroy a property of a "
                    f"{'node' if of_nodes else 'relationship'} that is hidden from this user.",
                    "Run it as a user who has the privilege READ on all of its properties.",
                ),
                code="Neo.ClientError.Security.Forbidden",
            )
