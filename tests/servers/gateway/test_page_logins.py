"""Two users take turns at one browser. Nothing of a login outlives it."""

from collections.abc import Iterator
from typing import Any

import neo4j
import pytest

from rayft.bolt import status as codes
from tests.servers.gateway.browser import (
    PATIENCE_MS,
    answer,
    held,
    intercepted,
    opened_page,
    run_query,
    wait_for_rest,
)
from tests.servers.gateway.running import GatewayProcess
from tests.system.cluster.running import eventually

pytestmark = pytest.mark.extended(needs="other programs")

# The role is that of docs/guides/restricted-access.md.
SETUP = """
CREATE (:Person {name: 'Ada', salary: 100}), (:Secret);
CREATE INDEX names FOR (p:Person) ON (p.name);
CREATE ROLE clerk;
GRANT ACCESS ON DATABASE neo4j TO clerk;
GRANT MATCH {*} ON GRAPH neo4j TO clerk;
DENY TRAVERSE ON GRAPH neo4j NODES Secret TO clerk;
DENY READ {salary} ON GRAPH neo4j NODES Person TO clerk;
GRANT MERGE {name} ON GRAPH neo4j NODES Person TO clerk
"""
STORED = "JSON.stringify([localStorage, sessionStorage])"


@pytest.fixture(scope="module")
def gateway(tmp_path_factory: pytest.TempPathFactory) -> Iterator[GatewayProcess]:
    directory = tmp_path_factory.mktemp("logins")
    with GatewayProcess(directory, servers="real", administrator=["ada", "password"]) as running:
        yield running


@pytest.fixture(scope="module")
def db(gateway: GatewayProcess) -> Iterator[neo4j.Session]:
    with gateway.driver(auth=("ada", "password")) as driver, driver.session() as session:
        for statement in SETUP.split(";"):
            session.run(statement).consume()
        yield session


@pytest.fixture(scope="module")
def browser() -> Iterator[Any]:
    with opened_page() as first:
        yield first.context.browser


@pytest.fixture
def page(gateway: GatewayProcess, db: neo4j.Session, browser: Any) -> Iterator[Any]:
    """The login form in a browser that has stored nothing. The clerk cy is new, too."""
    db.run("CREATE OR REPLACE USER cy SET PASSWORD 'password' CHANGE NOT REQUIRED").consume()
    db.run("GRANT ROLE clerk TO cy").consume()
    errors: list[Exception] = []
    with browser.new_context() as context:
        opened = context.new_page()
        opened.set_default_timeout(PATIENCE_MS)
        opened.on("pageerror", lambda error: errors.append(error))
        opened.goto(f"http://127.0.0.1:{gateway.port}/")
        yield opened
    assert errors == []


def log_in(page: Any, user: str, password: str = "password") -> None:
    page.get_by_label("User").fill(user)
    page.get_by_label("Password", exact=True).fill(password)
    page.get_by_role("button", name="Log in").click()
    page.get_by_role("button", name="Log out").wait_for()


def log_out(page: Any) -> None:
    page.get_by_role("button", name="Log out").click()
    page.get_by_role("heading", name="Log in").wait_for()


def start(page: Any, script: str) -> None:
    page.get_by_label("Cypher query").fill(script)
    page.keyboard.press("Control+Enter")


def test_a_script_ends_with_its_login(page: Any, db: neo4j.Session) -> None:
    held: list[Any] = []
    sent: list[str] = []

    def hold(route: Any) -> None:
        sent.append(route.request.post_data_json["statement"])
        held.append(route) if sent[-1] == "RETURN 'slow'" else route.fallback()

    log_in(page, "cy")
    with intercepted(page, hold):
        with page.expect_request(lambda request: "\"RETURN 'slow'\"" in (request.post_data or "")):
            start(page, "RETURN 'slow'; CREATE (:Forbidden)")
        with page.expect_event("requestfailed", lambda request: "slow" in request.post_data):
            log_out(page)
        log_in(page, "ada")
        held[0].fallback()
        run_query(page, "RETURN 1")
    assert not [statement for statement in sent if statement == "CREATE (:Forbidden)"]
    assert db.run("MATCH (n:Forbidden) RETURN count(n)").value() == [0]
    assert page.locator(".frame").count() == 1


def test_the_next_user_finds_nothing_of_the_last(page: Any) -> None:
    log_in(page, "ada")
    run_query(page, ":param pin => 'p-4711'\nMATCH (s:Secret) RETURN s, 'h-4711'")
    page.get_by_role("button", name="Style of Secret").click()
    page.get_by_role("radio", name="red").click()
    page.get_by_label("Cypher query").fill("RETURN 'saved-4711'")
    page.get_by_role("button", name="Save", exact=True).click()
    answer(page, "Save", "Mine")
    assert "h-4711" in page.evaluate(STORED)
    log_out(page)
    assert "h-4711" not in page.evaluate(STORED)

    log_in(page, "cy")
    run_query(page, ":params")
    page.locator(".sidebar").get_by_text("Person").wait_for()
    assert not [word for word in ("4711", "Mine", "Secret", "salary") if word in page.content()]
    assert page.get_by_label("Earlier queries").locator("option").count() == 2
    log_out(page)

    log_in(page, "ada")
    page.locator(".sidebar").get_by_role("button", name="Mine", exact=True).click()
    assert page.get_by_label("Cypher query").input_value() == "RETURN 'saved-4711'"


@pytest.mark.slow
def test_the_next_user_is_not_told_the_last_one_s_database(page: Any, db: neo4j.Session) -> None:
    db.run("CREATE DATABASE layoffs IF NOT EXISTS").consume()
    log_in(page, "ada")
    page.get_by_label("Database", exact=True).select_option("layoffs")
    page.get_by_role("link", name="Schema").click()
    log_out(page)
    assert "layoffs" not in page.url
    page.go_back()
    log_in(page, "cy")
    page.locator(".sidebar").get_by_text("Person").wait_for()
    assert "layoffs" not in page.content() + page.url


@pytest.mark.slow
def test_saved_queries_belong_to_a_user_and_not_to_a_name(page: Any, db: neo4j.Session) -> None:
    def saved_names(user: str) -> list[str]:
        log_in(page, user)
        page.locator(".sidebar").get_by_text("Person").wait_for()
        names = page.locator(".saved .entry").all_inner_texts()
        log_out(page)
        return list(names)

    of_last_release = ['rayft.saved.["cy"]', '[{"name": "Mine", "query": "RETURN 1"}]']
    page.evaluate("(item) => localStorage.setItem(...item)", of_last_release)
    assert saved_names("cy") == ["Mine"]
    db.run("RENAME USER cy TO di").consume()
    db.run("CREATE USER cy SET PASSWORD 'password' CHANGE NOT REQUIRED").consume()
    db.run("GRANT ROLE clerk TO cy").consume()
    assert [saved_names("cy"), saved_names("di")] == [[], ["Mine"]]
    db.run("CREATE OR REPLACE USER di SET PASSWORD 'password' CHANGE NOT REQUIRED").consume()
    db.run("GRANT ROLE clerk TO di").consume()
    assert saved_names("di") == []


@pytest.mark.slow
def test_logging_out_needs_no_server(page: Any) -> None:
    log_in(page, "cy")
    run_query(page, "RETURN 'r-4711' AS result")
    page.context.set_offline(True)
    log_out(page)
    assert "4711" not in page.content()
    page.context.set_offline(False)
    log_in(page, "ada")


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "change",
    [
        "ALTER USER cy SET PASSWORD 'another one' CHANGE NOT REQUIRED",
        "ALTER USER cy SET PASSWORD CHANGE REQUIRED",
        "ALTER USER cy SET STATUS SUSPENDED",
    ],
)
def test_a_revoked_login_takes_its_results_along(page: Any, db: neo4j.Session, change: str) -> None:
    log_in(page, "cy")
    run_query(page, "RETURN 'r-4711' AS result")
    page.get_by_role("button", name="Share").click()
    db.run(change).consume()
    page.evaluate("dispatchEvent(new Event('focus'))")
    page.get_by_text("Your login has ended").wait_for()
    assert "4711" not in page.content() and page.get_by_role("dialog").count() == 0


def open_cluster_view(page: Any) -> None:
    page.get_by_role("link", name="Cluster").click()
    page.locator(".server").first.wait_for()


@pytest.mark.slow
def test_polling_with_an_outdated_password_locks_nobody_out(page: Any, db: neo4j.Session) -> None:
    log_in(page, "cy")
    open_cluster_view(page)
    sent: list[Any] = []
    with held(page, "SHOW TRANSACTIONS") as waiting:  # the password changes between two polls
        eventually(lambda: page.title() and waiting, "the next poll begins")
        page.on("request", lambda request: sent.append(request.url))
        db.run("ALTER USER cy SET PASSWORD 'another one' CHANGE NOT REQUIRED").consume()
    page.get_by_text("Your login has ended").wait_for()
    assert sent == []
    log_in(page, "cy", "another one")


@pytest.mark.slow
def test_a_login_that_is_locked_out_ends_and_stops_polling(page: Any) -> None:
    """The first refusals may have come too late for the deadline of their poll."""
    error = {"code": codes.AUTHENTICATION_RATE_LIMIT, "message": "Too many wrong passwords."}
    log_in(page, "cy")
    open_cluster_view(page)
    with intercepted(page, lambda route: route.fulfill(status=429, json={"errors": [error]})):
        page.get_by_text("Your login has ended. Too many wrong passwords.").wait_for()


@pytest.mark.slow
def test_a_result_is_not_saved_after_the_password_has_changed(page: Any, db: neo4j.Session) -> None:
    downloads: list[Any] = []
    page.on("download", lambda download: downloads.append(download))
    log_in(page, "cy")
    run_query(page, "RETURN 1")
    page.wait_for_load_state("networkidle")
    db.run("ALTER USER cy SET PASSWORD 'another one' CHANGE NOT REQUIRED").consume()
    page.evaluate("document.querySelector('[aria-label=\"Save as CSV\"]')?.click()")
    page.get_by_text("Your login has ended").wait_for()
    assert downloads == []


@pytest.mark.slow
def test_after_changing_one_s_own_password_the_new_one_logs_in(page: Any) -> None:
    log_in(page, "cy")
    page.locator(".sidebar").get_by_text("Person").wait_for()
    statuses: list[int] = []
    page.on("response", lambda response: statuses.append(response.status))
    start(page, "ALTER CURRENT USER SET PASSWORD FROM 'password' TO 'another one'; RETURN 1")
    page.get_by_text("Your login has ended").wait_for()
    log_in(page, "cy", "another one")
    assert [status for status in statuses if status >= 400] == [401]


def test_the_schema_shows_what_a_restricted_role_may_see(page: Any) -> None:
    log_in(page, "cy")
    page.get_by_role("link", name="Schema").click()
    row = page.locator(".schema tr", has_text="Person")
    assert row.inner_text().split() == ["Person", "1", "name", "String"]
    wait_for_rest(page)
    text = page.inner_text("main")
    assert "Secret" not in text and text.count("Not shown.") == 2 and "SHOW INDEX" in text
    assert page.locator("#notice").is_hidden()


@pytest.mark.slow
@pytest.mark.parametrize(("user", "counts"), [("ada", 3), ("cy", 0)])
def test_only_who_sees_all_nodes_gets_their_number(page: Any, user: str, counts: int) -> None:
    log_in(page, user)
    page.get_by_role("link", name="Cluster").click()
    page.locator(".server").get_by_text("Waiting queries").first.wait_for()
    assert page.locator(".server").get_by_text("Nodes").count() == counts


@pytest.mark.slow
def test_a_restricted_user_sees_servers_as_up_only_while_a_leader_answers(page: Any) -> None:
    forbidden = {"errors": [{"code": "Neo.ClientError.Security.Forbidden", "message": "No."}]}
    lost = []

    def answer(route: Any) -> None:
        statement = route.request.post_data_json["statement"]
        if statement.startswith(("SHOW SERVERS", "SHOW STORAGE")):  # the pretended server tells all
            route.fulfill(status=400, json=forbidden)
        elif lost and statement.startswith("MATCH"):
            route.abort()
        else:
            route.fallback()

    log_in(page, "cy")
    with intercepted(page, answer):
        page.get_by_role("link", name="Cluster").click()
        page.get_by_text("3 of 3 servers are up.").wait_for()
        lost.append("the leader")
        page.get_by_text("0 of 3 servers are known to be up. No leader answers").wait_for()
        assert "The cluster has no leader" in page.inner_text(".outage")
