"""The import of the web page has its user's rights, and limits."""

import http.client
import json
from base64 import b64encode

import neo4j
import pytest

import rayft
from tests.servers.gateway.running import GatewayProcess

pytestmark = pytest.mark.extended(needs="subprocesses")

PEOPLE = b"id,name\n1,Ada\n2,Bob\n"


@pytest.fixture(scope="module")
def gateway(tmp_path_factory):
    settings = {"administrator": ["ada", "password"], "limits": {"UPLOAD_BYTES_MAX": 2**23}}
    with GatewayProcess(tmp_path_factory.mktemp("uploads"), servers="real", **settings) as running:
        address = f"bolt://127.0.0.1:{running.port}"
        with neo4j.GraphDatabase.driver(address, auth=("ada", "password")) as driver:
            statements = ["CREATE ROLE clerk", "DENY CREATE ON GRAPH * NODES Secret TO clerk"]
            for user, roles in {"bob": "reader", "cy": "publisher, clerk"}.items():
                statements.append(f"CREATE USER {user} SET PASSWORD 'password' CHANGE NOT REQUIRED")
                statements.append(f"GRANT ROLE {roles} TO {user}")
            for statement in statements:
                driver.execute_query(statement, database_="system")
        yield running


def upload(gateway, user, name, data=PEOPLE, answers=()) -> tuple[int, str]:
    files = [{"name": name, "size": len(data)}]
    head = json.dumps({"files": files, "answers": answers, "action": "import"})
    login = {"Authorization": b"Basic " + b64encode(f"{user}:password".encode())}
    connection = http.client.HTTPConnection("127.0.0.1", gateway.port, timeout=120)
    connection.request("POST", "/db/neo4j/import", f"{head}\n".encode() + data, login)
    with connection.getresponse() as answer:
        return answer.status, answer.read().decode()


@pytest.mark.sampled(4)
@pytest.mark.parametrize(
    ("user", "name", "answers", "status", "part"),
    [
        ("nobody", "people.csv", [], 401, "Unauthorized"),
        ("bob", "people.csv", [], 403, "Forbidden"),
        ("cy", "secrets.csv", [], 200, "not allowed"),
        ("cy", "people.csv", [("id", "name"), ("null", "-")], 200, "2 nodes and 0 relationships"),
        ("ada", "data_0_0_0.csv", [], 200, "does not say to which table"),
        ("ada", "../people.csv", [], 200, '"error": "This is not a valid upload'),
        (
            "ada",
            "people.csv",
            [("mapping", "other.yaml")],
            200,
            "mapping is not an option of an import",
        ),
    ],
)
def test_rights_names_and_answers(gateway, user, name, answers, status, part) -> None:
    answer = upload(gateway, user, name, answers=answers)
    assert answer[0] == status and part in answer[1], answer


@pytest.mark.slow
def test_too_many_bad_rows_name_a_tolerance_that_the_page_takes(gateway) -> None:
    twins = b"id,name\n1,Ada\n1,Bob\n2,Cy\n2,Di\n"

    def tolerating(rows: object) -> str:
        return upload(gateway, "ada", "twins.csv", twins, [("id", "id"), ("bad-tolerance", rows)])[
            1
        ]

    assert '"flags": [["bad-tolerance", 2]]' in tolerating(1)
    assert "must be of type int" in tolerating("many")
    assert "2 nodes and 0" in tolerating(2)


@pytest.mark.slow
def test_a_vector_of_the_wrong_length_is_warned_of(gateway) -> None:
    script = b"""CREATE VECTOR INDEX FOR (n:V) ON n.e
        OPTIONS {indexConfig: {`vector.dimensions`: 2}}; CREATE (:V {e: [1]});"""
    assert "has length 1" in upload(gateway, "ada", "vectors.cypher", script)[1]


def test_a_refresh_that_lacks_a_right_says_what_stays(gateway) -> None:
    address = f"bolt://127.0.0.1:{gateway.port}"
    with rayft.connect(address, auth=("ada", "password")) as db:
        db.query("CREATE (:Secret {id: 7})")
    with rayft.connect(address, auth=("cy", "password")) as db:
        with pytest.raises(rayft.FrameError, match=r"not allowed.*earlier writes stay") as caught:
            db.refresh_nodes([{"id": 7, "v": 1}, {"id": 8, "v": 1}], "Secret", key="id")
        assert "Nothing was done" not in str(caught.value)
        assert db.query("MATCH (n:Secret) RETURN n.v").single()[0] == 1


def test_too_much_is_refused_and_the_next_upload_shows_its_progress(gateway) -> None:
    status, text = upload(gateway, "ada", "large.csv", bytes(2**23))
    assert status == 413 and "rayft import" in text
    assert '{"progress": {"done": 2, "total": 2}}' in upload(gateway, "ada", "pets.csv")[1]


@pytest.mark.slow
def test_a_script_that_has_stopped_goes_on_when_it_is_corrected(gateway) -> None:
    script = b"CREATE INDEX once FOR (n:Step) ON (n.v);\nCREATE (:Step {v: 1 / %d});\n"
    assert "The script stopped" in upload(gateway, "ada", "steps.cypher", script % 0)[1]
    answer = upload(gateway, "ada", "steps.cypher", script % 1)[1]
    assert '"report"' in answer, answer
