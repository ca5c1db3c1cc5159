"""A confirmed command is refused if what its question has shown changes meanwhile."""

from __future__ import annotations

import json

import pytest

from actors.operator.command import Command
from argosy.control.access import Forbidden, FromToken
from argosy.control.handlers.deployment import app_releases
from kernel.errors import BadRequest, Failed
from transport.router import ClientIdentity, FromClient

from ..journeys.project import image_of, write_shop
from ..person import OUT_OF_DATE, agree, assert_tied
from .owner import REPOSITORY, Owner

SLEEPER = "[Service]\nExecStart=/bin/serve\n[X-Argosy]\nSecret=token\n"


def write_project(owner, *volumes):
    web = {"image": image_of(0), "volumes": [f"{name}:/{name}" for name in volumes]}
    project = {"services": {"web": web}, "volumes": dict.fromkeys(volumes)}
    (owner.folder / "compose.yaml").write_text(json.dumps(project))


def add_user(owner, name):
    owner.site.ask("unit.submit", {"files": [{"name": f"{name}.service", "content": SLEEPER}]})


def test_a_rollback_with_data_undoes_the_release_that_it_has_named(owner):
    owner.deploy()
    owner.deploy()
    assert_tied(owner.site, "app rollback shop --data", owner.deploy)


def test_restores_bring_and_replace_the_data_that_they_have_named(tmp_path):
    with Owner(tmp_path, has_storage=False) as owner:
        owner.deploy()
        owner.back_up()
        assert_tied(owner.site, f"volume restore shop.rows {REPOSITORY} --in-place", owner.back_up)
        assert agree(owner.site, "app restore shop", owner.back_up).exit_code == 0  # It has named the older backup.
        removed = agree(owner.site, f"app restore shop {REPOSITORY}", lambda: owner.run("app remove shop --volumes"))
        assert OUT_OF_DATE in removed.stderr


@pytest.mark.thorough("It makes many backups; the other tests check the same mechanism.")
@pytest.mark.parametrize("subject", ["app backup shop", "volume backup shop.rows", "cluster backup"])
def test_a_takeover_deletes_no_more_backups_than_it_has_named(owner, subject):
    owner.deploy()
    owner.run("secret recovery-key")
    back_up = f"{subject} {REPOSITORY}"
    for _ in range(3):
        owner.run(back_up)
    assert_tied(owner.site, f"{back_up} --take-over --keep 2", lambda: owner.run(back_up))


def test_a_removal_deletes_the_volumes_that_it_has_named(owner):
    def deploy(name, *volumes):
        write_project(owner, *volumes)
        owner.run(f"app deploy . --name {name}")

    deploy("blog", "rows")
    assert_tied(owner.site, "app remove blog --volumes", lambda: deploy("blog", "rows", "files"))
    deploy("wiki", "rows")
    assert agree(owner.site, "app remove wiki --volumes", lambda: deploy("other", "rows")).exit_code == 0


def test_a_separate_application_replaces_none_that_was_deployed_meanwhile(owner):
    write_project(owner, "rows")
    owner.run("app deploy . --name first")
    file = owner.folder / "compose.yaml"
    file.write_text(json.dumps(json.loads(file.read_text()) | {"name": "second"}))
    result = agree(owner.site, "app deploy .", lambda: owner.run("app deploy . --name second"), owner.folder)
    assert OUT_OF_DATE in result.stderr
    owner.run("app remove second --volumes")
    assert agree(owner.site, "app deploy .", cwd=owner.folder).exit_code == 0


def test_the_ingress_takes_down_the_sites_that_it_has_named(owner):
    owner.deploy("--route web=shop.test")
    assert_tied(owner.site, "ingress disable", lambda: owner.deploy("--route web=other.test"))


def test_settings_are_applied_as_they_were_planned(owner):
    def apply_other():
        (owner.folder / "other.yaml").write_text("cluster: {history-age: 2h}")
        owner.run("cluster apply other.yaml")

    (owner.folder / "own.yaml").write_text("cluster: {history-age: 5h}")
    assert_tied(owner.site, "cluster apply own.yaml", apply_other, owner.folder)


@pytest.mark.parametrize("version", ["current", "0.11.0"])
def test_a_secret_is_deleted_for_the_users_that_it_has_named(owner, version):
    def as_old_host(verb, args):
        answer = owner.site.ask(verb, {name: value for name, value in args.items() if name != "seen"})
        return [row | {"argosy": version} for row in answer] if verb == "machine.list" else answer

    if version != "current":
        owner.site.relay = as_old_host
    owner.site.ask("secret.set", {"name": "token", "value": b"x"})
    add_user(owner, "first")
    assert_tied(owner.site, "secret delete token", lambda: add_user(owner, "second"))


def test_a_release_that_is_undone_just_after_the_check_leaves_the_good_one_live(owner, monkeypatch):
    async def after_the_failure(call, name):
        while app_releases.find_app(call.fleet, name).deployment is not None:
            await call.actor.sleep(1)
        return 0

    owner.deploy()
    owner.deploy()
    owner.site.publish(image_of(3, "crashes"))
    write_shop(owner.folder, image_of(3, "crashes"), "web", ())
    owner.site.ok("app", "deploy", "shop", "--no-block", cwd=owner.folder)
    monkeypatch.setattr(app_releases, "cancel", after_the_failure)
    view = {"verb": "app.releases", "arguments": {"name": "shop"}, "among": {"release": "3"}}
    with pytest.raises(Failed, match="was deploying, is failed"):
        owner.site.ask("app.rollback", {"name": "shop", "seen": [view | {"facts": [{"state": "deploying"}]}]})
    assert [row["state"] for row in owner.site.ask("app.releases", {"name": "shop"})][1:] == ["current", "failed"]


def test_views_are_executed_with_the_role_of_the_caller_and_never_for_a_guest(owner):
    seen = [{"verb": "secret.list", "arguments": {}, "facts": []}]
    token = owner.site.ask("access.grant", {"name": "rita", "role": "reader"})["token"]
    with pytest.raises(Forbidden, match="secret.list"):
        owner.site.send(FromToken(token, "test", Command("app.list", {"seen": seen})))
    with pytest.raises(BadRequest, match="without a certificate cannot send seen"):
        owner.site.send(FromClient("guest1", Command("authority", {"seen": seen}), ClientIdentity("", "test")))
