"""A voter closes the keys that units name, and their leases, through v2 and v3. The machine's part is a stand-in."""

from __future__ import annotations

import json
from base64 import b64encode
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from argosy.gateway.auth.named_keys import NamedKeys
from argosy.gateway.http.caller import Caller, Origin, Peer, PlacedUnit
from argosy.gateway.http.request import Request
from argosy.gateway.policy import FleetAccess
from argosy.gateway.server import Gateway
from argosy.gateway.subscriptions import RECHECK_S
from argosy_core.rules import unit_identity
from argosy_core.rules.records import ALIVE, MACHINES, PLACES, STATES, UNITS
from argosy_core.store import commands, tree
from argosy_core.store.store import Store, prefix_end
from kernel.problems import Problems
from metrics.exporter import Exporter

from ....fuzz import apis

#: The origins of connections, by the name of the client.
ORIGINS = {
    "stranger": Origin(),
    "root": Origin(has_all_keys=True),
    "pay": Origin(unit=PlacedUnit("m", "pay.service")),
    "shop": Origin(unit=PlacedUnit("m", "shop.service")),
}
TOKEN = unit_identity.make_token("m", "pay.service", "5ec")


def file_with(keys: str) -> str:
    return f"[Service]\nExecStart=/bin/true\n[X-Argosy]\nKeys={keys}\n"


def write(store: Store, key: bytes, **record: object) -> None:
    store.apply(0, commands.put(key, json.dumps(record).encode()))


def span(key: str, end: str = "") -> dict[str, str]:
    return {"key": b64encode(key.encode()).decode(), "range_end": b64encode(end.encode()).decode()}


class Client(apis.Client):
    """One connection, which keeps what it is sent."""

    def __init__(self, name: str) -> None:
        super().__init__(False)
        self.caller = Caller(peer=Peer((name, 1), ("127.0.0.1", 4001)))
        self.received = b""

    def write(self, request: Any, data: bytes = b"") -> bool:
        self.received += data
        return True

    def finish(self, request: Any, data: bytes) -> None:
        self.received += data

    @property
    def status(self) -> int:
        return int(self.received.split()[1])

    def json(self) -> Any:
        return json.loads(self.received.partition(b"\r\n\r\n")[2])


class Voter(Gateway):
    """A gateway whose store applies commands at once, and whose timers ring only when the test says so."""

    def __init__(self, open_keys: bool | None = None, has_fleet: bool = True) -> None:
        self.timers: list[tuple[float, Callable[[], None]]] = []
        self.identified: list[str] = []
        self.peer = apis.Peer()
        self.peer.view.is_current = True
        self.store = self.peer.store
        fleet = FleetAccess(apis.Control(), (Path("/run/a"),), frozenset(), False, open_keys, self._find_origin)
        fleet = fleet if has_fleet else None
        super().__init__(apis.Loop(), [], "c" * 32, False, self.peer, Exporter(), lambda error: None, fleet)
        self.system = SimpleNamespace(problems=Problems(lambda message: None))
        self.backend.subscriptions.renew()
        write(self.store, ALIVE + b"m", name="h1", boot_id="b")
        self.run_unit("pay.service", "/pay/ write, /shared/ write, /etc/rate read")
        self.run_unit("shop.service", "/shop/ write, /shared/ write")
        for key in (b"/pay/payout", b"/etc/rate", b"/etc/motd", b"/free/a"):
            self.store.apply(0, commands.put(key, b"value"))

    def _find_origin(self, client: tuple[str, int], server: tuple[str, int]) -> Origin:
        self.identified.append(client[0])
        return ORIGINS[client[0]]

    def after(self, seconds: float, action: Callable[[], None]) -> None:
        self.timers.append((seconds, action))

    def wait(self, seconds: float = 0.0) -> None:
        """Ring the timers of at most this length once, and then do all work that is due at once."""
        while due := [timer for timer in self.timers if timer[0] <= seconds]:
            self.timers = [timer for timer in self.timers if timer[0] > seconds]
            seconds = 0.0
            for _, action in due:
                action()

    def run_unit(self, unit: str, keys: str) -> None:
        where = f"m/{unit}".encode()
        write(self.store, UNITS + unit.encode(), content=file_with(keys))
        write(self.store, PLACES + where, content=file_with(keys))
        digest = unit_identity.token_hash(unit_identity.make_token("m", unit, "5ec"))
        write(self.store, STATES + where, fence=self.store.live[PLACES + where].create, token_hash=digest)

    def send(self, who: str | Client, method: str, target: str, body: object = None, token: str = "") -> Client:
        client = Client(who) if isinstance(who, str) else who
        client.received = b""
        path, _, query = target.partition("?")
        headers = {b"host": b"localhost", **({b"authorization": f"Bearer {token}".encode()} if token else {})}
        request = Request(client)
        request.take_over(method, path, query, headers, b"" if body is None else json.dumps(body).encode(), False, True)
        self.server.take(request)
        self.wait()
        return client

    def v3(self, who: str | Client, path: str, body: object, token: str = "") -> Client:
        return self.send(who, "POST", f"/v3/{path}", body, token)

    def lease(self, who: str, token: str = "") -> str:
        return self.v3(who, "lease/grant", {"TTL": 60}, token).json()["ID"]


PUT = {"request_put": span("/pay/payout")}
NAME = {"name": span("/pay/lock")["key"]}
#: Requests that touch a key of ``pay``, and no key of another unit.
NAMED = [
    ("GET", "/v2/keys/pay/payout", None),
    ("GET", "/v2/keys/free/../pay/payout", None),
    ("GET", "/v2/keys/pay", None),
    ("GET", "/v2/keys/etc", None),
    ("GET", "/v2/keys/etc?quorum=true", None),
    ("GET", "/v2/keys/etc?recursive=true", None),
    ("GET", "/v2/keys/pay/payout?wait=true", None),
    ("PUT", "/v2/keys/pay/payout?value=other", None),
    ("POST", "/v2/keys/pay?value=other", None),
    ("DELETE", "/v2/keys/pay?recursive=true", None),
    ("POST", "/v3/kv/range", span("/pay/payout")),
    ("POST", "/v3/kv/range", span("/f", "/q")),
    ("POST", "/v3/kv/put", span("/pay/new")),
    ("POST", "/v3/kv/deleterange", span("/p", "/q")),
    ("POST", "/v3/kv/txn", {"compare": [span("/pay/payout")]}),
    ("POST", "/v3/kv/txn", {"failure": [{"request_txn": {"success": [PUT]}}]}),
    ("POST", "/v3/watch", {"create_request": span("/p", "/q")}),
    ("POST", "/v3/lock/lock", NAME),
    ("POST", "/v3/election/campaign", NAME),
    ("POST", "/v3/election/observe", NAME),
]
#: Requests that even ``pay`` may not make.
WIDER = [
    ("GET", "/v2/keys/?recursive=true", None),
    ("PUT", "/v2/keys/etc/rate?value=other", None),
    ("PUT", "/v2/keys/etc?dir=true&prevExist=true&ttl=1", None),
    ("DELETE", "/v2/keys/etc?recursive=true", None),
    ("POST", "/v3/kv/range", span("\0", "\0")),
    ("POST", "/v3/kv/deleterange", span("/d", "0")),
]
UNNAMED = [
    ("GET", "/v2/keys/etc/motd", None),
    ("GET", "/v2/keys/free?recursive=true", None),
    ("GET", "/v2/keys/free?recursive=true&wait=true", None),
    ("PUT", "/v2/keys/payment?value=1&ttl=5", None),
    ("PUT", "/v2/keys/pa?value=1&ttl=5", None),
    ("POST", "/v2/keys/etc?value=1", None),
    ("DELETE", "/v2/keys/free?recursive=true", None),
    ("POST", "/v3/kv/range", span("/f", "/pay")),
    ("POST", "/v3/kv/range", span("/t", "\0")),
    ("POST", "/v3/kv/txn", {"success": [{"request_put": span("/free/b")}]}),
    ("POST", "/v3/kv/compaction", {"revision": 2}),
    ("POST", "/v3/watch", {"create_request": span("/free/", "/free0")}),
]


@pytest.mark.parametrize("asked", NAMED, ids=str)
def test_a_named_key_is_open_only_to_its_unit_and_to_root(asked) -> None:
    voter = Voter()
    revision = voter.store.revision
    for who in ("stranger", "shop"):
        refused = voter.send(who, *asked)
        assert refused.status in (401, 403) and b"a unit names it" in refused.received
    assert voter.store.revision == revision
    for who, token in (("pay", ""), ("root", ""), ("stranger", TOKEN)):
        assert Voter().send(who, *asked, token).status in (200, 201)


@pytest.mark.parametrize("asked", WIDER, ids=str)
def test_a_unit_gets_no_more_than_it_names(asked) -> None:
    voter = Voter()
    assert {voter.send(who, *asked).status for who in ("stranger", "pay")} <= {401, 403}
    assert voter.send("root", *asked).status == 200


@pytest.mark.parametrize("asked", UNNAMED, ids=str)
def test_anybody_uses_the_other_keys_without_being_identified(asked) -> None:
    voter = Voter()
    assert voter.send("stranger", *asked).status in (200, 201)
    assert not voter.identified


@pytest.mark.parametrize("settings", [{"open_keys": True}, {"has_fleet": False}], ids=str)
def test_open_keys_and_the_program_etcd_close_nothing(settings) -> None:
    for asked in NAMED + WIDER:
        assert Voter(**settings).send("stranger", *asked).status in (200, 201), asked


def test_a_stranger_lists_a_directory_that_shows_no_named_value(monkeypatch: pytest.MonkeyPatch) -> None:
    voter = Voter()
    listed = voter.send("stranger", "GET", "/v2/keys/").json()["node"]["nodes"]
    assert [node["key"] for node in listed] == ["/etc", "/free", "/pay"]
    monkeypatch.setattr(tree, "KEYS_AT_ONCE_MAX", 1)
    assert voter.send("stranger", "GET", "/v2/keys/etc").status == 401


def test_a_connection_is_identified_once() -> None:
    voter = Voter()
    client = Client("pay")
    assert [voter.send(client, *asked).status for asked in NAMED[:3]] == [200] * 3
    assert voter.identified == ["pay"]


def test_a_unit_keeps_its_keys_while_its_machine_has_no_lease() -> None:
    voter = Voter()
    for key in (ALIVE + b"m", STATES + b"m/pay.service"):
        voter.store.apply(0, commands.delete(key))
    assert voter.send("pay", *NAMED[0]).status == 200


@pytest.mark.parametrize("asked", [NAMED[0], NAMED[12]], ids=str)
def test_a_restarted_voter_catches_up_before_it_decides(asked) -> None:
    voter = Voter()
    voter.peer.store = Store()
    voter.peer.view.is_current = False
    answer = voter.peer.ask_back

    def catch_up_and_answer(message: object, then: Callable[..., None]) -> None:
        voter.peer.store = voter.store
        answer(message, then)

    voter.peer.ask_back = catch_up_and_answer
    assert voter.send("stranger", *asked).status in (401, 403)


# -- leases ----------------------------------------------------------------------------------------


@pytest.mark.parametrize("key", ["", "/free/b", "/shared/a"])
def test_nobody_touches_the_lease_of_another_service(key: str) -> None:
    voter = Voter()
    lease = voter.lease("pay")
    if key:
        assert voter.v3("pay", "kv/put", {**span(key), "lease": lease}).status == 200
    attach = {**span("/free/c"), "lease": lease}
    calls = [(f"lease/{name}", {"ID": lease}) for name in ("revoke", "keepalive", "timetolive")]
    calls += [("kv/put", attach), ("kv/txn", {"success": [{"request_put": attach}]})]
    for who in ("stranger", "shop"):
        assert [voter.v3(who, *call).status for call in calls] == [403] * len(calls)
    assert voter.v3("pay", "lease/keepalive", {"ID": lease}).status == 200
    assert voter.v3("pay", "lease/revoke", {"ID": lease}).status == 200
    assert voter.v3("root", "lease/revoke", {"ID": voter.lease("pay")}).status == 200


def test_a_lease_with_a_named_key_is_closed_whoever_got_it() -> None:
    voter = Voter()
    closed = voter.lease("root")
    voter.v3("root", "kv/put", {**span("/pay/a"), "lease": closed})
    common = voter.lease("stranger")
    voter.v3("stranger", "kv/put", {**span("/free/b"), "lease": common})
    for name in ("revoke", "keepalive", "timetolive"):
        assert voter.v3("stranger", f"lease/{name}", {"ID": closed, "keys": True}).status == 403
    assert voter.v3("stranger", "lease/leases", {}).json()["leases"] == [{"ID": common}]
    assert voter.v3("pay", "lease/keepalive", {"ID": closed}).status == 200
    assert voter.v3("shop", "lease/revoke", {"ID": common}).status == 200


def test_where_all_keys_are_closed_a_token_opens_only_its_own_leases() -> None:
    voter = Voter(open_keys=False)
    lease = voter.lease("stranger", TOKEN)
    other = unit_identity.make_token("m", "shop.service", "5ec")
    assert voter.v3("root", "lease/revoke", {"ID": lease}, other).status == 403
    assert voter.v3("stranger", "lease/revoke", {"ID": lease}, TOKEN).status == 200


# -- watches ---------------------------------------------------------------------------------------


def watches_of(voter: Voter, key: str, token: str = "") -> list[Client]:
    return [
        voter.send("stranger", "GET", f"/v2/keys{key}?wait=true&stream=true&recursive=true", token=token),
        voter.v3("stranger", "watch", {"create_request": span(f"{key}/", f"{key}0")}, token),
        voter.v3("stranger", "election/observe", {"name": span(key)["key"]}, token),
    ]


def commit(voter: Voter, command: commands.Command) -> None:
    _, events = voter.store.apply(0, command)
    subscriptions = voter.backend.subscriptions
    subscriptions.receive(subscriptions._store_watch, events)
    voter.wait()


def publish(voter: Voter, key: bytes, value: bytes) -> None:
    commit(voter, commands.put(key, value))


def have_seen(watches: list[Client], value: bytes) -> list[bool]:
    return [value in watch.received or b64encode(value) in watch.received for watch in watches]


@pytest.mark.parametrize("open_keys", [None, False])
def test_a_watch_ends_with_its_token(open_keys: bool | None) -> None:
    voter = Voter(open_keys)
    watches = watches_of(voter, "/pay", TOKEN)
    voter.run_unit("other.service", "/other read")
    publish(voter, b"/pay/payout", b"before")
    voter.wait(RECHECK_S)
    assert all(have_seen(watches, b"before")) and len(voter.backend.subscriptions) == len(watches)
    commit(voter, commands.delete(STATES + b"m/pay.service"))
    voter.wait(RECHECK_S)
    assert all(have_seen(watches, b"token has ended"))
    assert not len(voter.backend.subscriptions)


def test_the_watch_of_a_stranger_gets_no_event_once_its_keys_are_named() -> None:
    voter = Voter()
    watches = watches_of(voter, "/free")
    publish(voter, b"/free/a", b"before")
    voter.run_unit("other.service", "/free/a read")
    publish(voter, b"/free/a", b"afterwards")
    assert all(have_seen(watches, b"before")) and all(have_seen(watches, b"a unit names it"))
    assert not any(have_seen(watches, b"afterwards"))


# -- the index -------------------------------------------------------------------------------------


@pytest.mark.parametrize("is_compacted", [False, True])
def test_keys_are_named_for_as_long_as_a_unit_or_its_placement_exists(is_compacted: bool) -> None:
    store = Store()
    named = NamedKeys(lambda: store)

    def prefixes() -> list[bytes]:
        if is_compacted:
            store.apply(0, commands.put(b"/other", b""))
            store.apply(0, commands.compact(store.revision))
        return [low for low, high in named.within(b"", b"") if high == prefix_end(low)]

    content = file_with("/all/ read, /each/%i/ write, /on/%H/ write")
    write(store, MACHINES + b"m", name="h1")
    assert prefixes() == []
    write(store, UNITS + b"a@.service", content=content)
    assert prefixes() == [b"/all/"]
    write(store, UNITS + b"a@1.service", content=content)
    assert prefixes() == [b"/all/", b"/each/1/"]
    write(store, PLACES + b"m/a@1.service", content=content)
    for unit in (b"a@.service", b"a@1.service"):
        store.apply(0, commands.delete(UNITS + unit))
    assert prefixes() == [b"/all/", b"/each/1/", b"/on/h1/"]
    store.apply(0, commands.delete(PLACES + b"m/a@1.service"))
    assert prefixes() == [] and not named.names_keys("a@.service")


def test_overlapping_entries_are_merged_and_cut_to_the_range() -> None:
    store = Store()
    write(
        store, UNITS + b"a.service", content=file_with("b read prefix, bb write prefix, c read prefix, x read prefix")
    )
    named = NamedKeys(lambda: store)
    assert named.within(b"a", b"") == [(b"b", b"d"), (b"x", b"y")]
    assert named.within(b"bz", b"xa") == [(b"bz", b"d"), (b"x", b"xa")]
    assert named.within(b"c", None) == [(b"c", b"c\0")]
    assert named.within(b"d", b"x") == named.within(b"a", None) == []
