"""Runs scenarios with the JavaScript driver in a page in headless Chromium, over WebSocket.

``browser.py DIRECTORY`` with the directory of the driver's package. It serves the page, and passes
scenarios to it and observations back; the page plays them with ``scenario.mjs``, as Node.js does.
"""

import json
import os
import queue
import subprocess
import sys
import tempfile
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

HERE = Path(__file__).parent
WAIT_SECONDS = 20.0  # the page asks again

PAGE = """<!doctype html><meta charset="utf-8"><title>Scenarios</title>
<script src="/neo4j.js"></script>
<script type="module">
import { play } from '/scenario.mjs'
for (;;) {
  const scenario = await (await fetch('/next')).json()
  if (scenario === null) continue
  const seen = await play(neo4j, scenario).catch(error => [{ error: String(error) }])
  await fetch('/seen', { method: 'POST', body: JSON.stringify(seen) })
}
</script>
"""

FLAGS = (
    "--headless",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-sync",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-dev-shm-usage",
)


class Page(BaseHTTPRequestHandler):
    """What the page asks for: its own files, the next scenario, and where to put what it saw."""

    driver: Path
    scenarios: queue.Queue[str] = queue.Queue()

    def do_GET(self) -> None:
        if self.path == "/next":
            try:
                self._answer(self.scenarios.get(timeout=WAIT_SECONDS).encode(), "application/json")
            except queue.Empty:
                self._answer(b"null", "application/json")
        elif self.path == "/neo4j.js":
            bundle = self.driver / "node_modules/neo4j-driver/lib/browser/neo4j-web.min.js"
            self._answer(bundle.read_bytes(), "text/javascript")
        elif self.path in ("/scenario.mjs", "/wire.mjs"):
            self._answer((HERE / self.path[1:]).read_bytes(), "text/javascript")
        elif self.path == "/":
            self._answer(PAGE.encode(), "text/html")
        else:
            self.send_error(404)

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        print(body.decode(), flush=True)
        self._answer(b"null", "application/json")

    def _answer(self, body: bytes, kind: str) -> None:
        self.send_response(200)
        self.send_header("Content-Type", kind)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        pass


def main() -> None:
    Page.driver = Path(sys.argv[1])
    server = ThreadingHTTPServer(("127.0.0.1", 0), Page)
    server.daemon_threads = True
    threading.Thread(target=server.serve_forever, daemon=True).start()
    flags = [*FLAGS, "--no-sandbox"] if os.geteuid() == 0 else FLAGS  # root has no sandbox
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as profile:
        address = f"http://127.0.0.1:{server.server_port}/"
        browser = subprocess.Popen(
            ["chromium", *flags, f"--user-data-dir={profile}", address],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
        )
        try:
            for line in sys.stdin:
                Page.scenarios.put(json.dumps(json.loads(line)))
        finally:
            browser.terminate()
            browser.wait()


if __name__ == "__main__":
    main()
