"""An operator's command is judged by the state that it leaves, whichever command it is."""

from __future__ import annotations

import pytest

from actors.operator.verbs.image import Declared
from kernel.errors import ArgosyError

from .test_rights import CONTAINER, PROCESS, deploy, yard

__all__ = ["yard"]

WEB = CONTAINER.format("x:1")
#: ``%i`` is empty in a unit that is no instance, so these names are the application's own.
CHAMELEON = WEB + "{}\n[X-Argosy]\nApplication=shop\n"
KEEPER = WEB + "AddCapability=SYS_TIME\n"
SETTINGS = "[X-Argosy]\nFile=settings.conf,target=/etc/settings.conf{}\n"
ROUTED = PROCESS + "Route={}\n"
OPEN, PROTECTED = ROUTED.format("wiki.test,tls=none"), ROUTED.format("wiki.test/admin,tls=none,allow=192.0.2.0/24")


def send(yard, name, text, **more):
    """Deploy a file as it is, which the command line would have put into the application's namespace."""
    yard.relay("app.deploy", {"name": "shop", "files": [{"name": name, "content": text}], **more})
    yard.wait(lambda: yard.ask("app.status", {"name": "shop"})["state"] != "deploying")


@pytest.mark.parametrize("line", ["Volume=shop%i.data:/data", "Secret=shop%i.token,target=token"])
@pytest.mark.parametrize("scaler", ["operator", "administrator"])
def test_scaling_gives_no_replica_the_names_of_another_application(yard, line, scaler):
    yard.ask("secret.set", {"name": "shop.token", "value": b"own"})
    yard.act_as(role="operator", applications=["shop"])
    send(yard, "shop-web.service", CHAMELEON.format(line))
    if scaler == "administrator":
        yard.relay = yard.ask
    done = yard.run("app", "scale", "shop", "web=2")
    assert done.exit_code and "does not belong to shop" in done.output
    assert yard.units() == {"shop-web"}


def test_no_instance_of_a_stored_template_gets_the_names_of_another_application(yard):
    """An earlier version may have stored such a template for an operator."""
    template = "shop-web@.service"
    send(yard, template, CHAMELEON.format("Volume=shop%i.data:/data"), replicas={template: 1})
    yard.act_as(role="operator", applications=["shop"])
    for words in ("unit start shop-web@-staging", "unit scale shop-web@ 2", "app scale shop web=2"):
        assert "does not belong to shop" in yard.run(*words.split()).output, words
    with pytest.raises(ArgosyError, match=r"the volume shop2\.data does not belong to shop"):
        send(yard, template, CHAMELEON.format("Volume=shop%i.data:/data"), replicas={template: 2})
    assert yard.units() == {"shop-web@", "shop-web@1"}


def test_replicas_may_have_volumes_of_their_own(yard):
    yard.act_as(role="operator", applications=["shop"])
    send(yard, "shop-web.service", CHAMELEON.format("Volume=shop.data%i:/data"))
    yard.ok("app", "scale", "shop", "web=2")
    yard.ok("unit", "start", "shop-web@blue")


def test_an_operator_writes_no_file_that_a_privileged_container_mounts(yard):
    files = {"keeper.container": KEEPER + SETTINGS.format(",mount=rw"), "web.container": WEB, "settings.conf": "one"}
    assert not deploy(yard, "site", files)
    yard.act_as(role="operator", applications=["site"])
    refusal = deploy(yard, "site", files | {"web.container": WEB + SETTINGS.format(",mount=rw")})
    assert "let it change the file settings.conf: site-keeper.service uses it" in refusal
    assert not deploy(yard, "site", files | {"web.container": WEB + SETTINGS.format("")})
    own = WEB + SETTINGS.format(",mount=rw").replace("settings", "own")
    assert not deploy(yard, "site", files | {"web.container": own, "own.conf": "one"})


def test_an_update_of_one_unit_brings_no_edits_into_the_volume_of_a_privileged_container(yard):
    reader = WEB + "Volume=scripts:/data:ro\n[X-Argosy]\nFile=bin,target=/data,mount=sync\n"
    files = {"keeper.container": KEEPER + "Volume=scripts:/bin\n", "web.container": reader, "bin/sh": "one"}
    assert not deploy(yard, "site", files)
    before = yard.ask("unit.cat", {"unit": "site-web"})
    assert not deploy(yard, "site", files | {"bin/sh": "two"})
    yard.act_as(role="operator", applications=["site"])
    with pytest.raises(ArgosyError, match="administrator"):
        yard.relay("unit.update", {"files": [{"name": "site-web.service", "content": before}]})


@pytest.mark.parametrize("words", ["unit destroy wiki-admin", "app remove wiki"])
def test_an_operator_opens_no_path_by_removing_what_protects_it(yard, words):
    assert not deploy(yard, "wiki", {"admin.service": PROTECTED})
    assert not deploy(yard, "front", {"web.service": OPEN})
    yard.act_as(role="operator", applications=["wiki", "front"])
    assert "remove the protection of Route=wiki.test/admin" in yard.run(*words.split()).output
    assert "remove the protection" in deploy(yard, "wiki", {"other.container": WEB})
    assert "wiki-admin" in yard.units()
    yard.ok("app", "remove", "front")
    yard.ok(*words.split())


def test_an_operator_removes_a_protected_route_whose_requests_nobody_else_gets(yard):
    assert not deploy(yard, "wiki", {"admin.service": PROTECTED, "web.service": OPEN})
    assert not deploy(yard, "docs", {"web.service": ROUTED.format("wiki.test/docs,tls=none")})
    yard.act_as(role="operator", applications=["wiki"])
    assert "remove the protection" in yard.run("unit", "destroy", "wiki-admin").output
    yard.ok("app", "remove", "wiki")
    assert yard.units() == {"docs-web"}


def test_no_failed_release_brings_back_a_route_without_its_protection(yard):
    assert not deploy(yard, "wiki", {"admin.service": PROTECTED, "web.service": OPEN})
    yard.act_as(role="operator", applications=["wiki"])
    assert "remove the protection" in yard.run("unit", "destroy", "wiki-web", "wiki-admin").output
    yard.ok("unit", "destroy", "wiki-web")
    assert "remove the protection" in yard.run("unit", "destroy", "wiki-admin").output
    assert not deploy(yard, "wiki", {"other.container": WEB})


def test_no_failed_release_returns_root_to_what_an_operator_has_written(yard):
    keeper = {"keeper.container": KEEPER + "Volume=scripts:/s\nSecret=key\n", "secrets/key": "one"}
    assert not deploy(yard, "site", keeper)
    yard.act_as(role="operator", applications=["site"])
    assert "let it change the volume" in deploy(yard, "site", {"keeper.container": WEB + "Volume=scripts:/s\n"})
    yard.ok("unit", "destroy", "site-keeper")
    assert "let it change the volume" in deploy(yard, "site", {"web.container": WEB + "Volume=scripts:/s\n"})
    assert "change the secret" in deploy(yard, "site", {"web.container": WEB + "Secret=key\n", "secrets/key": "two"})
    assert not deploy(yard, "site", {"keeper.container": WEB + "Volume=scripts:/s:ro\n"})


def test_the_name_of_an_instance_chooses_no_volume_of_root(yard):
    files = {"keeper.container": KEEPER + "Volume=data-2:/d\n", "web@.container": WEB + "Volume=data-%i:/d\n"}
    assert not deploy(yard, "site", files)
    yard.act_as(role="operator", applications=["site"])
    yard.ok("unit", "start", "site-web@blue")
    for words in ("unit start site-web@2", "app scale site web=2"):
        assert "let it change the volume site.data-2" in yard.run(*words.split()).output


def test_an_operator_deploys_the_unit_files_of_an_administrator_with_0_3(yard, monkeypatch):
    """That release did not name the volumes that images declare, and sent no checkout."""
    files = {"keeper.container": KEEPER, "web.container": WEB}
    with monkeypatch.context() as earlier:
        earlier.setattr("argosy.cli.apps.deploying.loading.keep_volumes", lambda _, files, *__: (files, []))
        earlier.setattr("argosy.cli.apps.deploying.loading.checkout_of", lambda _: None)
        assert not deploy(yard, "site", files)
    monkeypatch.setattr("argosy.cli.images.volumes._ask", lambda *_: Declared(("/data",)))
    yard.act_as(role="operator", applications=["site"])
    for image in ("x:1", "x:2", "x:3"):
        assert not deploy(yard, "site", files | {"web.container": CONTAINER.format(image)})
    yard.relay = yard.ask
    assert not deploy(yard, "site", files)
    assert "MovableVolumes=" in yard.ok("unit", "cat", "site-keeper")


def test_an_operator_of_units_opens_no_path_either(yard):
    files = {"admin@.service": PROTECTED, "web.service": OPEN}
    yard.ask("unit.submit", {"files": [{"name": name, "content": text} for name, text in files.items()]})
    yard.act_as(role="operator", units=["admin@*"])
    yard.ok("unit", "scale", "admin@", "2")
    yard.ok("unit", "scale", "admin@", "0")
    assert "remove the protection" in yard.run("unit", "destroy", "admin@").output


def test_an_operator_deploys_an_unchanged_file_after_scaling(yard):
    files = {"web.container": WEB + "[X-Argosy]\nRoute=shop.test,tls=none,port=8080,rate=50/s\n"}
    assert not deploy(yard, "shop", files)
    yard.act_as(role="operator", applications=["shop"])
    yard.ok("app", "scale", "shop", "web=2")
    assert not deploy(yard, "shop", files)
    assert yard.units() == {"shop-web"}
