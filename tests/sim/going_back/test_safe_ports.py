"""The ports that an earlier version has opened by accident, through later deployments and the ways back."""

from __future__ import annotations

import json

import pytest

from ..journeys.project import DATABASE, DATABASE_PORT, PORT, image_of
from .owner import OFFICE, Owner

DB = {"db": {"image": DATABASE, "ports": ["5432:5432"]}}
POD = DB | {"web": {"image": image_of(0), "network_mode": "service:db"}}
WEB = {"image": image_of(0), "ports": [f"{PORT}:80"]}
PROTECTED = {"web": WEB | {"x-argosy": {"route": f"shop.test,allow={OFFICE}"}}}
INTERNAL = {"web": WEB | {"networks": ["back"]}}
WAYS_BACK = ("app rollback shop --to 1", "app restore shop")


def write(owner: Owner, services: dict) -> None:
    common = {"restart": "always", "deploy": {"update_config": {"monitor": "1s"}}}
    project = {"services": {name: common | keys for name, keys in services.items()}}
    (owner.folder / "shop").mkdir(exist_ok=True)
    (owner.folder / "shop/compose.yaml").write_text(json.dumps(project | {"networks": {"back": {"internal": True}}}))


def deploy_as_before(owner: Owner, services: dict) -> None:
    """Deploy and back up a project with all its ports open, as 0.11.0 did."""
    write(owner, services)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("argosy_core.rules.compose.network.safe_ports.translate", lambda context: None)
        owner.run("app deploy shop")
    owner.back_up()


def deploy_in_terminal(owner: Owner, answer: bool) -> list[str]:
    """Return the questions that were asked."""
    questions = []
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("argosy.cli.apps.deploying.preparation.can_ask", lambda: True)
        patch.setattr("argosy.cli.apps.deploying.consent.agrees", lambda question: questions.append(question) or answer)
        owner.run("app deploy shop")
    return questions


def is_reported(owner: Owner) -> bool:
    return "publishes the port of PostgreSQL" in owner.run("doctor", status=1)


def test_a_new_database_is_not_open_and_nobody_is_asked(owner):
    write(owner, DB)
    assert not deploy_in_terminal(owner, answer=False)
    assert "PublishPort=127.0.0.1:5432:5432" in owner.run("unit cat shop-db")
    assert not owner.site.answers_on(DATABASE_PORT) and not is_reported(owner)


def test_a_range_around_a_databases_port_is_not_reported_and_returns_whole(owner):
    write(owner, {"game": {"image": image_of(0), "ports": ["27015-27020:27015-27020"]}})
    owner.run("app deploy shop")
    assert not deploy_in_terminal(owner, answer=True)
    write(owner, {"game": {"image": image_of(0)}})
    owner.run("app deploy shop")
    owner.run("app rollback shop --to 1")
    assert "PublishPort=27015-27020:27015-27020" in owner.run("unit cat shop-game")


def test_a_script_leaves_an_open_database_as_it_is(owner):
    deploy_as_before(owner, DB)
    said = owner.run("app deploy shop")
    assert "nothing to change" in said and "5432 (PostgreSQL) is open to the network" in said
    assert owner.site.answers_on(DATABASE_PORT) and is_reported(owner)
    assert "argosy app deploy . --close-port db=5432\n" in owner.run("doctor", status=1)


@pytest.mark.parametrize("services", [DB, POD], ids=["alone", "pod"])
@pytest.mark.parametrize("restricts", [True, False])
def test_the_answer_about_an_open_database_lasts(owner, services, restricts):
    deploy_as_before(owner, services)
    assert len(deploy_in_terminal(owner, restricts)) == 1
    for command in ("app deploy shop", *WAYS_BACK):
        owner.run(command)
        assert owner.site.answers_on(DATABASE_PORT) != restricts and not is_reported(owner), command
        assert not deploy_in_terminal(owner, not restricts), command


def test_a_port_that_was_kept_open_can_be_closed_later(owner):
    deploy_as_before(owner, DB)
    deploy_in_terminal(owner, answer=False)
    owner.run("app deploy shop --close-port db=5432")
    owner.run("app deploy shop --no-close-port db=5432")
    owner.run("app rollback shop --to 2")
    owner.run("app deploy shop")
    assert owner.services() and not owner.site.answers_on(DATABASE_PORT)


@pytest.mark.parametrize("services", [PROTECTED, INTERNAL], ids=["protected", "internal"])
def test_the_next_deployment_closes_a_port_and_only_an_option_reopens_it(owner, services):
    deploy_as_before(owner, services)
    assert owner.site.answers_on(PORT)
    assert f"this release closes {PORT}:80" in owner.run("app deploy shop")
    for command in ("app deploy shop", *WAYS_BACK):
        owner.run(command)
        assert owner.services() and not owner.site.answers_on(PORT), command
        assert services is INTERNAL or (owner.visit(), owner.visit(OFFICE)) == (403, 200)
    owner.run("app rollback shop --to 1 --old-routes")
    assert owner.site.answers_on(PORT)


def test_a_rollback_that_is_told_to_open_a_database_names_the_service_the_danger_and_a_remedy(owner):
    deploy_as_before(owner, DB)
    write(owner, {"db": {"image": DATABASE}})
    owner.run("app deploy shop")
    assert "db: ports 5432:5432 removed" in owner.run("app releases shop")
    assert "5432:5432 is published only on 127.0.0.1" in owner.run("app rollback shop")
    said = owner.run("app rollback shop --to 1 --old-routes")
    assert "db: the port 5432:5432 is published again, so PostgreSQL is open to the network" in said
    assert "'--close-port db=5432'" in said
    write(owner, DB)
    assert "ports 5432:5432 removed" in owner.run("app deploy shop --close-port db=5432")


def test_an_operator_closes_a_protected_port_and_is_not_asked_about_a_database(owner):
    deploy_as_before(owner, DB | PROTECTED)
    with owner.site.as_operator():
        assert not deploy_in_terminal(owner, answer=True)
        owner.run("app rollback shop --to 1")
    assert owner.site.answers_on(DATABASE_PORT) and not owner.site.answers_on(PORT)
    assert (owner.visit(), owner.visit(OFFICE)) == (403, 200)


def test_nobody_is_asked_until_all_machines_are_upgraded(owner, monkeypatch):
    deploy_as_before(owner, DB)
    monkeypatch.setattr("argosy.cli.apps.deploying.loading.machine_versions", lambda session: {"m1": "0.11.0"})
    assert not deploy_in_terminal(owner, answer=True) and owner.site.answers_on(DATABASE_PORT)
