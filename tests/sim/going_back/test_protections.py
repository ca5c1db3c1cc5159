"""Going back in time never removes a protection unasked."""

from __future__ import annotations

import json

import pytest

from argosy_core.rules.apps.remembered import REMEMBERED

from ..files.site import stored
from ..journeys.project import CRASHES, PORT
from .owner import ADOPT, OFFICE, PROTECT, REPOSITORY, Owner

WAYS_BACK = ("app rollback shop", "app rollback shop --data", "app restore shop")


@pytest.fixture
def protected(owner: Owner) -> Owner:
    """The first release and its backup publish a port, and the second has a protected route."""
    owner.deploy(ADOPT)
    owner.write("saved")
    owner.back_up()
    owner.deploy(f"{PROTECT} --omit extra")
    return owner


@pytest.mark.parametrize("command", WAYS_BACK)
def test_a_protected_route_stays_and_its_port_stays_closed(protected, command):
    protected.watch_strangers()
    said = protected.run(command)
    assert "the route shop.test keeps its present protection" in said and "8080:80 stays closed" in said
    assert (protected.visit(), protected.visit(OFFICE)) == (403, 200)
    assert ("extra" in protected.services()) == ("extra is no longer omitted" in said) == ("rollback" in command)
    protected.deploy()
    assert protected.visit(OFFICE) == 200


@pytest.mark.parametrize("command", WAYS_BACK)
def test_an_option_brings_the_old_routes_back(protected, command):
    said = protected.run(f"{command} --old-routes")
    assert "the route shop.test is removed" in said and "the port 8080:80 is published again" in said
    assert protected.visit() == 404 and protected.site.answers_on(PORT) and "extra" in protected.services()


def test_a_data_rollback_that_fails_at_its_end_keeps_the_protection(protected):
    protected.watch_strangers()
    protected.site.containers.is_web_broken = True
    protected.run("app rollback shop --data", status=1)
    protected.site.containers.is_web_broken = False
    protected.site.world.run(30)
    assert (protected.visit(), protected.visit(OFFICE)) == (403, 200)


def test_a_failed_release_undoes_its_own_choices(owner):
    owner.deploy()
    owner.deploy(PROTECT, flaw=CRASHES)
    assert owner.visit() == 404 and owner.site.answers_on(PORT)


@pytest.mark.parametrize("command", WAYS_BACK)
def test_a_password_that_was_replaced_does_not_return(owner, command):
    routes = ["shop.test,port=80,password-secret=staff"]
    owner.set_password(1)
    owner.deploy(ADOPT, routes=routes)
    owner.back_up()
    owner.set_password(2)
    owner.deploy(routes=routes)
    owner.run(command)
    assert (owner.visit(password=1), owner.visit(password=2)) == (401, 200)


@pytest.mark.parametrize("command", WAYS_BACK[1:])
def test_a_route_that_has_moved_does_not_block_the_recovery(owner, command):
    owner.deploy(f"{ADOPT} --route web=shop.test")
    owner.write("saved")
    owner.back_up()
    owner.deploy("--no-route shop.test --route web=old.test")
    owner.write("later")
    owner.run("app deploy shop2 --route web=shop.test")
    owner.watch_strangers()
    owner.run(command)
    assert (owner.rows(), owner.visit(url="old.test"), owner.visit()) == ("saved", 200, 200)


def test_the_route_of_a_renamed_service_waits_for_the_next_deployment(protected):
    protected.deploy(PROTECT.replace("web=", "front="), web="front")
    protected.watch_strangers()
    assert "shop.test is left out, because the release has no service front" in protected.run("app restore shop")
    assert "shop.test is left out" in protected.deploy()
    protected.deploy(web="front")
    assert protected.visit(OFFICE) == 200


def test_a_removal_remembers_the_choices_until_a_release_is_live(protected):
    protected.watch_strangers()
    assert "its next deployment: omission extra, route shop.test" in protected.run("app remove shop")
    assert protected.visit() == 404
    protected.deploy(flaw=CRASHES)
    protected.run("app remove shop")
    assert "has remembered 'omission extra', 'route shop.test'" in protected.deploy()
    assert (protected.visit(OFFICE), protected.services()) == (200, {"db", "web"})
    assert "nothing to change" in protected.run("app deploy shop")
    assert not stored(protected.site, REMEMBERED)


def test_a_restore_after_a_removal_has_the_remembered_choices(protected):
    protected.watch_strangers()
    protected.run("app remove shop")
    protected.run(f"app restore shop {REPOSITORY} --trust")
    assert (protected.visit(OFFICE), protected.services()) == (200, {"db", "web"})


def test_a_remembered_route_that_was_taken_keeps_its_port_closed(protected):
    protected.watch_strangers()
    protected.run("app remove shop")
    protected.run("app deploy shop2 --route web=shop.test")
    assert "it belongs to shop2-web.service now" in protected.deploy()
    assert "nothing to change" in protected.run("app deploy shop")
    assert protected.run("cluster export").count("web=shop.test") == 1
    protected.run("app remove shop2")
    protected.deploy()
    assert protected.visit(OFFICE) == 200


def test_remembered_choices_end_with_their_options_or_with_the_volumes(protected):
    protected.run("app remove shop")
    protected.deploy("--no-route shop.test")
    assert protected.site.answers_on(PORT) and "extra" not in protected.services()
    protected.run("app remove shop")
    protected.run("app remove shop --volumes")
    assert not stored(protected.site, REMEMBERED)


def test_another_project_of_the_same_name_gets_no_remembered_route(protected):
    protected.run("app remove shop")
    (folder := protected.folder / "elsewhere/shop").mkdir(parents=True)
    (folder / "compose.yaml").write_text(json.dumps({"services": {"wiki": {"image": "r.test/app:0-good"}}}))
    assert "seems to be another project" in protected.run("app deploy elsewhere/shop")
    assert "Choice=" not in protected.run("unit cat shop-wiki")


@pytest.mark.parametrize("newer", ["cluster", "application"])
def test_a_rebuild_starts_with_the_newest_routes_omissions_and_window(owner, newer):
    owner.deploy(ADOPT)
    owner.back_up("--every daily")
    owner.back_up_cluster()
    owner.set_password(1)
    owner.deploy(f"{PROTECT},password-secret=staff --omit extra")
    owner.run("app maintenance on shop")
    (owner.back_up_cluster if newer == "cluster" else owner.back_up)()
    owner.lose_cluster()
    owner.watch_strangers()
    said = owner.rebuild()
    assert "pending" not in said and owner.visit(OFFICE, password=1) == 503
    owner.follow(said, "app maintenance off")
    assert (owner.visit(OFFICE, password=1), owner.services()) == (200, {"db", "web"})


def test_a_remembered_route_whose_password_was_deleted_does_not_block_a_restore(protected):
    protected.set_password(1)
    protected.deploy("--route web=shop.test,password-secret=staff")
    protected.watch_strangers()
    protected.run("app remove shop --secrets")
    protected.run(f"app restore shop {REPOSITORY} --trust")
    assert protected.rows() == "saved"
    protected.set_password(2)
    protected.site.world.run(10)
    assert protected.visit(password=2) == 200
