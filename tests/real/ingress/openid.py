"""The real oauth2-proxy, and an OpenID provider with one user for it.  Both know only loopback."""

from __future__ import annotations

import base64
import json
import secrets
import socket
import subprocess
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlencode, urlsplit

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import padding, rsa

from argosy.drivers.machine.interfaces import unused_port

from ... import conda
from ...waiting import wait_until

EMAIL = "ann@example.test"
_CLIENT = "tools"


def _encoded(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


class Provider(ThreadingHTTPServer):
    """The authorization code flow of OpenID Connect.  A visitor signs in by submitting a form."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.issuer = f"http://127.0.0.1:{self.server_port}"
        self.nonces: dict[str, str] = {}  # by each code that has not been redeemed
        self._key = rsa.generate_private_key(65537, 2048)

    def document(self, path: str) -> dict[str, object]:
        """Return the public keys, or else the configuration."""
        if path == "/keys":
            modulus = _encoded(self._key.public_key().public_numbers().n.to_bytes(256))
            return {"keys": [{"kty": "RSA", "alg": "RS256", "n": modulus, "e": "AQAB"}]}
        return {
            "issuer": self.issuer,
            "authorization_endpoint": f"{self.issuer}/authorize",
            "token_endpoint": f"{self.issuer}/token",
            "jwks_uri": f"{self.issuer}/keys",
            "id_token_signing_alg_values_supported": ["RS256"],
        }

    def tokens(self, code: str) -> dict[str, object]:
        """Redeem a code."""
        claims = {"iss": self.issuer, "aud": _CLIENT, "exp": int(time.time()) + 3600, "nonce": self.nonces.pop(code)}
        user = {"sub": "ann", "email": EMAIL, "email_verified": True}
        signed = ".".join(_encoded(json.dumps(part).encode()) for part in ({"alg": "RS256"}, claims | user))
        signature = _encoded(self._key.sign(signed.encode(), padding.PKCS1v15(), hashes.SHA256()))
        return {"access_token": "-", "token_type": "Bearer", "expires_in": 3600, "id_token": f"{signed}.{signature}"}


class _Handler(BaseHTTPRequestHandler):
    server: Provider

    def do_GET(self) -> None:
        if self.path.startswith("/authorize"):
            self._answer("text/html", '<form method="post"><button>Sign in as Ann</button></form>')
        else:
            self._answer("application/json", json.dumps(self.server.document(self.path)))

    def do_POST(self) -> None:
        form = dict(parse_qsl(self.rfile.read(int(self.headers["Content-Length"])).decode()))
        if self.path == "/token":
            self._answer("application/json", json.dumps(self.server.tokens(form["code"])))
            return
        asked = dict(parse_qsl(urlsplit(self.path).query))
        code = secrets.token_hex()
        self.server.nonces[code] = asked.get("nonce", "")
        self.send_response(303)
        self.send_header("Location", f"{asked['redirect_uri']}?{urlencode({'code': code, 'state': asked['state']})}")
        self.end_headers()

    def _answer(self, kind: str, text: str) -> None:
        self.wfile.write(f"HTTP/1.0 200 OK\r\nContent-Type: {kind}\r\n\r\n{text}".encode())

    def log_message(self, *_: object) -> None:
        """Nothing is logged."""


@contextmanager
def oauth2_proxy(callback: str, domain: str) -> Iterator[int]:
    """Run it with the guide's options for all host names below ``domain``, and yield its port."""
    program = conda.program("oauth2-proxy", "oauth2-proxy>=7.6", "oauth2-proxy")
    port = unused_port()
    with Provider() as provider:
        threading.Thread(target=provider.serve_forever, args=(0.05,), daemon=True).start()
        options = f"""
            --http-address=127.0.0.1:{port} --provider=oidc --oidc-issuer-url={provider.issuer} --client-id={_CLIENT}
            --client-secret={secrets.token_hex()} --cookie-secret={secrets.token_hex(16)} --email-domain=example.test
            --redirect-url={callback} --cookie-domain=.{domain} --whitelist-domain=.{domain}:* --reverse-proxy
            --upstream=static://202 --set-xauthrequest --skip-provider-button --request-logging=false
        """
        with subprocess.Popen([program, *options.split()], env={}) as process:
            try:
                wait_until("oauth2-proxy", lambda: socket.create_connection(("127.0.0.1", port)).close() is None)
                yield port
            finally:
                process.terminate()
                provider.shutdown()
