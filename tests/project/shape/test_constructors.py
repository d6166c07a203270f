"""Few of a server's components take its whole ``Executor`` or ``Replica``.

Any other takes the parts that it uses, so that a test can build it without a server.
"""

import ast
import re
from pathlib import Path

DATABASE = Path(__file__).parents[3] / "actors/database"
WHOLE = re.compile(r"\b(Executor|Replica)\b")
TAKERS_MAX = 8
# The classes whose constructors take either, or a function that returns one, with the reason.
TAKERS = {
    "StateMachine": "it applies entries to the replica, and builds the other components",
    "Writer": "it proposes and undoes the replica's speculations, and builds the write path",
    "Intake": "it runs statements, and looks up idempotency keys, for each batch of writes",
    "PendingReads": "it binds requests again, and hands out the replica's views",
    "CommandQueue": "it decides on commands from all of the replicated state",
    "Branching": "it takes the lead of the databases that it merges",
    "Mover": "it exports a database with its history and its idempotency keys",
    "KeptViews": "it listens to the replica, which a reader replaces after each checkpoint",
}


def takers(text: str) -> set[str]:
    """The classes in a module whose constructors take an executor or a replica."""
    if "concurrent.futures import Executor" in text:  # a thread pool
        return set()
    return {
        kind.name
        for kind in ast.walk(ast.parse(text))
        if isinstance(kind, ast.ClassDef)
        for method in kind.body
        if isinstance(method, ast.FunctionDef) and method.name == "__init__"
        if WHOLE.search(ast.unparse(method.args))
    }


def test_few_constructors_take_the_executor_or_the_replica() -> None:
    texts = (path.read_text("utf-8") for path in DATABASE.rglob("*.py"))
    assert {name for text in texts if WHOLE.search(text) for name in takers(text)} == set(TAKERS)
    assert len(TAKERS) <= TAKERS_MAX


def test_the_rule_sees_a_function_that_returns_one() -> None:
    assert takers("class A:\n  def __init__(self, *, of: Callable[[], Replica]): ...") == {"A"}
    assert takers("class A:\n  def __init__(self, responder: Responder): ...") == set()
