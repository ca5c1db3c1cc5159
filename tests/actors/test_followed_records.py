"""A change in one service or network decodes one record, however many records the machine follows."""

from __future__ import annotations

from types import SimpleNamespace
from unittest import mock

import pytest

from actors.network import followed, members
from argosy_core.rules.network.records import MEMBERS, MemberRecord
from argosy_core.rules.records import EndpointRecord, endpoints_prefix, key_of
from argosy_core.store.store import Item


class Owner:
    """Its mirrors are ready at once, and a test writes to them."""

    def __init__(self):
        self.mirrors = {}

    def mirror(self, prefix, on_reset, on_change, **_):
        self.mirrors[prefix] = SimpleNamespace(prefix=prefix, items={}, ready=True, on_change=on_change)
        return self.mirrors[prefix]

    def put(self, prefix, name, record):
        mirror = self.mirrors[prefix]
        key = prefix + name.encode()
        item = Item(record.dump(), 1, 1, 1, 0, 0)
        mirror.items[key] = item
        mirror.on_change(key, item, None)


def _service(owner):
    service = followed.FollowedService(owner, True, lambda: None)

    def add(number):
        record = EndpointRecord("web", f"web@{number}.service", "m1", 1, f"10.0.0.{number}", (("http", 80),))
        owner.put(endpoints_prefix("web"), f"m1/web@{number}.service", record)

    service.entry("web", None, None)
    return add, lambda: service.entry("web", None, None).instances


def _add_member(owner, number):
    owner.put(key_of(MEMBERS, "net", ""), f"m2/web@{number}.service", MemberRecord(f"10.128.2.{2 * number}", ("web",)))


def _names(owner):
    network = followed.FollowedNetwork(owner, True, lambda: None)
    network.entry("net")
    return lambda number: _add_member(owner, number), lambda: network.entry("net").addresses["web"]


def _addresses(owner):
    network = members.NetworkMembers(owner, "net", "m1", lambda _: None)
    return lambda number: _add_member(owner, number), lambda: network.addresses("10.128.1.0/24", [])


def _evict_caches():
    for module in (followed, members):
        for value in vars(module).values():
            if hasattr(value, "cache_clear"):
                value.cache_clear()


@pytest.mark.parametrize(
    ("follow", "record"), [(_service, EndpointRecord), (_names, MemberRecord), (_addresses, MemberRecord)]
)
def test_a_change_decodes_one_record_although_the_caches_have_overflowed(follow, record):
    add, read = follow(Owner())
    for number in range(1, 51):
        add(number)
    assert len(read()) == 50
    _evict_caches()
    with mock.patch.object(record, "load", wraps=record.load) as load:
        add(51)
        assert len(read()) == 51
    assert load.call_count == 1
