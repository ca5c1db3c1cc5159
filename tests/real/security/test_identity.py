"""Who may join a cluster, and with which identity: tokens, certificates, and the replacement of voters."""

from __future__ import annotations

import datetime
import re
import shlex
import stat
import subprocess
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from cryptography import x509
from cryptography.x509.oid import NameOID

from actors.operator.command import Command
from transport import ca
from transport.client import Client, Credentials
from transport.context import Context
from transport.errors import RemoteError

from ...waiting import wait_until
from ..cluster import argosy_command, environment, request
from ..hosts import Hosts


class Trio(Hosts):
    """The founder h1, and two voters that joined it."""

    def key(self, number: int) -> Path:
        return self.folder / f"h{number}" / "identity" / "ca.key"

    def certificate(self, number: int) -> Path:
        return self.folder / f"h{number}" / "identity" / "host.crt"

    def guest(self, number: int) -> Client:
        return Client([self.address(number)], Credentials(self.folder / "h1/identity/ca.crt"), guest=True)


@pytest.fixture(scope="module")
def hosts(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Trio]:
    with Trio.at_free_ports(tmp_path_factory.mktemp("identity"), 5) as made:
        made.found(voters=3)
        for number in (2, 3):
            wait_until("the authority's key", made.key(number).exists)
        yield made


def _join(hosts: Trio, voter: int, token: str, request: bytes, name: str, **more: str) -> Any:
    """What a voter answers a guest that wants to join, or why it does not."""
    wanted = {"token": token, "name": name, "address": "127.0.0.1:1", "url": "", "request": request, **more}
    guest = hosts.guest(voter)
    try:
        return guest.ask(Command("join", wanted), 30)
    except RemoteError as error:
        return error
    finally:
        guest.close()


def test_a_token_that_is_used_in_parallel_admits_one_machine(hosts: Trio) -> None:
    """Eight machines try at once, at all voters; the admitted one may retry, and keeps its identity."""
    token = hosts.token("--role", "agent").rpartition(".")[0]
    requests = [ca.make_request()[0] for _ in range(8)]
    with ThreadPoolExecutor(8) as pool:
        answers = list(
            pool.map(lambda n: _join(hosts, 1 + n % 3, token, requests[n], f"guest{n}"), range(len(requests)))
        )
    [winner] = [n for n, answer in enumerate(answers) if isinstance(answer, dict)]
    assert all("used" in str(answer) for n, answer in enumerate(answers) if n != winner), answers
    again = _join(hosts, 2, token, requests[winner], f"guest{winner}")
    assert again["machine"] == answers[winner]["machine"]


def test_a_machine_cannot_choose_its_identity(hosts: Trio) -> None:
    """It asks for the role of a voter, and gets its token's, with an id that the cluster assigns."""
    [victim] = [row["id"] for row in hosts.json("machine", "list") if row["name"] == "h1"]
    token = hosts.token("--role", "agent").rpartition(".")[0]
    refused = _join(hosts, 1, token, ca.make_request()[0], "thief", machine=victim)
    assert "this cluster assigns the ids of machines" in str(refused)
    answer = _join(hosts, 1, token, ca.make_request()[0], "thief", role="voter")
    subject = x509.load_pem_x509_certificate(answer["certificate"]).subject
    [name] = subject.get_attributes_for_oid(NameOID.COMMON_NAME)
    [role] = subject.get_attributes_for_oid(NameOID.ORGANIZATIONAL_UNIT_NAME)
    assert (name.value, role.value) == (answer["machine"], "agent")
    assert answer["machine"] != victim
    voter = hosts.token().rpartition(".")[0]
    assert "admits a voter" in str(_join(hosts, 1, voter, ca.make_request()[0], "thief", role="agent"))


def test_a_voter_without_the_authoritys_key_fetches_it(hosts: Trio) -> None:
    """A voter that joined with an older version lacks it; only the host's own user may read it."""
    hosts.kill(2)
    hosts.key(2).unlink()
    hosts.start(2)
    wait_until("the key", hosts.key(2).exists)
    assert hosts.key(2).read_bytes() == hosts.key(1).read_bytes()
    assert stat.S_IMODE(hosts.key(2).stat().st_mode) == 0o600


def test_hosts_renew_their_certificates(hosts: Trio) -> None:
    """A voter and an agent whose certificates are 200 days old; the cluster shows the new end."""
    hosts.join(5, "agent")
    wait_until("the agent", lambda: hosts.states().get("h5") == "ready")
    ids = {row["name"]: row["id"] for row in hosts.json("machine", "list")}
    aged = {}
    for number, role in ((3, "machine"), (5, "agent")):
        hosts.kill(number)
        aged[number] = _age(hosts, number, ids[f"h{number}"], role)
        hosts.start(number)
    for number, old in aged.items():
        wait_until("a new certificate", lambda: hosts.certificate(number).read_bytes() != old)
    wait_until("its end to be shown", lambda: min(_ends(hosts)) > time.time() + 364 * 86400)
    page = request(hosts.port(3), "GET", "/metrics").text
    [left] = re.findall(r'argosy_certificate_remaining_seconds{certificate="host"} (\S+)', page)
    assert float(left) > 364 * 86400


def _age(hosts: Trio, number: int, machine: str, role: str) -> bytes:
    """Give a host the certificate that it would have had 200 days ago."""
    authority, key = (hosts.folder / "h1/identity/ca.crt").read_bytes(), hosts.key(1).read_bytes()
    wanted, _ = ca.make_request((hosts.folder / f"h{number}/identity/host.key").read_bytes())
    old = ca.sign(authority, key, wanted, machine, role, ca.utc_now() - datetime.timedelta(days=200))
    hosts.certificate(number).write_bytes(old)
    return old


def _ends(hosts: Trio) -> list[float]:
    return [member["certificate_end"] for member in hosts.json("cluster", "status")["members"]]


def test_without_the_founder_the_printed_command_adds_a_machine(hosts: Trio) -> None:
    """Its first address is silent; a voter that joined later signs.  Removed, the machine gets no certificate."""
    hosts.kill(1)
    wait_until("another leader", lambda: hosts.voters() == 3)
    command = shlex.split(hosts.json("cluster", "add")["command"])
    assert command[0] == "argosy" and hosts.address(1) in command[3]
    where = {
        "ARGOSY_NAME": "h4",
        "ARGOSY_DATA_DIR": str(hosts.folder / "h4"),
        "ARGOSY_TRANSPORT": hosts.address(4),
        "ARGOSY_CLIENT": f"127.0.0.1:{hosts.port(4)}",
    }
    with (hosts.folder / "h4.log").open("ab") as log:
        hosts.running[4] = subprocess.Popen(
            [argosy_command(), *command[1:]], env=environment(hosts.folder, **where), stdout=log, stderr=log
        )
    wait_until("the machine", lambda: {"h4": "ready"}.items() <= hosts.states().items())
    hosts.kill(4)
    wait_until("the loss to be seen", lambda: hosts.states()["h4"] == "lost")
    assert _renew(hosts, 4)["certificate"]
    hosts.ok("machine", "remove", "h4")
    with pytest.raises(RemoteError, match="was removed from this cluster"):
        _renew(hosts, 4)
    hosts.start(1)


def _renew(hosts: Trio, number: int) -> Any:
    """Ask for another certificate with a machine's own, over an administrator's link."""
    own = hosts.folder / f"h{number}" / "identity"
    administrator = Context.load(hosts.folder / "h1" / "context.toml").identity
    assert administrator is not None
    client = Client([hosts.address(2)], administrator)
    wanted, _ = ca.make_request((own / "host.key").read_bytes())
    try:
        proof = {"certificate": (own / "host.crt").read_bytes(), "request": wanted}
        return client.ask(Command("certificate.renew", proof), 20)
    finally:
        client.close()
