"""The certificate manager in a simulated cluster, with real keys and a simulated ACME server."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any
from unittest.mock import Mock

import pytest

from actors.ingress.certificate_manager import PLAN_S_MAX
from actors.operator.command import Command
from actors.unit.messages import ReadSecrets
from argosy.host.host_actors import Environment
from argosy_core.rules.ingress.certificates import status
from argosy_core.rules.ingress.certificates.issuer import AcmeError, Window
from argosy_core.rules.ingress.certificates.orders import DAY_S, HOUR_S
from argosy_core.rules.ingress.certificates.records import ACCOUNT_KEY, AUTHORITY_KEY, BUNDLES, ORDERS
from argosy_core.rules.records import SECRETS
from kernel.sim import Faults, World

from ...outside import pki
from .. import fleet as simulated
from ..acme import add_issuers
from ..fleet import Fleet, FleetMachine
from ..seeds import few_of
from ..stage import Stage
from .edge import add_proxies

HOST, DIRECTORY = "shop.test", "https://acme.test/directory"
ACME, INTERNAL = f"acme/{HOST}", f"internal/{HOST}"


class Scene(Stage):
    """A cluster with simulated proxies and an ACME server."""

    def __init__(self, world: World, patch: pytest.MonkeyPatch, size: int, agents: int) -> None:
        super().__init__(world, 1, size, lambda fleet: self._equip(fleet, patch), agents)
        self.wait(lambda: [row["state"] for row in self.fleet.do("machine.list")] == ["ready"] * (size + agents))

    def _equip(self, fleet: Fleet, patch: pytest.MonkeyPatch) -> None:
        self.proxies = add_proxies(fleet, patch)
        self.server = add_issuers(fleet, patch)

    def route(self, *routes: str) -> None:
        self.put(True, shop="[X-Argosy]\n" + "".join(f"Route={route}\n" for route in routes))

    def rows(self) -> dict[str, dict[str, Any]]:
        return {row["certificate"] or row["name"]: row for row in self.fleet.do("certificate.list")}

    def expect(self, states: dict[str, str], seconds: float = 30.0) -> dict[str, dict[str, Any]]:
        """Wait until exactly these certificates are listed, in these states."""
        end = self.world.now + seconds
        while True:
            rows = self.rows()
            if {name: row["state"] for name, row in rows.items()} == states:
                return rows
            assert self.world.now < end, rows
            self.world.run(0.5)

    def skip(self, seconds: float) -> None:
        """Set all clocks forward, and let the leader notice."""
        for machine in self.fleet.machines:
            machine.offset += seconds
        self.world.run(PLAN_S_MAX + 5)

    def leader(self) -> FleetMachine:
        return next(
            m for m in self.fleet.machines if m.alive and m.name in self.fleet.members and m.host.raft.view.leads
        )

    def answer(self, ref: Any, message: Any) -> Any:
        """The answer of an actor, or its error."""
        future = ref.ask(message, block=False)
        assert self.world.run_until(lambda: future.done, 30)
        return future.error or future.value

    def refused(self, verb: str, **args: Any) -> str:
        answer = self.answer(self.leader().host.control, Command(verb, args))
        assert isinstance(answer, Exception), answer
        return str(answer)

    def add(self, *hosts: str, days: float = 90, force: bool = False) -> Any:
        pair = pki.make(hosts[0], *hosts, days=(-1, days), now=self.fleet.machines[0].wall())
        return self.answer(
            self.leader().host.control, Command("certificate.add", {"pem": pair.pem + pair.key_pem, "force": force})
        )

    def stored(self, prefix: bytes) -> dict[bytes, bytes]:
        return {
            key: item.value for key, item in self.leader().host.raft.view.store.live.items() if key.startswith(prefix)
        }

    def metrics(self) -> dict[tuple[str, ...], float]:
        actor = self.leader().host.system.find("certificates")._mailbox.actor
        return {
            (name.removeprefix("argosy_ingress_certificate_"), *labels): value
            for name, value, labels in actor.metrics()
        }


@contextmanager
def scene(acme: str = DIRECTORY, size: int = 1, agents: int = 0, seed: int = 1) -> Iterator[Scene]:
    with World(seed, Faults()) as world, pytest.MonkeyPatch.context() as patch:
        made = Scene(world, patch, size, agents)
        made.fleet.do("ingress.enable", acme=acme)
        yield made
        assert not any(machine.failure for machine in made.fleet.machines)


def test_without_acme_routes_get_internal_certificates_and_nothing_leaves_the_cluster() -> None:
    with scene("") as s:
        s.route(HOST, f"{HOST}/api", "plain.test,tls=none", "public.test,tls=acme")
        first = s.expect({INTERNAL: "valid", "internal/public.test": "provisional"})
        assert s.metrics()["problem", "public.test"] == 1 and s.metrics()["problem", HOST] == 0
        revision = s.leader().host.raft.view.store.revision
        s.skip(59 * DAY_S)
        assert s.leader().host.raft.view.store.revision == revision
        assert s.metrics()["remaining_seconds", "internal", HOST] == pytest.approx(31 * DAY_S, abs=HOUR_S)
        s.skip(2 * DAY_S)
        assert s.rows()[INTERNAL]["not_after"] > first[INTERNAL]["not_after"] + 60 * DAY_S
        assert not s.server.requests and not s.stored(SECRETS + ACCOUNT_KEY.encode())


def test_every_ingress_has_the_clusters_token_before_a_validation_if_a_service_gets_the_others() -> None:
    def tokens() -> list[Any]:
        return [proxy.wanted.layout.tokens for proxy in s.proxies.values() if proxy.wanted and proxy.wanted.layout]

    with scene(agents=1) as s:
        s.route(HOST, f"{HOST}/.well-known/acme-challenge")
        s.wait(lambda: s.server.requests["advance"])
        assert tokens() == [{HOST: "token-0"}] * 2
        s.expect({ACME: "valid"})
        s.wait(lambda: tokens() == [{HOST: ""}] * 2)
        intruder = {"name": "api.service", "content": f"[Service]\nExecStart=/bin/a\n[X-Argosy]\nRoute={HOST}/api\n"}
        assert f"cannot share {HOST}" in s.refused("unit.submit", files=[intruder])
        s.route(HOST)
        s.wait(lambda: tokens() == [{}] * 2)
        s.skip(61 * DAY_S)
        s.wait(lambda: s.server.issued(HOST) == 2)
        assert s.server.requests["token"] == 1


def test_a_wildcard_is_ordered_and_renewed_through_the_dns_and_serves_no_other_route() -> None:
    with scene() as s:
        wildcard, own = f"*.{HOST}", {f"internal/own.{HOST}": "valid"}
        s.route(wildcard, f"own.{HOST},tls=internal", "tcp:2222")
        s.expect({f"internal/{wildcard}": "provisional"} | own)
        s.wait(lambda: "--acme-dns PROVIDER" in s.rows()[f"internal/{wildcard}"]["problem"])
        assert "argosy secret set dns" in s.refused("ingress.enable", acme_dns="exec", acme_dns_secret="dns")
        assert "without a dot" in s.refused("ingress.enable", acme_dns="exec", acme_dns_secret="shop.dns")
        assert "--acme-eab-secret" in s.refused("ingress.enable", acme_eab_id="customer")
        s.fleet.do("secret.set", name="dns", value=b"TOKEN=wrong")
        s.fleet.do("secret.set", name="eab", value=b"binding")
        s.fleet.do("ingress.enable", acme_eab_id="customer", acme_eab_secret="eab")
        s.fleet.do("ingress.enable", acme_dns="exec", acme_dns_secret="dns")
        s.wait(lambda: "access denied" in s.rows()[f"internal/{wildcard}"]["problem"])
        s.fleet.do("secret.set", name="dns", value=b"TOKEN=right")
        s.skip(60)
        s.expect({f"acme/{wildcard}": "valid"} | own)
        s.skip(61 * DAY_S)
        assert (s.server.requests["order by DNS"], s.server.requests["probe"]) == (3, 0)


def test_a_restored_cluster_changes_no_dns_record_for_a_wildcard_until_that_is_confirmed(monkeypatch) -> None:
    with scene() as s:
        s.fleet.do("secret.set", name="dns", value=b"TOKEN=right")
        s.fleet.do("secret.set", name="eab", value=b"binding")
        s.fleet.do("ingress.enable", acme_eab_id="id", acme_eab_secret="eab", acme_dns="exec", acme_dns_secret="dns")
        monkeypatch.setattr(simulated, "Environment", lambda _, *rest: Environment("restored", *rest))
        s.machine("m1").crash()
        s.machine("m1").start()
        s.route(f"*.{HOST}")
        s.fleet.do("ingress.enable", acme_dns="exec")
        s.expect({f"internal/*.{HOST}": "provisional"})
        s.wait(lambda: "argosy ingress confirm" in s.rows()[f"internal/*.{HOST}"]["problem"])
        assert not s.server.requests["order by DNS"]
        assert s.fleet.do("ingress.confirm") == ["the DNS records of wildcard certificates"]
        s.expect({f"acme/*.{HOST}": "valid"})


def test_an_acme_certificate_replaces_the_internal_one_renews_itself_and_outlives_its_route_by_a_week() -> None:
    with scene() as s:
        s.route(HOST)
        s.expect({INTERNAL: "provisional"})
        s.expect({ACME: "valid"})
        s.skip(61 * DAY_S)
        assert [order.replaces for order in s.server.orders] == ["", "order-0"]
        assert s.expect({ACME: "valid"})[ACME]["remaining_s"] > 89 * DAY_S
        s.route("other.test,tls=none")
        s.expect({ACME: "unused"})
        s.skip(6 * DAY_S)
        s.route(HOST)
        s.expect({ACME: "valid"})
        s.route("other.test,tls=none")
        s.expect({ACME: "unused"})
        s.skip(7 * DAY_S)
        s.expect({})
        assert s.server.issued(HOST) == 2 and not s.stored(ORDERS)
        assert {key.removeprefix(SECRETS).decode() for key in s.stored(SECRETS)} == {ACCOUNT_KEY, AUTHORITY_KEY}


def test_the_list_of_routes_shows_where_an_operators_certificate_serves() -> None:
    def sources() -> list[str]:
        return [row["tls"] for row in s.fleet.do("ingress.list")["routes"]]

    with scene("") as s:
        s.route("a.shop.test", "a.shop.test/plain,tls=none", HOST)
        s.add("*.shop.test", days=30)
        assert sources() == ["operator", "none", "internal"]
        s.skip(31 * DAY_S)
        assert sources() == ["internal", "none", "internal"]


def test_the_server_may_ask_for_an_early_renewal() -> None:
    with scene() as s:
        now = s.fleet.machines[0].wall()
        s.server.window = Window(now + 59 * DAY_S, now + 61 * DAY_S, HOUR_S)
        s.route(HOST)
        s.expect({ACME: "valid"})
        s.world.run(1)
        s.server.window = Window(now, now + 1, HOUR_S)
        s.skip(2 * HOUR_S)
        assert s.server.issued(HOST) == 2


def test_a_site_that_the_leader_cannot_reach_still_gets_its_certificate() -> None:
    with scene() as s:
        s.server.hidden.add(HOST)
        s.route(HOST)
        s.world.run(5)
        assert "shop.test does not resolve" in s.rows()[INTERNAL]["problem"] and not s.server.orders
        s.expect({ACME: "valid"})


def test_a_wrong_name_backs_off_and_is_ordered_soon_after_it_is_corrected() -> None:
    with scene() as s:
        s.server.unreachable.add(HOST)
        s.route(HOST, "good.test")
        s.world.run(120)
        row = s.expect({INTERNAL: "provisional", "acme/good.test": "valid"})[INTERNAL]
        assert "validation failed" in row["problem"] and row["next_attempt_at"] > s.leader().wall() + 200
        assert sum(order.host == HOST for order in s.server.orders) == 2
        s.server.unreachable.clear()
        s.expect({ACME: "valid", "acme/good.test": "valid"}, 70)


def test_retry_after_holds_for_commands_other_names_and_a_restarted_host() -> None:
    with scene() as s:
        s.server.error = AcmeError("too many new orders", False, DAY_S)
        s.route(HOST)
        s.world.run(3)
        s.server.error = None
        assert s.fleet.do("certificate.reissue", name=HOST)["not_before"] > s.leader().wall() + DAY_S - 60
        s.route(HOST, "new.test")
        s.leader().crash()
        s.fleet.machines[0].start()
        s.world.run(30)
        assert s.server.requests["order"] == 1
        s.skip(HOUR_S)
        s.expect({INTERNAL: "provisional", "acme/new.test": "valid"})
        s.skip(DAY_S)
        s.expect({ACME: "valid", "acme/new.test": "valid"})


def test_a_failing_renewal_is_shown_and_the_certificate_serves_until_it_expires() -> None:
    with scene() as s:
        s.route(HOST)
        s.expect({ACME: "valid"})
        s.server.error = AcmeError("connection refused", False)
        s.skip(70 * DAY_S)
        assert s.expect({ACME: "failing"})[ACME]["problem"] == "it cannot be renewed: connection refused"
        assert s.metrics()["problem", HOST] == 1
        s.skip(21 * DAY_S)
        s.expect({INTERNAL: "provisional"})
        s.server.error = None
        s.fleet.do("certificate.reissue", name=HOST)
        s.expect({ACME: "valid"}, 6)


def _lose_leader(s: Scene, is_cut_off: bool) -> None:
    leader = s.leader()
    if is_cut_off:
        s.world.cut = {link for m in s.fleet.members for link in ((leader.name, m), (m, leader.name))}
        s.world.run(8)
        s.world.heal()
    else:
        leader.crash()


@pytest.mark.parametrize("is_cut_off", [False, True])
@pytest.mark.parametrize(("method", "count"), [("order", 1), ("advance", 1), ("advance", 2), ("advance", 3)])
def test_the_next_leader_finishes_an_order(method: str, count: int, is_cut_off: bool) -> None:
    """The leader is lost after the server has acted on a request, and before it has stored the answer."""
    with scene(size=3) as s:
        s.route(HOST)
        assert s.world.run_until(lambda: s.server.requests[method] == count, 30)
        _lose_leader(s, is_cut_off)
        s.expect({ACME: "valid"}, 60)
        assert s.server.issued(HOST) == 1 and len(s.server.orders) == (2 if method == "order" else 1)


@pytest.mark.parametrize("seed", few_of(range(12), 0))
def test_no_certificate_is_issued_twice_whenever_leaders_are_lost(seed: int) -> None:
    with scene(size=3, seed=seed) as s:
        hosts = [f"shop{number}.test" for number in range(30)]
        s.route(*hosts)
        for _ in range(4):
            s.fleet.do("certificate.list")
            s.world.run(3 * s.world.random.random())
            _lose_leader(s, s.world.random.random() < 0.5)
            s.world.run(3)
            for machine in s.fleet.machines:
                if not machine.alive:
                    machine.start()
        s.expect({f"acme/{host}": "valid" for host in hosts}, 90)
        assert {s.server.issued(host) for host in hosts} == {1} and not s.stored(ORDERS)


def test_an_operators_wildcard_serves_until_it_expires_and_is_never_removed() -> None:
    own = "operator/*.shop.test"
    with scene("") as s:
        s.route("a.shop.test", "b.shop.test", HOST)
        s.expect(dict.fromkeys((INTERNAL, "internal/a.shop.test", "internal/b.shop.test"), "valid"))
        assert s.add("*.shop.test", HOST)["serves"] == ["a.shop.test", "b.shop.test", HOST]
        s.expect({own: "valid"})
        assert "also serves shop.test, which this certificate does not cover" in str(s.add("*.shop.test"))
        assert s.add("*.shop.test", force=True, days=50)["replaced"]
        assert "cannot renew" in s.refused("certificate.reissue", name=own)
        s.skip(45 * DAY_S)
        s.expect({own: "ending", INTERNAL: "valid"})
        s.skip(6 * DAY_S)
        stand_ins = dict.fromkeys(("internal/a.shop.test", "internal/b.shop.test"), "provisional")
        rows = s.expect({own: "expired", INTERNAL: "valid", **stand_ins})
        assert f"{own} has expired" in rows["internal/a.shop.test"]["problem"]
        s.fleet.do("certificate.remove", name="*.shop.test")
        s.expect(dict.fromkeys((INTERNAL, *stand_ins), "valid"))
        assert "unknown certificate" in s.refused("certificate.remove", name=own)
        assert "no private key" in s.refused("certificate.add", pem=pki.make("a", "a.test").pem)


def test_nothing_is_ordered_for_a_name_that_the_operator_covers() -> None:
    with scene() as s:
        s.fleet.do("certificate.authority")
        s.add(HOST)
        s.route(HOST, "private.test,tls=internal")
        s.world.run(15)
        s.expect({f"operator/{HOST}": "valid", "internal/private.test": "valid"})
        assert not s.server.requests


def test_an_agent_gets_certificates_only_while_it_runs_the_ingress_and_never_the_other_keys() -> None:
    with scene(agents=1) as s:

        def read(name: str) -> Any:
            return s.answer(s.machine("a1").host.machine, ReadSecrets((name,)))

        def held() -> bytes:
            on_voter, on_agent = (s.proxies[name].wanted.certificates.get(HOST) for name in ("m1", "a1"))
            return on_agent if on_agent == on_voter else b""

        s.route(HOST)
        s.expect({ACME: "valid"})
        first = read(BUNDLES + ACME)[BUNDLES + ACME]
        s.wait(lambda: held() == first)
        s.fleet.do("certificate.reissue", name=HOST)
        s.wait(lambda: held() and held() != first)
        assert all("no unit on machine a1 uses" in str(read(name)) for name in (ACCOUNT_KEY, AUTHORITY_KEY))
        s.fleet.do("machine.metadata", machine="m1", metadata={"edge": "yes"})
        s.fleet.do("ingress.enable", machine_metadata=["edge=yes"])
        s.wait(lambda: "no unit on machine a1 uses" in str(read(BUNDLES + ACME)))


def test_keys_are_encrypted_and_rotated_and_no_unit_or_command_names_them() -> None:
    with scene() as s:
        s.route(HOST)
        s.expect({ACME: "valid"})
        before = s.stored(SECRETS)
        assert len(before) == 3 and not any(b"PRIVATE KEY" in value for value in s.stored(b"").values())
        assert s.fleet.do("secret.list") == []
        for name in (BUNDLES + ACME, ACCOUNT_KEY, AUTHORITY_KEY):
            assert "letters, digits" in s.refused("secret.set", name=name, value=b"x")
            assert "letters, digits" in s.refused("secret.delete", name=name)
            file = {
                "name": "thief.service",
                "content": f"[Service]\nExecStart=/bin/cat\n[X-Argosy]\nSecret={name},target=k\n",
            }
            assert "letters, digits" in s.refused("unit.submit", files=[file])
        read = ReadSecrets((BUNDLES + ACME,))
        bundle = s.answer(s.leader().host.machine, read)
        assert s.fleet.do("secret.rotate")["secrets"] == 3
        assert not set(before.values()) & set(s.stored(SECRETS).values())
        assert s.answer(s.leader().host.machine, read) == bundle


def test_lost_keys_are_reported_and_can_be_replaced() -> None:
    """As after the restore of a snapshot without its recovery key."""
    with scene() as s:
        s.route(HOST, "private.test,tls=internal")
        private, old = "internal/private.test", s.fleet.do("certificate.authority")
        s.expect({ACME: "valid", private: "valid"})
        machine = s.leader()
        machine.crash()
        machine.keyring.data = b""
        machine.start()
        assert (
            f"argosy certificate remove {ACME}"
            in s.expect({ACME: "unreadable", private: "unreadable"})[ACME]["problem"]
        )
        s.fleet.do("certificate.remove", name=ACME)
        assert "authority --replace" in s.rows()[HOST]["problem"]
        assert s.fleet.do("certificate.authority", replace=True)["fingerprint"] != old["fingerprint"]
        s.expect({ACME: "valid", private: "valid"})


def test_scrapes_do_not_judge_unchanged_certificates_again(monkeypatch: pytest.MonkeyPatch) -> None:
    with scene("") as s:
        s.route(HOST)
        s.expect({INTERNAL: "valid"})
        first, judged = s.metrics(), Mock(wraps=status.choose)
        monkeypatch.setattr(status, "choose", judged)
        s.world.run(10)
        remaining = "remaining_seconds", "internal", HOST
        assert s.metrics() == first | {remaining: pytest.approx(first[remaining] - 10, abs=1)}
        assert not judged.called
        s.leader().offset += 100 * DAY_S  # no record has changed yet
        assert s.metrics()["problem", HOST] == 1
        s.leader().offset -= 100 * DAY_S
        assert s.metrics()["problem", HOST] == 0
        s.route(HOST, "public.test,tls=acme")
        s.wait(lambda: s.metrics().get(("problem", "public.test")) == 1)


def test_an_internal_certificate_is_replaced_once_a_clock_that_was_ahead_is_right() -> None:
    with scene("") as s:
        s.route(HOST)
        s.expect({INTERNAL: "valid"})
        s.skip(300 * DAY_S)
        early = s.rows()[INTERNAL]
        s.skip(-300 * DAY_S)
        replaced = s.rows()[INTERNAL]
        assert replaced["not_before"] < s.leader().wall() < early["not_before"]
        assert replaced["not_after"] == pytest.approx(early["not_after"], abs=1)
        s.skip(-30 * DAY_S)
        assert s.rows()[INTERNAL]["not_before"] == replaced["not_before"]
