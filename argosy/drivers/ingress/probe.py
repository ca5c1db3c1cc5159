"""Checks that a host name leads to an ingress of this cluster, by sending it an HTTP-01 challenge."""

from __future__ import annotations

import secrets
import socket
from contextlib import closing
from http.client import HTTPConnection, HTTPException

from argosy_core.rules.ingress.challenges import PROBE_PREFIX

#: Seconds for connecting to each address, and for each read.
PROBE_S = 3.0


def probe(host: str, thumbprint: str, port: int = 80) -> str:
    """What went wrong; empty if the answer is right.  Blocks, follows no redirect, and repeats none of the answer."""
    token = PROBE_PREFIX + secrets.token_urlsafe(32)
    expected = f"{token}.{thumbprint}".encode()
    try:
        with closing(HTTPConnection(host, port, timeout=PROBE_S)) as connection:
            connection.request("GET", f"/.well-known/acme-challenge/{token}")
            address = connection.sock.getpeername()[0]
            with connection.getresponse() as response:
                status = response.status
                body = response.read(2 * len(expected))
    except socket.gaierror:
        return f"{host} does not resolve"
    except (OSError, HTTPException) as error:
        reason = error.strerror or str(error) if isinstance(error, OSError) else "it does not answer HTTP"
        return f"port {port} of {host}: {reason}"
    if status != 200 or body.strip() != expected:
        return f"{host} leads to {address}, which does not answer as an ingress of this cluster (HTTP status {status})"
    return ""
