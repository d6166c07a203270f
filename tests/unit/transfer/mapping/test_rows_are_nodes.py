"""Rows are nodes, unless names or flags say that their table is an edge list."""

import pytest

from tests.unit.transfer.import_run import Command, command

__all__ = ["command"]


@pytest.mark.parametrize(
    "text",
    [
        "baker,loaves\nIda,44\nOle,36\nIda,3\n",
        "title,start_time,end_time\nRoots,09:00,10:00\nBark,10:00,11:00\nBuds,11:00,12:00\n",
        "id,source,target\n1,en,de\n2,de,fr\n3,fr,en\n",
        "winner,loser\nAda,Bob\nBob,Cy\nAda,Cy\n",
    ],
    ids=range(4),
)
def test_no_question_is_asked(command: Command, text: str) -> None:
    command.write({"things.csv": text})
    for _ in range(2):
        command("things.csv")
        assert len(command.nodes("Thing")) == 3 and not command.relationships()


def test_rows_that_were_relationships_are_not_doubled_as_nodes(command: Command) -> None:
    command.write({"games.csv": "winner,loser\nAda,Bob\nBob,Cy\n"})
    command("games.csv --from winner --to loser")
    command("games.csv")
    assert not command.nodes("Game")
    command.graph.run("DROP SOURCE ''", {})  # as in a graph from before sources were recorded
    command("games.csv", status=1)
    assert "add --from games.winner --to games.loser" in command.said
    assert not command.nodes("Game")


def test_the_tolerance_that_is_printed_suffices(command: Command) -> None:
    command.write(
        {
            "d/lands_2021.csv": "land,price\nChile,1\nJapan,2\nKenya,3\nNepal,4\n",
            "d/lands_2022.csv": "land,price\nPeru,5\nPeru,6\nChile,7\nGhana,8\n",
            "d/trips.csv": "id,land\n1,Chile\n2,Japan\n3,Kenya\n4,Chile\n",
        }
    )
    flags = "d --reference trips.land=Land.land"
    command(flags, status=1)
    assert "add --bad-tolerance 2" in command.said and not command.nodes()
    command(f"{flags} --bad-tolerance 2", status=None)
    assert len(command.nodes("Land")) == 6 and len(command.relationships()) == 4
