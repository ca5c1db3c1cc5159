"""The floating address at a provider, on whole hosts."""

from __future__ import annotations

import logging

import pytest

from actors.agent import rights
from actors.ingress import address_keeper
from actors.machine import ShutDown
from argosy.host.host_actors import Environment
from argosy_core.rules.ingress.floating import FLOATING
from argosy_core.rules.records import SECRETS
from argosy_core.rules.steering.ports import Obstacle, Server, SteeringError
from argosy_core.rules.steering.records import STEERING, TOKEN_SECRET, TOUR
from kernel.errors import ArgosyError, BadRequest, Failed
from kernel.sim import Faults, World

from .. import fleet as simulated
from .cloud import ADDRESS, TOKEN, Rented, SimProviders


@pytest.fixture
def world():
    with World(1, Faults()) as made:
        yield made


@pytest.fixture
def three(world, monkeypatch):
    return Rented(world, monkeypatch)


@pytest.fixture
def pair(world, monkeypatch):
    """A voter and an agent, which cost far less than three voters."""
    return Rented(world, monkeypatch, 1, 1)


def states(rows):
    return {row["machine"]: row["floating"] for row in rows}


def test_one_command_puts_the_address_on_one_machine_without_vrrp(pair):
    rows = pair.enable()
    assert states(rows) == {"a1": "holding", "m1": "standby"} and not any(row["problem"] for row in rows)
    assert pair.cloud.moves == [("m1", "a1")] and pair.cloud.holder == "a1"
    assert pair.cloud.accepted == {"a1": (ADDRESS,), "m1": (ADDRESS,)}
    assert pair.running() == {"argosy-ingress"}
    assert [list(one["labels"]) for one in pair.ask("host.gauges") if one["name"].endswith("_held")] == [["a1"]]
    assert states(pair.ask("ingress.enable")) == states(rows)
    pair.ask("ingress.enable", floating_addresses=[""])
    pair.wait(lambda: pair.cloud.accepted == {"a1": (), "m1": ()})
    assert not pair.stored(STEERING) and not pair.stored(SECRETS + b"steering") and len(pair.cloud.moves) == 1


def test_the_address_follows_when_the_holder_is_also_the_leader_and_is_cut_off(three):
    leader = three.cloud.holder = three.fleet.leader().name
    three.enable()
    three.cloud.moves.clear()
    three.world.partition({leader})
    three.wait(lambda: three.cloud.holder != leader, 12)
    successor = three.cloud.holder
    three.world.run(25)
    three.world.heal()
    three.world.run(10)
    assert [server for _, server in three.cloud.moves] == [successor] and three.cloud.moves[0][0] != leader


def test_without_a_quorum_the_address_stays(three):
    three.enable()
    holder, moves = three.cloud.holder, len(three.cloud.moves)
    three.world.partition({"m1"}, {"m2"}, {"m3"})
    three.world.run(20)
    assert (three.cloud.holder, len(three.cloud.moves)) == (holder, moves)


def test_a_late_request_is_corrected(pair):
    pair.enable()
    pair.cloud.begin_move("m1")
    pair.wait(lambda: pair.cloud.holder == "m1")
    pair.wait(lambda: pair.cloud.holder == "a1", 10)


@pytest.mark.parametrize("reason", ["drain", "shutdown"])
def test_the_address_moves_before_a_planned_stop(pair, reason):
    pair.enable()
    pair.cloud.move_s = 20
    if reason == "drain":
        pair.send("machine.drain", machine="a1")
    else:
        pair.machine("a1").host.machine.ask(ShutDown(90), block=False)
    began = pair.world.now
    pair.wait(lambda: pair.where("argosy-ingress") == "m1", 40)
    assert pair.cloud.holder == "m1" and pair.world.now < began + 25


def test_an_address_on_another_server_is_taken_only_when_told_and_only_once(pair):
    pair.cloud.holder = "outsider"
    with pytest.raises(Failed, match=r"nothing was changed: .* server outsider.*--floating-take-over"):
        pair.enable()
    assert not pair.stored(STEERING) and not pair.cloud.moves
    pair.enable(floating_take_over=True)
    assert pair.cloud.holder == "a1"
    pair.cloud.holder = "outsider"
    pair.world.run(30)
    assert pair.cloud.holder == "outsider" and "--floating-take-over" in pair.troubles()["address"]["reason"]


def test_an_expired_token_is_reported_before_a_failover_and_can_be_replaced(pair, caplog):
    caplog.set_level(logging.DEBUG)
    pair.enable()
    assert not pair.troubles()
    pair.cloud.tokens = {"new", "read-only"}
    pair.cloud.writing_tokens = {"new"}
    pair.world.run(25)
    trouble = pair.troubles()["address"]
    assert (trouble["severity"], trouble["reason"]) == ("warning", "the provider rejects the token")
    assert "rejects the token" in str(pair.ask("ingress.list")["machines"])
    with pytest.raises(Failed, match="nothing was changed: the provider rejects"):
        pair.ask("ingress.enable", floating_token="read-only")
    assert not any(row["problem"] for row in pair.ask("ingress.enable", floating_token="new"))
    assert not pair.troubles() and TOKEN not in caplog.text


def test_the_token_is_hidden_from_agents_units_and_listings(pair):
    pair.enable()
    assert not any(TOKEN.encode() in item.value for item in pair.stored(b"").values())
    assert not rights.uses_secret(pair.machine("m1").host.raft.view.store, "a1", TOKEN_SECRET)
    assert "steering" not in str(pair.ask("secret.list"))
    unit = f"[Service]\nExecStart=/bin/serve\n[X-Argosy]\nSecret={TOKEN_SECRET}\n"
    with pytest.raises(ArgosyError, match="a name can have"):
        pair.ask("unit.submit", files=[{"name": "web.service", "content": unit}])
    with pytest.raises(BadRequest, match="a name can have"):
        pair.ask("ingress.enable", floating_provider="command", floating_command="x", floating_secret=TOKEN_SECRET)
    with pytest.raises(BadRequest, match="needs --floating-token-file"):
        pair.ask("ingress.enable", floating_endpoint="https://elsewhere.test")
    pair.ask("ingress.disable")
    assert not pair.stored(STEERING) and not pair.stored(SECRETS + b"steering")


def test_a_restored_cluster_uses_no_token_until_that_is_confirmed(pair, monkeypatch):
    pair.enable()
    pair.ask("ingress.dns.enable", names=["a.test"], zones=["test"], provider="rfc2136", credentials=TOKEN)
    monkeypatch.setattr(simulated, "Environment", lambda _, *rest: Environment("restored", *rest))
    pair.machine("m1").crash()
    pair.world.run(1)
    pair.cloud.holder, pair.cloud.records["a.test"], pair.cloud.requests = "outsider", ("203.0.113.200",), []
    pair.machine("m1").start()
    pair.world.run(30)
    assert {trouble["fix"] for trouble in pair.troubles().values()} == {"argosy ingress confirm"}
    assert set(states(pair.ask("ingress.enable")).values()) == {"unknown"}
    with pytest.raises(Failed, match="ingress confirm"):
        pair.ask("ingress.enable", floating_take_over=True)
    with pytest.raises(Failed, match="ingress confirm"):
        pair.ask("ingress.dns.enable", names=["a.test"], zones=["test"], provider="rfc2136", dry_run=True)
    assert not pair.cloud.requests
    assert pair.ask("ingress.confirm") == [ADDRESS, "a.test"]
    pair.wait(lambda: pair.cloud.holder == "a1" and len(pair.cloud.records["a.test"]) == 2)


def test_a_machine_to_which_moves_fail_is_passed_over(pair):
    pair.cloud.refusing = {"a1"}
    assert "the move has failed" in str(pair.enable())
    pair.wait(lambda: pair.cloud.holder == "m1", 40)


def test_the_address_is_taken_from_a_machine_that_was_removed_while_the_api_was_down(pair):
    pair.enable()
    pair.cloud.fails = lambda: True
    pair.machine("a1").crash()
    pair.world.run(30)
    assert pair.troubles()["address"]["severity"] == "critical"
    pair.ask("machine.remove", machine="a1")
    pair.cloud.fails = bool
    pair.wait(lambda: pair.cloud.holder == "m1")


def test_a_failover_that_could_not_work_is_refused(pair):
    pair.cloud.servers[0] = Server("m1", "us", ("203.0.113.1",))
    with pytest.raises(Failed, match="nothing was changed: m1 cannot hold"):
        pair.enable()
    for wrong in (
        {"floating_provider": "other"},
        {"floating_token": None},
        {"floating_token": "two words"},
        {"floating_addresses": None},
        {"floating_command": "true"},
        {"floating_timeout_s": 60},
        {"floating_endpoint": "http://api.test"},
        {"floating_provider": "digitalocean", "floating_addresses": ["2001:db8::1"]},
        {"floating_provider": None},
    ):
        with pytest.raises(BadRequest, match=r"^--floating"):
            pair.enable(**wrong)
    assert not pair.stored(STEERING)


def test_a_slow_command_runs_on_the_chosen_machine_and_vrrp_can_be_left_and_taken_up_again(pair):
    pair.ask("secret.set", name="cloud", value=b"key")
    pair.ask("ingress.enable", floating_addresses=[ADDRESS], floating_command="move", floating_secret="cloud")
    assert pair.stored(FLOATING) and not pair.stored(STEERING)
    pair.cloud.command_s = 55
    rows = pair.ask("ingress.enable", floating_provider="command", within=80)
    assert states(rows) == {"a1": "holding", "m1": "standby"} and pair.cloud.commands == [("a1", b"key")]
    assert pair.running() == {"argosy-ingress"} and not pair.stored(FLOATING)
    assert "takes too long" in str(pair.ask("ingress.enable", floating_timeout_s=5))
    pair.ask("ingress.enable", floating_provider="vrrp")
    assert pair.proxies["a1"].announcer.share.floating.command == "move" and not pair.stored(STEERING)


def test_the_late_command_of_a_machine_that_is_cut_off_is_corrected(pair):
    pair.cloud.command_s = 18
    pair.send("ingress.enable", floating_provider="command", floating_command="move", floating_timeout_s=20)
    pair.wait(lambda: pair.cloud.commands)
    pair.cloud.command_s = 1
    pair.world.partition({"a1"})
    for holder in ("m1", "a1", "m1"):
        pair.wait(lambda holder=holder: pair.cloud.holder == holder)
    assert [machine for machine, _ in pair.cloud.commands] == ["a1", "m1", "m1"]


def test_the_cluster_ends_a_test_whose_client_is_gone(pair):
    with pytest.raises(Failed, match="needs a floating address"):
        pair.ask("ingress.test.plan")
    pair.enable()
    assert pair.ask("ingress.test", id="first")["machines"] == ["m1", "a1"]
    with pytest.raises(Failed, match="another"):
        pair.ask("ingress.test", id="second")
    pair.wait(lambda: pair.ask("ingress.test.step", id="first", machine="m1")["has_arrived"])
    assert pair.cloud.holder == "m1" and "ingress-test" in str(pair.ask("cluster.operations"))
    pair.wait(lambda: pair.cloud.holder == "a1", 20)
    assert not pair.stored(TOUR)
    with pytest.raises(Failed, match="has ended the test"):
        pair.ask("ingress.test.step", id="first", machine="m1")


def test_the_server_of_a_removed_machine_is_foreign_at_once(pair):
    pair.enable()
    pair.machine("a1").crash()
    pair.wait(lambda: pair.cloud.holder == "m1")
    pair.ask("machine.remove", machine="a1")
    pair.world.run(10)
    pair.cloud.holder = "a1"  # the server has a new purpose
    pair.world.run(15)
    assert pair.cloud.holder == "a1" and "--floating-take-over" in pair.troubles()["address"]["reason"]


@pytest.mark.parametrize("provider", ["hetzner", "command"])
def test_a_machine_that_could_not_hold_the_address_says_why_and_is_soon_asked_again(pair, monkeypatch, provider):
    def fail(self, election, done):
        done(None, SteeringError(Obstacle.INVALID, "ip has timed out"))

    monkeypatch.setattr(address_keeper, "_SURVEY_S", 1.0)
    if provider == "command":
        pair.ask("ingress.enable", floating_provider="command", floating_command="move")
    else:
        pair.enable()
    with monkeypatch.context() as broken:
        broken.setattr(SimProviders, "inspect", fail)
        monkeypatch.setattr(address_keeper, "_SURVEY_S", 600.0)
        pair.world.run(12)
        assert "a1 cannot hold the floating address: ip has timed out" in pair.troubles()["address"]["reason"]
    pair.world.run(35)
    assert not pair.troubles()
