"""FleetLock: the reboot lock for the update agents of Fedora CoreOS.

``POST /v1/pre-reboot`` takes a slot of the lock, ``POST /v1/steady-state`` releases it; a client may
repeat both.  The body names the host and the group.  The protocol requires a header, so that no
other HTTP client asks by accident.
"""

from __future__ import annotations

import json
from typing import Annotated, Any

import msgspec
from msgspec import Meta, Struct

from actors.operator.verbs import lock as lock_verbs
from argosy_core.store import locks
from kernel.address import Address
from kernel.errors import code_of, outcome_of

from .http.request import Request

PATHS = ("/v1/pre-reboot", "/v1/steady-state")
#: Longest name of a host, in characters.
ID_MAX = 256
BODY_MAX = 16 * 1024


class LockRequest:
    """One request to take or release the lock."""

    def __init__(self, control: Address, request: Request) -> None:
        self._control = control
        self.request = request

    def run(self) -> None:
        """Check the request as the protocol demands, and ask for the lock."""
        request = self.request
        if request.method != "POST":
            self._refuse(405, "method_not_allowed", f"{request.path} takes POST")
            return
        if request.header("fleet-lock-protocol").lower() != "true":
            self._refuse(400, "missing_header", "the header fleet-lock-protocol: true is missing")
            return
        try:
            client = _client(request.body)
            locks.check_group(client.group)
        except locks.LockError as error:
            self._refuse(400, "invalid_client_identity", str(error))
            return
        except ValueError as error:
            self._refuse(400, "decode_error", str(error))
            return
        if request.path == PATHS[0]:
            command = lock_verbs.ACQUIRE(machine=client.id, group=client.group, by=locks.FLEET_LOCK, reason="reboot")
        else:
            command = lock_verbs.RELEASE(machine=client.id, group=client.group, by=locks.FLEET_LOCK, force=True)
        self._control.ask_back(command, lambda value, error: self._asked(client.group, value, error))

    def _asked(self, group: str, value: Any, error: BaseException | None) -> None:
        if error is not None:
            status = outcome_of(error).http
            self._refuse(status, "no_leader" if status == 503 else code_of(error), str(error))
        elif value.get("granted", True):  # the answer to a release does not say
            self.request.answer(200, b"")
        elif value.get("quorum"):
            self._refuse(423, "quorum", value["quorum"])
        else:
            held = ", ".join(value.get("holders", [])) or "others that wait for it"
            self._refuse(423, "lock_held", f"the lock of group {group} is held by {held}")

    def _refuse(self, status: int, kind: str, text: str) -> None:
        body = json.dumps({"kind": kind, "value": text}).encode()
        self.request.answer(status, body, headers={"Retry-After": "5"} if status == 503 else None)


class _Client(Struct):
    id: Annotated[str, Meta(min_length=1, max_length=ID_MAX)]
    group: str


class _Body(Struct):
    client_params: _Client


def _client(body: bytes) -> _Client:
    """The machine and the group of a request; raises ``ValueError``."""
    if len(body) > BODY_MAX:
        raise ValueError(f"a body has at most {BODY_MAX} bytes")
    try:
        client = msgspec.json.decode(body, type=_Body).client_params
    except RecursionError:
        raise ValueError("the body is nested too deeply") from None
    if not client.id.isprintable():
        raise ValueError("client_params.id has characters that cannot be printed")
    return client
