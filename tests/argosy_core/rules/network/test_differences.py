"""Single changes lead to the same names and rules as a computation from scratch, and their scripts stay short."""

from __future__ import annotations

from collections import Counter
from itertools import pairwise
from unittest import mock

import pytest
from hypothesis import given
from hypothesis import strategies as st

from argosy.drivers.resolver.protocol import Saved, TableEncoder
from argosy_core.rules.network import attachments, isolation, translation
from argosy_core.rules.network.alias_index import AliasIndex, Member
from argosy_core.rules.network.differences import difference
from argosy_core.rules.network.lookup import Absent, Unknown, look_up
from argosy_core.rules.network.names_table import Change, Client, Instance, NetworkNames, Scope, Service, Table
from argosy_core.rules.network.port import NetworkError
from argosy_core.rules.network.records import Mode, NetworkConfig

from ....sim.network import nft

CONFIG = NetworkConfig(Mode.ROUTES, "10.128.0.0/11", "10.160.0.0/16")
SUBNET = "10.128.0.0/24"
VIRTUAL = "10.160.0.1"
INSTANCES = tuple(Instance("m", f"10.128.{number}.2", (), True) for number in range(200))
SOME = st.lists(st.sampled_from(INSTANCES[:5])).map(tuple)
ALIAS = st.sampled_from(["db", "web", "node"])
APPLICATION = st.sampled_from(["", "shop", "blog"])
SERVICES = st.dictionaries(ALIAS, st.sampled_from([("db.shop",), ("db.blog", "db.shop")]))


@given(SOME, SOME)
def test_a_difference_counts_repetitions(before, after) -> None:
    removed, added = difference(before, after)
    assert Counter(removed) == Counter(before) - Counter(after)
    assert Counter(added) == Counter(after) - Counter(before)


@given(st.lists(SOME))
def test_a_pool_keeps_an_address_until_its_last_instance_leaves(steps) -> None:
    pools: dict[str, translation.Pool] = {}
    scripts = [translation.whole_table(SUBNET, CONFIG.service_range, [Service(VIRTUAL)], pools)]
    with mock.patch.object(translation, "POOLED_FROM", 2):
        for before, after in pairwise(Service(VIRTUAL, instances) for instances in [(), *steps]):
            scripts.append(translation.changes({VIRTUAL: before}, {VIRTUAL: after}, pools))
            assert nft.Table(scripts).targets(VIRTUAL) == {instance.address for instance in after.instances}


@given(st.lists(st.tuples(st.sampled_from(["a1", "a2", "b1"]), APPLICATION, st.sets(ALIAS), SERVICES)))
def test_the_names_of_a_network_equal_a_recomputation(steps) -> None:
    index = AliasIndex()
    members: dict[str, Member] = {}
    results = []
    for revision, (key, application, aliases, services) in enumerate(steps):
        if key in members:
            index.remove(members.pop(key))
        if aliases:
            members[key] = Member(revision, key.encode(), key[0], application, f"10.128.{revision}.2", tuple(aliases))
            index.add(members[key])
        fresh = AliasIndex()
        for member in reversed(members.values()):
            fresh.add(member)
        results.append((index.names(services), fresh.names(services)))
    for found, expected in results:
        assert found == expected


def test_the_script_for_one_change_names_one_address() -> None:
    members = [instance.address for instance in INSTANCES]
    table = isolation.IsolationTable(CONFIG, "10.128.0.1")
    table.script({"a": members, "b": members}, ())
    assert table.script({"a": members[1:], "b": members}, ()).count("10.128.") == 1
    assert table.script({"a": members[1:], "b": members}, ()) == ""
    pools: dict[str, translation.Pool] = {}
    before = {VIRTUAL: Service(VIRTUAL, INSTANCES)}
    translation.changes({}, before, pools)
    assert translation.changes(before, {VIRTUAL: Service(VIRTUAL, INSTANCES[1:])}, pools).count("10.128.") == 1


def test_a_saved_table_keeps_its_format() -> None:
    encoder = TableEncoder()
    kept = Service(VIRTUAL, INSTANCES[:2])
    for services in ({"a": kept, "b": kept}, {"a": kept, "b": Service()}, {}):
        table = Change(Scope(SUBNET), services, {"a": NetworkNames({"db": tuple(services)})}, True)
        assert Saved.load(encoder.encode("boot", table)) == Saved("boot", table)


def test_the_address_that_was_released_last_is_reused_last() -> None:
    taken = [f"10.128.0.{host}" for host in range(8, 254, 2)]
    released = ["10.128.0.3", "10.128.0.4", "10.128.0.2"]
    for expected in ("10.128.0.6", "10.128.0.4", "10.128.0.2"):
        taken.append(attachments.longest_unused(SUBNET, True, taken, taken[-1], released))
        assert taken[-1] == expected
    with pytest.raises(NetworkError, match="addresses_max"):
        attachments.longest_unused(SUBNET, True, taken, taken[-1], released)


def test_a_reverse_lookup_in_a_shared_network_reads_only_the_application_of_that_address() -> None:
    names = NetworkNames({"web": ("web.blog", "web.shop")}, {}, {"shop": {"shop-job-1": ("10.128.1.2",)}})
    table = Table(Scope(SUBNET, (CONFIG.container_range, CONFIG.service_range)), {}, {"shared": names})
    client = Client(("shared",))
    assert look_up(table, client, "2.1.128.10.in-addr.arpa") == Unknown("web.shop")
    table.services["web.shop"] = Service(VIRTUAL)
    assert look_up(table, client, "2.1.128.10.in-addr.arpa") == Absent()
    names.by_application["my"] = {"db": ("10.128.1.4",)}  # The plain unit my-db only seems to have an application.
    assert look_up(table, client, "4.1.128.10.in-addr.arpa") == Unknown("web.blog")
