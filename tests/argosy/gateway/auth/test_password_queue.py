"""Passwords are checked in turns: whoever sends many wrong ones delays nobody else."""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import pytest

from argosy.gateway.auth import users
from argosy.gateway.auth.password_queue import CHECKS_PER_CLIENT_MAX, CLIENTS_MAX, PasswordQueue
from argosy.gateway.auth.users import Access
from argosy.gateway.http.caller import Caller, client_of
from argosy.gateway.http.request import Request
from argosy.gateway.v2.keys import identify
from argosy.gateway.v3.convert import STATUS
from argosy.gateway.v3.users import authenticate
from argosy_core.store.store import Store


class Thread:
    """The thread that checks passwords; each step is one check."""

    def __init__(self) -> None:
        self._given: list[tuple[Callable[[], Any], Callable[[Any], None]]] = []

    def run(self, work: Callable[[], Any], then: Callable[[Any], None]) -> None:
        assert not self._given, "one check at a time"
        self._given.append((work, then))

    def step(self) -> None:
        """Finish the check that is under way."""
        work, then = self._given.pop()
        then(work())

    def finish(self) -> None:
        """Finish all of them."""
        while self._given:
            self.step()


class World:
    """A queue, and what came out of it in order."""

    def __init__(self) -> None:
        self.thread = Thread()
        self.queue = PasswordQueue(self.thread.run)
        self.checked: list[str] = []
        self.refused: list[str] = []

    def add(self, client: str, user: str, what: str) -> None:
        def then(result: Any) -> None:
            (self.refused if result is None else self.checked).append(what)

        self.queue.add(client, user, lambda: what, then)


@pytest.mark.parametrize(("client", "user"), [("10.0.0.2", "al"), ("10.0.0.1", "al"), ("10.0.0.1", "root")])
def test_80_wrong_passwords_delay_a_right_one_by_two_checks(client: str, user: str) -> None:
    """From the same address, and even for the same user."""
    world = World()
    for number in range(80):
        world.add("10.0.0.1", "root", f"wrong {number}")
    world.add(client, user, "right")
    for _ in range(3):
        world.thread.step()
    assert "right" in world.checked


def test_clients_and_their_users_take_turns() -> None:
    """However many checks one of them wants."""
    world = World()
    world.add("b", "x", "under way")
    for client, user in (("a", "x"), ("a", "x"), ("a", "y"), ("b", "x"), ("c", "z"), ("c", "z")):
        world.add(client, user, f"{client} {user}")
    world.thread.finish()
    assert world.checked == ["under way", "a x", "b x", "c z", "a y", "c z", "a x"]


def test_checks_that_wait_are_limited_for_each_client() -> None:
    """The oldest one of the user with most of them is refused."""
    world = World()
    world.add("a", "root", "under way")
    world.add("a", "al", "al's")
    for number in range(CHECKS_PER_CLIENT_MAX + 2):
        world.add("a", "root", f"wrong {number}")
    assert world.refused == ["wrong 0", "wrong 1", "wrong 2"]
    world.thread.finish()
    assert len(world.checked) == CHECKS_PER_CLIENT_MAX + 1
    assert "al's" in world.checked


def test_clients_that_wait_are_limited() -> None:
    """Clients that already wait are not refused."""
    world = World()
    for number in range(CLIENTS_MAX + 3):
        world.add(str(number), "root", str(number))
    assert world.refused == [str(CLIENTS_MAX + 1), str(CLIENTS_MAX + 2)]  # one is being checked


def test_a_client_is_an_address_or_a_network() -> None:
    """The owner of an IPv6 network has 2^64 addresses."""

    def client(peer: Any) -> str:
        return client_of(SimpleNamespace(get_extra_info=lambda _: peer))

    assert client(("10.0.0.1", 5)) == client(("::ffff:10.0.0.1", 6, 0, 0)) == "10.0.0.1"
    assert client(("2001:db8::1", 5, 0, 0)) == client(("2001:db8::ffff:2", 5, 0, 0)) != client(("2001:db9::1", 5, 0, 0))
    assert client("") == client(None) == ""


@pytest.fixture
def passwords(monkeypatch: pytest.MonkeyPatch) -> list[bytes]:
    """Every password that is hashed."""
    hashed: list[bytes] = []

    def scrypt(password: bytes, **_: Any) -> bytes:
        hashed.append(password)
        return password

    monkeypatch.setattr(users.hashlib, "scrypt", scrypt)
    return hashed


def store_with(**hashes: str) -> Store:
    """A store with these users."""
    store = Store()
    for name, text in hashes.items():
        store.apply(0, ["auth", "user_add", {"name": name, "hash": text}])
    return store


def test_a_verified_password_is_answered_at_once(passwords: list[bytes]) -> None:
    """Also while others wait; requests with the same password share one check."""
    thread, answers = Thread(), list[bool | None]()
    store = store_with(al=users.hash_password("right"))
    access = Access(lambda: store, thread.run, lambda: 0.0)
    passwords.clear()
    for _ in range(100):
        access.verify("a", "al", "right", answers.append)
    thread.finish()
    assert answers == [True] * 100
    assert passwords == [b"right"]
    access.verify("a", "al", "wrong", answers.append)
    access.verify("a", "al", "right", answers.append)
    assert answers == [True] * 101
    thread.finish()
    assert answers == [True] * 101 + [False]


@pytest.mark.parametrize("change", [["user_delete", {"name": "al"}], ["user_password", {"name": "al", "hash": "none"}]])
def test_a_password_that_is_changed_while_it_waits_is_wrong(passwords: list[bytes], change: list[Any]) -> None:
    """Otherwise whoever knows the old one gets a token of the new one."""
    thread, answers = Thread(), list[bool | None]()
    store = store_with(al=users.hash_password("right"))
    access = Access(lambda: store, thread.run, lambda: 0.0)
    access.verify("a", "al", "right", answers.append)
    store.apply(0, ["auth", *change])
    thread.finish()
    assert answers == [False]


def test_one_password_too_many_is_refused_by_v2_and_v3(passwords: list[bytes]) -> None:
    """With 429, which is ResourceExhausted to gRPC; others are answered."""
    thread, refused = Thread(), list[Any]()
    store = store_with(root="none")
    store.apply(0, ["auth", "user_roles", {"name": "root", "roles": ["root"]}])
    store.apply(0, ["auth", "enable", {"secret": "", "guest": False}])
    backend = SimpleNamespace(
        access=Access(lambda: store, thread.run, lambda: 0.0), plain=lambda _, status, text: refused.append(status)
    )
    for number in range(CHECKS_PER_CLIENT_MAX + 2):  # one is being checked, and the oldest is refused
        header = "Basic " + b64encode(f"root:wrong {number}".encode()).decode()
        request = Request(SimpleNamespace(client="a", caller=Caller()))  # type: ignore[arg-type]
        request._headers[b"authorization"] = header.encode()
        identify(backend, request, lambda known, _: None)
    assert refused == [429]

    call = SimpleNamespace(
        backend=backend,
        exchange=SimpleNamespace(client="b", refuse=refused.append),
        when_current_or_alone=lambda then: then(),
    )
    for number in range(CHECKS_PER_CLIENT_MAX + 1):
        authenticate(call, {"name": "root", "password": f"wrong {number}"})  # type: ignore[arg-type]
    assert [(error.grpc, STATUS[error.grpc]) for error in refused[1:]] == [(8, 429)]


@pytest.mark.parametrize("user", ["al", "without", "unknown"])
def test_every_user_costs_the_same(passwords: list[bytes], user: str) -> None:
    """The time of an answer does not tell who exists."""
    thread, answers = Thread(), list[bool | None]()
    store = store_with(al=users.hash_password("right"), without="none")
    access = Access(lambda: store, thread.run, lambda: 0.0)
    passwords.clear()
    access.verify("a", user, "wrong", answers.append)
    thread.finish()
    assert answers == [False]
    assert passwords == [b"wrong"]


def test_unknown_user_names_do_not_displace_known_users(passwords: list[bytes]) -> None:
    """They share one queue, because there can be any number of them."""
    thread, answers = Thread(), list[bool | None]()
    store = store_with(al=users.hash_password("right"))
    access = Access(lambda: store, thread.run, lambda: 0.0)
    for number in range(CHECKS_PER_CLIENT_MAX):
        access.verify("a", f"nobody-{number}", "wrong", lambda _: None)
    access.verify("a", "al", "right", answers.append)
    for number in range(3 * CHECKS_PER_CLIENT_MAX):
        access.verify("a", f"none-{number}", "wrong", lambda _: None)
    for _ in range(3):
        thread.step()
    assert answers == [True]
