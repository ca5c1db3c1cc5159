"""Tables with an entry for each unit have limits where nothing tells that a unit has left."""

from __future__ import annotations

from unittest.mock import MagicMock

import pytest

from argosy.drivers.systemd import notifications
from argosy.drivers.systemd.notifications import Message, Notifications
from argosy.drivers.units import listeners, probes
from argosy_core.rules.workloads import Instance


def test_the_sockets_of_the_oldest_containers_are_forgotten(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(probes, "KNOWN_MAX", 2)
    monkeypatch.setattr(listeners, "listening", lambda address, port: frozenset({"socket:[1]"}))
    monkeypatch.setattr(listeners, "foreign_owner", lambda sockets, own: "")
    prober = probes.Prober(lambda instance: [])
    for unit in "abc":
        prober._listener(Instance(unit, published=frozenset({80})), "127.0.0.1", 80)
    assert list(prober._known) == ["b", "c"]


def test_the_oldest_notifications_without_a_listener_are_dropped(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(notifications, "SERVICES_MAX", 2)
    receiver, heard = Notifications(MagicMock(create_task=lambda unstarted: unstarted.close())), list[Message]()
    for service in "abc":
        receiver._dispatch(Message(service, 1, {"STOPPING": "1"}))
    for service in "abc":
        receiver.listen(service, heard.append)
    assert [message.service for message in heard] == ["b", "c"]
