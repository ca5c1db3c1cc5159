"""The generated records of ``bench.held`` are those of a simulated start, and a voter can work with them."""

import json
import os
import subprocess
from collections import Counter
from contextlib import closing
from ipaddress import IPv4Address, IPv4Network
from types import SimpleNamespace

import pytest

from actors.replica.messages import Propose
from argosy_core.rules.apps.records import APPS
from argosy_core.rules.cluster.keyring import Keyring
from argosy_core.rules.files.records import SECRET_VERSIONS
from argosy_core.rules.images.holders import HOLDERS
from argosy_core.rules.images.records import IMAGES, TAGS
from argosy_core.rules.network.records import MEMBERS, SUBNETS, MemberRecord, SubnetRecord
from argosy_core.rules.records import ENDPOINTS, PLACES, SECRETS, STATES, name_in
from argosy_core.store.store import prefix_end
from bench.cores.charges import Charges
from bench.cores.fleet import Fleet, Layout
from bench.cores.timeline import Timeline
from bench.fleets.hollow_apps import Size
from bench.held import application, machines, records, watches
from bench.sources import uncompiled_sources

from ..previous import python_for

SIZE = Size(machines=3, containers=7, applications=2)
#: The fields that depend on chance, the time or the order of events. Only their types are compared.
INCIDENTAL = {
    APPS: {"began", "ended", "summary"},
    SECRET_VERSIONS: {"offered"},
    PLACES: {"chosen_by"},
    STATES: {"fence", "pid", "since", "ready_at", "token_hash", "container_address"},
    ENDPOINTS: {"fence", "container_address"},
    MEMBERS: {"address"},
    SUBNETS: {"subnet"},
    HOLDERS: {"machines"},
}


def comparable(key, item):
    if key.startswith(SECRETS):
        return Keyring(records.KEYRING).decrypt(name_in(SECRETS, key), item.value)
    incidental = next((fields for prefix, fields in INCIDENTAL.items() if key.startswith(prefix)), None)

    def masked(fields):
        return [(name, type(value) if name in incidental else value) for name, value in fields]

    return bool(item.lease), json.loads(item.value, object_pairs_hook=masked) if incidental else item.value


def contents(store, voters):
    """Leave out the voters' own records, and pushed images, for which simulated hosts have no disks."""
    return {
        key: comparable(key, item)
        for key, item in store.range(b"/", b"0")
        if not key.startswith((IMAGES, TAGS)) and not any(voter.id.encode() in key for voter in voters)
    }


def watched_at(voter):
    for agent, stream in voter.actors.system.find("desk").actor_inbox.actor._streams._streams.items():
        yield agent, Counter((reader.log.key, reader.log.end) for reader in stream.readers.values())


def start(fleet):
    fleet.start()
    network = machines.NETWORK
    fleet.ask(
        "network.enable", container_range=network.container_range, service_range=network.service_range, no_block=True
    )
    fleet.ask("secret.recover", keys=records.KEYRING)
    fleet.leader.actors.raft.ask(Propose(records.CHOOSE_KEY), block=False)
    fleet.timeline.run(2.0)
    for name, planned in SIZE.divided().items():
        secret = application.secret_of(name)
        version = fleet.ask("secret.keep-version", application=name, name=secret, value=application.PASSWORD)
        fleet.ask("app.deploy", **application.deploy_arguments(name, planned.containers, version))
    fleet.timeline.run(15.0)


@pytest.mark.thorough("It checks a benchmark, which no user runs.")
def test_the_generated_records_are_those_of_a_simulated_start(tmp_path):
    layout = Layout(SIZE.machines, ingresses=SIZE.ingresses)
    with closing(Fleet(Timeline(lambda: 0.0), layout, Charges(), tmp_path, print)) as fleet:
        start(fleet)
        started = contents(fleet.leader.replica.store, fleet.voters)
        homes = dict(fleet.ledger.homes)
        watched = {agent: ranges for voter in fleet.voters for agent, ranges in watched_at(voter)}
    assert len(homes) == SIZE.containers
    generator = records.Generator(SIZE, lambda unit: int(homes[unit].removeprefix("agent")))
    generator.fill()
    generated = contents(generator.store, fleet.voters)
    assert generated.keys() == started.keys()
    for key, value in started.items():
        assert generated[key] == value, key
    for machine in records.machines_of(SIZE):
        assert Counter(watches.ranges_of(machine, generator.store)) == watched[machine.id]


@pytest.mark.thorough("It checks a benchmark, which no user runs.")
def test_a_machine_with_200_containers_has_different_even_addresses_in_the_range():
    generator = records.Generator(Size(machines=2, containers=400, applications=2))
    generator.fill()
    members = generator.store.range(MEMBERS, prefix_end(MEMBERS))
    addresses = {IPv4Address(MemberRecord.load(item.value).address) for _, item in members}
    assert len(addresses) == 400
    assert all(address in IPv4Network(machines.NETWORK.container_range) for address in addresses)
    assert {address.packed[-1] for address in addresses} == set(range(2, 254, 2))
    given = generator.store.range(SUBNETS, prefix_end(SUBNETS))
    subnets = {subnet for _, item in given for subnet in SubnetRecord.load(item.value).subnets}
    assert {str(IPv4Network((address, 24), strict=False)) for address in addresses} == subnets


@pytest.mark.thorough("It checks a benchmark, which no user runs.")
def test_the_programs_that_compare_two_versions_start_in_both_trees(tmp_path):
    for tree in uncompiled_sources(SimpleNamespace(folder=tmp_path)):
        for program in ("bench.held", "bench.cores"):
            command = [python_for(tree), "-m", program, "--help"]
            variables = os.environ | {"PYTHONPATH": str(tree)}
            done = subprocess.run(command, cwd=tree, env=variables, capture_output=True, text=True, check=False)
            assert done.returncode == 0, done.stderr
