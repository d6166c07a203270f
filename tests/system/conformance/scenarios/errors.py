"""Errors: the code that a program looks at, and that the connection lives on."""

from collections.abc import Mapping

from tests.system.conformance.scenario import Scenario
from tests.system.conformance.steps import begin, open_result, run, session, take

__all__ = ["ERRORS"]

# By the name of the scenario: a query, and the code that it fails with.
QUERIES: Mapping[str, tuple[str, str]] = {
    "a syntax error": ("RETRUN 1", "Neo.ClientError.Statement.SyntaxError"),
    "an unknown variable": ("RETURN x", "Neo.ClientError.Statement.SyntaxError"),
    "an unknown function": ("RETURN f.g(1)", "Neo.ClientError.Statement.SyntaxError"),
    "an unknown procedure": ("CALL no.such()", "Neo.ClientError.Procedure.ProcedureNotFound"),
    "a missing parameter": ("RETURN $nobody", "Neo.ClientError.Statement.ParameterMissing"),
    "a wrong type": ("UNWIND [1, 'a'] AS x RETURN 2 * x", "Neo.ClientError.Statement.TypeError"),
    "a division by zero": ("RETURN 1 / 0", "Neo.ClientError.Statement.ArithmeticError"),
    "a map as a property": ("CREATE ({x: {y: 1}})", "Neo.ClientError.Statement.TypeError"),
    "an index that is not there": ("DROP INDEX nobody", "Neo.DatabaseError.Schema.IndexDropFailed"),
    "a query of nothing but a comment": ("// nothing", "Neo.ClientError.Statement.SyntaxError"),
}

ERRORS = (
    *(
        Scenario(name, (run(query, error=code), run("RETURN 1", rows=[[1]])))
        for name, (query, code) in QUERIES.items()
    ),
    Scenario(
        "a broken constraint",
        (
            run("CREATE CONSTRAINT c FOR (n:N) REQUIRE n.x IS UNIQUE"),
            run("CREATE (:N {x: 1})"),
            run("CREATE (:N {x: 1})", error="Neo.ClientError.Schema.ConstraintValidationFailed"),
            run("MATCH (n:N) RETURN n.x", rows=[[1]]),
        ),
    ),
    Scenario(
        "a node that still has relationships",
        (
            run("CREATE (:A)-[:R]->(:B)"),
            run(
                "MATCH (a:A) DELETE a",
                error="Neo.ClientError.Schema.ConstraintValidationFailed",
            ),
            run("MATCH (n) RETURN count(n)", rows=[[2]]),
        ),
    ),
    Scenario(
        "an error in the middle of a stream",
        (
            session(fetch=100),
            open_result("UNWIND range(20000, -10, -1) AS x RETURN 40000 / x"),
            take(2, rows=[[2], [2]]),
            take(30_000, error="Neo.ClientError.Statement.ArithmeticError"),
            run("RETURN 1", rows=[[1]]),
        ),
        needs=frozenset({"fetch size"}),
    ),
    Scenario(
        "an error in one session does not touch another",
        (
            begin("a"),
            run("CREATE (:N)", on="a"),
            run("RETURN 1 / 0", on="b", error="Neo.ClientError.Statement.ArithmeticError"),
            run("MATCH (n:N) RETURN count(n)", on="a", rows=[[1]]),
        ),
    ),
)
