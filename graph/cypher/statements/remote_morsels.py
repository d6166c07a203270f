"""Runs one morsel of a parallel read for another process (``cypher/operators/gather.py``).

The task holds the plan, since two processes may plan one statement differently. It also holds the
user's restrictions, so that all morsels see the same graph even if a privilege has changed since.
"""

from collections.abc import Callable
from functools import lru_cache
from random import Random

from msgspec import msgpack, structs

from rayft.graph.authorization.restricted.view import restricted
from rayft.graph.cypher import plan, syntax
from rayft.graph.cypher.compiler import compile_plan
from rayft.graph.cypher.operators.base import Operator
from rayft.graph.cypher.operators.gather import Task
from rayft.graph.cypher.operators.morsels import MorselRun
from rayft.graph.cypher.rules.parallel_plan import is_pure
from rayft.graph.cypher.runtime.budget import QueryLimits
from rayft.graph.cypher.runtime.evaluation import Context
from rayft.graph.cypher.runtime.morsel_codec import classes_in, unpack_tree, unpack_value
from rayft.graph.storage.store import Root

_PLANS_MAX = 16


def run_task(
    task: bytes, root: Root, limits: QueryLimits, thread_seconds: Callable[[], float]
) -> bytes:
    """Run a task, and return its encoded outcome for ``Morsel.finish``.

    ``root`` must be the same state of the graph that the sender of the task reads.

    Raises:
        GraphError: the morsel has failed, or has rows that cannot be sent.
        ValueError: the task is malformed, or its plan is of another version.
    """
    request = msgpack.decode(task, type=Task)
    limits = structs.replace(
        limits,
        restrictions=request.restrictions,
        memory_bytes_max=request.memory_bytes_max,
        disk_bytes_max=0,
    )
    parameters, now, begun = unpack_value(msgpack.decode(request.given))
    graph = restricted(root, limits.restrictions, writes=False)
    unused = Random(0)  # noqa: S311  # a pure plan uses no random numbers
    context = Context(graph, parameters, now, unused, begun=begun)
    context.refuses_float_sums = request.refuses_float_sums
    run = MorselRun(context, limits, is_profiled=request.is_profiled)
    outcome = run.outcome(_operator(request.plan), request.ids, thread_seconds)
    return outcome.encode()


@lru_cache(maxsize=_PLANS_MAX)
def _operator(packed: bytes) -> Operator:
    """Decode and compile a plan. All morsels of a read send the same one, so it is cached."""
    decoded = unpack_tree(msgpack.decode(packed), classes_in(plan, syntax))
    if not isinstance(decoded, plan.Plan) or not is_pure(decoded):
        raise ValueError("the plan of a morsel of a parallel read must be read-only")
    return compile_plan(decoded, {}, {})
