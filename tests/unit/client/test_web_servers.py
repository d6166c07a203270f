"""The rule for transactions holds in FastAPI under uvicorn, and under waitress."""

import socket
import threading
from contextlib import closing, contextmanager, suppress
from http.client import HTTPConnection, IncompleteRead
from typing import Annotated

import pytest
import uvicorn
from test_sharing_a_handle import create, names
from waitress import create_server

import rayft

pytestmark = pytest.mark.extended(needs="whole servers")

CREATE = "CREATE ({name: $name})"
SECONDS_MAX = 60


@pytest.fixture(scope="module")
def opened():
    with rayft.open() as handle:
        yield handle


@pytest.fixture
def db(opened):
    opened.query("MATCH (n) DETACH DELETE n")
    return opened


@contextmanager
def client_of(port):
    """Yield a function that posts on one kept connection, and returns the answer's status."""

    def post(path):
        # uvicorn passes a request's context on to the next one only if its body has paused reading.
        connection.request("POST", path, b"x" * 200_000)
        with connection.getresponse() as answer, suppress(IncompleteRead):
            answer.read()
        return answer.status

    with closing(HTTPConnection("127.0.0.1", port, timeout=SECONDS_MAX)) as connection:
        yield post


def fastapi_app(db):
    fastapi = pytest.importorskip("fastapi")
    app = fastapi.FastAPI()

    def blocking_transaction():
        with db.transaction() as tx:
            yield tx

    async def transaction():
        async with db.transaction() as tx:
            yield tx

    @app.exception_handler(rayft.QueryError)
    def refused(request, error):
        return fastapi.Response(status_code=423 if "db.independent()" in error.message else 500)

    def end(status):
        if status != 200:
            raise fastapi.HTTPException(status)

    @app.post("/blocking/{name}/{status}")
    def blocking(
        tx: Annotated[object, fastapi.Depends(blocking_transaction, scope="function")],
        name: str,
        status: int,
    ):
        create(tx, name)
        end(status)

    @app.post("/awaited/{name}/{status}")
    async def awaited(
        tx: Annotated[object, fastapi.Depends(transaction, scope="function")],
        request: fastapi.Request,
        name: str,
        status: int,
    ):
        await request.body()
        await tx.aquery(CREATE, name=name)
        end(status)

    @app.post("/mistaken", dependencies=[fastapi.Depends(transaction, scope="function")])
    async def mistaken(request: fastapi.Request):
        await request.body()
        await db.aquery(CREATE, name="mistaken")

    @app.post("/alone/{name}")
    async def alone(request: fastapi.Request, name: str):
        await request.body()
        await db.aquery(CREATE, name=name)

    @app.post("/stream/{name}/{status}")
    def stream(name: str, status: int):
        def pieces():
            with suppress(fastapi.HTTPException), db.transaction() as tx:
                for _ in range(2):
                    create(tx, name)
                    yield b"piece"
                end(status)

        return fastapi.responses.StreamingResponse(pieces())

    return app


@pytest.fixture
def post(db):
    server = uvicorn.Server(uvicorn.Config(fastapi_app(db), log_config=None, ws="none"))
    with socket.create_server(("127.0.0.1", 0)) as listener:
        thread = threading.Thread(target=server.run, args=([listener],))
        thread.start()
        try:
            with client_of(listener.getsockname()[1]) as post:
                yield post
        finally:
            server.should_exit = True
            thread.join(SECONDS_MAX)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("endpoint", ["blocking", "awaited"])
def test_an_endpoint_gets_its_transaction_from_a_dependency(db, post, endpoint):
    assert post(f"/{endpoint}/lost/409") == 409
    assert post("/alone/later") == 200
    assert post(f"/{endpoint}/kept/200") == 200
    assert names(db) == ["kept", "later"]


def test_an_endpoint_that_writes_with_the_handle_is_refused(db, post):
    assert post("/mistaken") == 423
    assert post("/alone/later") == 200
    assert names(db) == ["later"]


def test_all_writes_of_a_streamed_block_share_its_outcome(db, post):
    assert post("/stream/lost/409") == post("/stream/kept/200") == 200
    assert names(db) == ["kept", "kept"]


def test_under_waitress_no_acknowledged_write_goes_with_a_rollback(db):
    left_open = []

    def app(environ, start_response):
        match environ["PATH_INFO"].split("/")[1:]:
            case ["statement"]:
                with suppress(rayft.QueryError):
                    db.query("BEGIN")
            case ["begin"]:
                left_open.append(db.transaction())
                create(left_open[0], "lost")
            case ["rollback"]:
                left_open.pop().rollback()
            case ["block"]:
                with suppress(KeyError), db.transaction() as tx:
                    create(tx, "lost")
                    raise KeyError
            case ["write", name]:
                create(db, name)
        start_response("200 OK", [("Content-Length", "0")])
        return []

    server = create_server(app, host="127.0.0.1", port=0, threads=1)  # all requests share a thread
    thread = threading.Thread(target=server.run)
    thread.start()
    try:
        with client_of(server.effective_port) as post:
            for path in (
                "statement",
                "write/a",
                "begin",
                "write/b",
                "rollback",
                "block",
                "write/c",
            ):
                assert post(f"/{path}") == 200
    finally:
        server.trigger.pull_trigger(server.close)
        thread.join(SECONDS_MAX)
        server.task_dispatcher.shutdown()
    assert names(db) == ["a", "b", "c"]
