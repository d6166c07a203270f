"""An import leaves a row out only if the user has said so, or if the input is a repetition."""

import pytest

from tests.unit.transfer.import_run import Command, command

__all__ = ["command"]

PEOPLE = "id,name\n1,Ada\n2,Bob\n"
KINDS = {
    "nodes": ("--nodes Pay=pay.csv --id pay.none", "MATCH (x:Pay)"),
    "relationships": (
        "--relationships PAY=pay.csv --from a=Person --to b=Person --id pay.none",
        "MATCH ()-[x:PAY]->()",
    ),
}


@pytest.mark.sampled(3)
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize(
    ("tuesday", "totals"),
    [
        ([10, 2], {"": None, "--append": 23, "--skip-existing": 13}),
        ([10], {"": None, "--append": 21, "--skip-existing": 11}),
        ([10, 10, 1], {"": None, "--append": 32, "--skip-existing": 21}),
        ([1, 10], {"": 11, "--append": 22}),
        ([3, 3], {"": 17}),
        ([3], {"--append --skip-existing": None}),
    ],
)
def test_a_second_import_without_a_key(command: Command, kind, tuesday, totals) -> None:
    flags, match = KINDS[kind]

    def pay(amounts, more="", status=0):
        command.write({"pay.csv": "a,b,amount\n" + "".join(f"1,2,{n}\n" for n in amounts)})
        command(f"{flags} {more}", status)

    command.write({"people.csv": PEOPLE})
    command("--nodes Person=people.csv")
    for choice, total in totals.items():
        command.graph.run(f"{match} DELETE x", {})
        pay([10, 1])
        if not choice:
            pay(tuesday, "--check-only", status=int(total is None))
        pay(tuesday, choice, status=int(total is None))
        assert command.graph.values(f"{match} RETURN sum(x.amount)") == [total or 11]
        assert total or ("--append" in command.said and "--skip-existing" in command.said)
    assert not command.graph.root.sources.loads


BAD = {
    "a wrong type": ("--nodes T=t.csv --column n=n:long", "id,n\n1,1\n2,x\n3,3\n"),
    "a repeated id": ("--nodes T=t.csv --id id", "id,n\n1,1\n1,2\n3,3\n"),
    "a cell too many": ("--nodes T=t.csv", "id,n\n1,1\n2,2,2\n3,3\n"),
    "a missing node": (
        "--nodes N=n.csv --relationships T=t.csv",
        ":START_ID,:END_ID\n1,2\n1,9\n2,1\n",
    ),
}


@pytest.mark.parametrize("name", BAD)
def test_a_bad_row_fails_the_import_before_its_first_write(command: Command, name) -> None:
    flags, text = BAD[name]
    command.write({"t.csv": text, "n.csv": "id:ID\n1\n2\n"})
    command(flags, status=1)
    assert "t.csv:3" in command.said and "--bad-tolerance 1" in command.said
    assert not command.nodes()
    assert not command.graph.run("SHOW CONSTRAINTS", {})
    command(f"{flags} --bad-tolerance 1")
    assert "t.csv:3" in command.said and len(command.nodes()) == 2


def test_so_does_a_broken_constraint(command: Command) -> None:
    command.write({"t.csv": "id,n\n1,1\n2,\n"})
    command.graph.run("CREATE CONSTRAINT FOR (t:T) REQUIRE t.n IS NOT NULL", {})
    command("--nodes T=t.csv", status=1)
    assert "t.csv:3" in command.said and not command.nodes()


def test_the_flags_of_neo4j_admin_give_a_tolerance(command: Command) -> None:
    command.write({"n.csv": "id:ID\n1\n1\n1\n"})
    command("--nodes N=n.csv --bad-tolerance 1 --skip-duplicate-nodes", status=1)
    command("--nodes N=n.csv --skip-duplicate-nodes=false", status=1)
    assert not command.nodes()
    command("--nodes N=n.csv --skip-duplicate-nodes")
    assert len(command.nodes()) == 1


def test_a_foreign_key_without_its_node_loses_nothing(command: Command) -> None:
    command.write({"d/people.csv": PEOPLE, "d/orders.csv": "id,person_id\n5,1\n6,2\n7,9\n"})
    command("d --reference orders.person_id=Person", status=1)
    assert command.nodes("Order")[2] == {"id": 7, "person_id": 9}
