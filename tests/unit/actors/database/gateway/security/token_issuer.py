"""An OpenID Connect issuer on loopback: it serves discovery and its keys, and signs tokens."""

import json
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import jwt
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa

AUDIENCE = "graph"


class Issuer:
    """A context manager. ``answers`` replaces what a path gives by a status and a body."""

    def __init__(self) -> None:
        self.keys: dict[str, tuple[str, Any]] = {}  # algorithm and private key, by id
        self.asked: list[str] = []
        self.answers: dict[str, tuple[int, bytes]] = {}
        self.may_answer = threading.Event()
        self.may_answer.set()
        self.add_key("first", "RS256")
        issuer = self

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                issuer.asked.append(self.path)
                issuer.may_answer.wait(30)
                status, body = issuer.answers.get(self.path) or (200, issuer.document(self.path))
                self.send_response(status)
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            def log_message(self, *_: Any) -> None:
                pass

        self._server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self._server.handle_error = lambda *_: None  # a client may have given up
        self.url = f"http://127.0.0.1:{self._server.server_port}"

    def __enter__(self) -> Issuer:
        threading.Thread(target=self._server.serve_forever, args=(0.02,), daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.may_answer.set()
        self._server.shutdown()
        self._server.server_close()

    def add_key(self, name: str, algorithm: str = "ES256") -> None:
        make = {
            "RS256": lambda: rsa.generate_private_key(65537, 2048),
            "ES256": lambda: ec.generate_private_key(ec.SECP256R1()),
            "EdDSA": ed25519.Ed25519PrivateKey.generate,
        }
        self.keys[name] = algorithm, make[algorithm]()

    def document(self, path: str) -> bytes:
        if path != "/keys":
            return json.dumps({"issuer": self.url, "jwks_uri": f"{self.url}/keys"}).encode()
        keys = [
            jwt.get_algorithm_by_name(algorithm).to_jwk(key.public_key(), True) | {"kid": name}
            for name, (algorithm, key) in self.keys.items()
        ]
        return json.dumps({"keys": keys}).encode()

    def token(self, key: str = "first", *, with_id: bool = True, **claims: Any) -> str:
        """Sign a token. A claim that is None is left out."""
        usual = {"iss": self.url, "aud": AUDIENCE, "sub": "kay", "exp": time.time() + 3600}
        payload = {name: value for name, value in (usual | claims).items() if value is not None}
        algorithm, private_key = self.keys[key]
        signing_key = jwt.PyJWK(jwt.get_algorithm_by_name(algorithm).to_jwk(private_key, True))
        return jwt.encode(payload, signing_key, algorithm, {"kid": key} if with_id else None)
