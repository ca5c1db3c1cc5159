"""Eleven years of a cluster whose hosts are never restarted: no certificate expires, and the authority changes."""

from __future__ import annotations

import asyncio
import datetime
import os
import ssl
from itertools import permutations
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from actors.operator.command import Command
from argosy.cli.context_renewal import refresh
from argosy.host.certificates import CertificateKeeper
from transport import ca, tls
from transport.context import Context
from transport.handshake import AGENT, MACHINE
from transport.identity import IdentityFolder

from ...transport.test_tls import _handshake

thorough = pytest.mark.thorough("It repeats the renewal for months and years.")
DAY = datetime.timedelta(days=1)


class Years:
    """Three voters and an agent with real files and TLS contexts, and a clock that ends today."""

    def __init__(self, folder: Path, days: int) -> None:
        self.now = ca.utc_now() - days * DAY
        self.leader = "v1"
        self.voters = ["v1", "v2", "v3"]
        self.learners: list[str] = []
        authority, key = ca.make_authority("c", self.now)
        self.hosts = {name: IdentityFolder(folder / name, lambda: self.now) for name in (*self.voters, "agent")}
        self.contexts: dict[str, tuple[ssl.SSLContext, ssl.SSLContext]] = {}
        self.keepers = {}
        for name, host in self.hosts.items():
            role = AGENT if name == "agent" else MACHINE
            request, own = ca.make_request()
            certificate = ca.sign(authority, key, request, name, role, self.now)
            tls.save(host.folder, tls.Identity(authority, certificate, own))
            self.contexts[name] = (tls.server_context(host.folder), tls.client_context(host.folder))
            self.keepers[name] = CertificateKeeper(
                host,
                name,
                AGENT if role == AGENT else "voter",
                self.contexts[name],
                self._status,
                self._ask,
                lambda: None,
            )
        tls.write_private(self.hosts["v1"].folder / "ca.key", key)  # the founder; the others fetch it

    def status(self) -> SimpleNamespace:
        return SimpleNamespace(voters=self.voters, learners=self.learners, leader=self.leader)

    async def _status(self) -> SimpleNamespace:
        return self.status()

    async def _ask(self, machine: str, command: Command) -> Any:
        return self.answer(machine, command)

    def answer(self, machine: str, command: Command) -> Any:
        """Answer as the control actor does for members that have not been removed."""
        host = self.hosts[machine]
        if command.verb == "authority":
            return {"certificate": host.certificates}
        name, role = host.holder(command.args["certificate"], command.args["request"])
        if command.verb == "authority.keys":
            return {"authorities": host.certificates, "keys": host.keys}
        return {"certificate": host.sign(command.args["request"], name, role), "authorities": host.certificates}

    def advance(self, days: int) -> None:
        """Advance the clock, and run every host's check."""
        self.now += days * DAY
        for keeper in self.keepers.values():
            asyncio.run(keeper.check(self.status()))

    def assert_linked(self) -> None:
        for one, other in permutations(self.hosts.values(), 2):
            assert ca.is_valid(one.certificates, other.certificate, self.now), (one.folder, other.folder, self.now)


@thorough
@pytest.mark.parametrize("years", [11.0, 1.1, 8.5, 9.2])
def test_links_are_opened_for_eleven_years(tmp_path: Path, years: float) -> None:
    """Every pair trusts each other at every step; at the end, today, they speak TLS with contexts of the first day."""
    steps = int(years * 365 / 15)
    cluster = Years(tmp_path, steps * 15)
    first = cluster.hosts["v2"].certificates
    for step in range(steps):
        cluster.leader = cluster.voters[step // 40 % 3]
        cluster.advance(15)
        cluster.assert_linked()
    for one, other in permutations(cluster.contexts.values(), 2):
        _handshake(one[0], other[1])
    assert {host.certificates for host in cluster.hosts.values()} == {cluster.hosts["v3"].certificates}
    assert (first in cluster.hosts["v2"].certificates) == (years < 10)
    assert all(cluster.hosts[name].can_sign for name in cluster.voters)
    assert not cluster.hosts["agent"].keys


@thorough
def test_a_host_that_was_off_for_ten_months_finds_its_cluster(tmp_path: Path) -> None:
    """Whenever that was: a new authority signs nothing before all certificates without it have ended."""
    cluster = Years(tmp_path, 11 * 365)
    sleeper = cluster.keepers.pop("agent")
    for _ in range(11):
        for _ in range(10):
            cluster.advance(30)
        cluster.assert_linked()
        asyncio.run(sleeper.check(cluster.status()))
        cluster.advance(1)
        asyncio.run(sleeper.check(cluster.status()))


class _Voter:
    """Stands in for the command line's client."""

    distance_s = 0.0
    endpoint = "v1:7001"

    def __init__(self, cluster: Years) -> None:
        self.cluster = cluster

    def ask(self, message: Command, timeout: float) -> Any:
        if message.verb == "raft.status":
            return {"leader": "", "voters": [], "info": {}}
        return self.cluster.answer("v1", message)


def test_the_command_line_renews_an_administrators_certificate(tmp_path: Path) -> None:
    """After a third of its time, and with the same name and role."""
    cluster = Years(tmp_path, 0)
    signer = ca.signer(cluster.hosts["v1"].certificates, cluster.hosts["v1"].keys, cluster.now)
    assert signer is not None
    for age, is_renewed in ((100, False), (130, True)):
        request, key = ca.make_request()
        old = ca.sign(*signer, request, "administrator", "client", cluster.now - age * DAY)
        context = Context(tmp_path / "context.toml", ("a:1",), tls.Identity(signer[0], old, key))
        context.save()
        refresh(_Voter(cluster), context)  # type: ignore[arg-type]
        assert Context.load(context.path) == context, "it was checked today"
        os.utime(context.path, (0, 0))
        refresh(_Voter(cluster), context)  # type: ignore[arg-type]
        identity = Context.load(context.path).identity
        assert identity is not None and (identity.certificate != old) == is_renewed
        proof = ca.make_request(identity.key)[0]
        assert cluster.hosts["v1"].holder(identity.certificate, proof) == ("administrator", "client")


def _set_clocks(cluster: Years, days: int) -> None:
    """The hosts get no connection to each other before they have looked at their own certificates."""
    cluster.now += days * DAY
    for keeper in cluster.keepers.values():
        keeper.follow_clock()


def test_voters_and_agents_link_again_after_their_clocks_were_ahead(tmp_path: Path) -> None:
    cluster = Years(tmp_path, 0)
    cluster.advance(300)
    _set_clocks(cluster, -300)
    for listening, dialing in permutations(cluster.contexts.values(), 2):
        _handshake(listening[0], dialing[1])
    voter = cluster.hosts["v1"]
    assert voter.holder(voter.certificate, voter.request()) == ("v1", MACHINE)
    cluster.advance(125)
    assert ca.validity(cluster.hosts["v1"].certificate).end <= cluster.now + 365 * DAY


@pytest.mark.parametrize("behind", [30, 500, 5000])
def test_a_clock_that_is_behind_costs_no_host_its_validity(tmp_path: Path, behind: int) -> None:
    cluster = Years(tmp_path, 700)
    cluster.advance(340)
    cluster.advance(340)
    cluster.advance(20)
    voter = cluster.hosts["v1"]
    before = voter.certificate
    _set_clocks(cluster, -behind)
    assert ca.validity(voter.certificate).end == ca.validity(before).end
    assert (voter.certificate == before) == (behind > 700)
    _set_clocks(cluster, behind + 10)
    cluster.assert_linked()


def test_a_clock_beyond_the_end_of_the_authority_changes_nothing(tmp_path: Path) -> None:
    cluster = Years(tmp_path, 0)
    cluster.voters = ["v1"]
    founder = cluster.hosts["v1"]
    before = founder.certificates, founder.keys, founder.certificate
    _set_clocks(cluster, 20 * 365)
    with pytest.raises((ConnectionError, tls.IdentityError)):
        cluster.advance(0)
    assert (founder.certificates, founder.keys, founder.certificate) == before


def test_the_standby_of_an_only_voter_gets_the_key_and_is_renewed_without_it(tmp_path: Path) -> None:
    """A voter before 0.11.0 refuses it the key."""
    cluster = Years(tmp_path, 200)
    cluster.voters = ["v1"]
    cluster.learners = ["v2"]
    standby = cluster.hosts["v2"]
    first = standby.certificate
    answer = cluster.answer

    def refuse_keys(machine: str, command: Command) -> Any:
        if command.verb == "authority.keys":
            raise PermissionError
        return answer(machine, command)

    cluster.now += 200 * DAY
    with pytest.MonkeyPatch.context() as patch, pytest.raises(PermissionError):
        patch.setattr(cluster, "answer", refuse_keys)
        asyncio.run(cluster.keepers["v2"].check(cluster.status()))
    assert standby.certificate != first and not standby.can_sign
    cluster.advance(0)
    assert standby.can_sign and not cluster.hosts["v3"].can_sign
