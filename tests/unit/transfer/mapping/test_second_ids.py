"""Numbers that fit a key are not enough for a reference: the rows may have a second numbering."""

import pytest

from tests.unit.transfer.import_run import Command, command

__all__ = ["command"]

pytestmark = pytest.mark.extended(needs="whole servers")

GENRES = ["Ferry FILM_GENRES comedy", "Ferry FILM_GENRES drama", "Salt FILM_GENRES drama"]


def write_films(command: Command, second: str, referring: str, prefix: str = "") -> None:
    films = "#1,#3,Tide\n#2,#4,Orchard\n#3,#1,Ferry\n#4,#2,Salt\n#5,,New\n".replace("#", prefix)
    links = "#1,10\n#1,20\n#2,10\n".replace("#", prefix)
    command.write(
        {
            "c/films.csv": f"film_id,{second},title\n{films}",
            "c/genres.csv": "genre_id,name\n10,drama\n20,comedy\n",
            "c/film_genres.csv": f"{referring},genre_id\n{links}",
        }
    )


@pytest.mark.sampled(2)
@pytest.mark.parametrize(
    ("second", "referring", "prefix"),
    [
        ("archive_film_id", "archive_film_id", ""),
        ("catalogFilmId", "catalog_film_id", "100"),
        ("old_film_id", "old_film_id", "F"),
        ("film_no", "film_no", ""),
        ("code", "film_code", ""),
        ("legacy_id", "legacy_film_id", ""),
        ("legacy_id", "film_legacy_id", ""),
    ],
)
def test_a_column_refers_to_the_id_that_it_names(
    command: Command, second: str, referring: str, prefix: str
) -> None:
    write_films(command, second, referring, prefix)
    command("c")
    assert command.relationships() == GENRES
    assert sum(second in film for film in command.nodes("Film")) == 4


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "commands",
    [
        ["c --check-only", "c", "c", "c --refresh"],
        ["c/films.csv c/genres.csv", "c/film_genres.csv"],
        ["c --from film_genres.archive_film_id --to film_genres.genre_id"],
    ],
    ids=str,
)
def test_every_way_finds_the_second_id(command: Command, commands: list[str]) -> None:
    write_films(command, "archive_film_id", "archive_film_id")
    for arguments in commands:
        command(arguments)
    assert command.relationships() == GENRES


def test_a_unique_foreign_key_is_no_second_id(command: Command) -> None:
    command.write(
        {
            "u/users.csv": "id,name\n1,Ada\n2,Bob\n",
            "u/profiles.csv": "id,user_id,name\n1,2,bob\n2,1,ada\n",
            "u/photos.csv": "id,user_profile_id,name\n1,1,beach\n",
        }
    )
    command("u")
    assert "beach HAS_USER_PROFILE bob" in command.relationships()


def test_a_doubtful_column_stays_and_is_named(command: Command) -> None:
    write_films(command, "studio_film_id", "legacy_film_id")
    command("c")
    assert command.shape() == {"FilmGenre HAS_GENRE Genre": 3}
    assert [row["legacy_film_id"] for row in command.nodes("FilmGenre")] == [1, 1, 2]
    flag = "--reference films.studio_film_id=Film.film_id"
    assert "'legacy_film_id' is not linked" in command.said and flag in command.said
    command(f"c/films.csv {flag}")
    assert command.shape()["Film HAS_STUDIO_FILM Film"] == 4


@pytest.mark.parametrize(
    ("column", "rows"),
    [
        ("previous_film_id", "1,\n2,1\n3,2\n"),
        ("model_film_id", "1,\n2,1\n3,1\n"),
        ("model_film_id", "70313,\n912,70313\n55108,912\n"),
        ("model_film_id", "tide,\nsalt,tide\nferry,salt\n"),
    ],
)
def test_evidence_of_a_reference_within_a_table(command: Command, column: str, rows: str) -> None:
    command.write({"films.csv": f"film_id,{column}\n{rows}"})
    command("films.csv")
    assert list(command.shape().values()) == [2]
