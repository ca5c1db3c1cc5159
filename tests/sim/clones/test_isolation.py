"""Whatever reaches a clone is sealed, nothing outside uses it, and its name and its operator gain nothing."""

from __future__ import annotations

import json

import pytest

from argosy_core.rules.files.records import PIECES
from argosy_core.rules.images.names import pinned
from argosy_core.rules.images.records import IMAGES, TAGS, ImageRecord
from argosy_core.rules.records import SECRETS, UNITS, key_of
from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.dialect import unmarked
from kernel.errors import ArgosyError

from ...image_archives import noise
from ..apps.test_rights import CONTAINER, deploy, yard
from ..files.site import stored
from ..images.yard import Yard
from .site import CloneSite, container, release, with_volume

__all__ = ["yard"]

JOB = container("[Service]\nType=oneshot\nRestart=no")
BACKUP = "[Service]\nType=oneshot\nExecStart=/bin/true\n[X-Argosy]\nWithVolumes=trial.data\n"
OUTSIDER = "[Container]\nImage=r.example/app:1\n{}\n"
NETWORK = "Network=n.network\n[Network n.network]\nNetworkName={}.default"


def submit(site: CloneSite, unit: str, text: str, verb: str = "unit.submit") -> None:
    site.ask(verb, files=[{"name": f"{unit}.service", "content": text}], replace=True)


def test_a_clone_has_no_timers_and_no_relations_to_other_units(site: CloneSite) -> None:
    site.run(mail="")
    web = container("[Unit]\nWants=mail.service shop-db.service\n[X-Argosy]\nPort=http\nAnnounce=/web\nPriority=90")
    site.deploy({"db": container(), "web@": web, "bill": JOB, "bill.timer": "[Timer]\nOnActiveSec=1d\n"})
    assert site.clone()["notes"][0] == "left out of the clone: Announce=, the reference to mail.service, timers"
    assert {one for one in site.running() if "trial" in one} == {"trial-db", "trial-web@1", "trial-web@2"}
    assert key_of(UNITS, "trial-bill.timer") not in site.live
    spec = parser.load_shared("trial-web@1.service", site.text("trial-web@1"))
    assert (spec.container.is_sealed, spec.priority, spec.related) == (True, 0, {"Wants": ["trial-db.service"]})


def test_services_that_cannot_be_sealed_are_named(site: CloneSite) -> None:
    process = "[Service]\nExecStart=/bin/serve\n[X-Argosy]\nApplication=shop\nUpdate=monitor 0s\n"
    site.deploy(
        {"db": container(), "vpn": container(network="host"), "files": container("Volume=/srv:/srv"), "cron": process}
    )
    with pytest.raises(ArgosyError) as refusal:
        site.clone()
    assert sorted(line.split(":")[0] for line in str(refusal.value).splitlines()) == [
        f"the service {name} cannot be sealed" for name in ("cron", "files", "vpn")
    ]
    assert (site.clone_record(), site.traces()) == (None, [])


def test_no_command_unseals_a_clone(site: CloneSite) -> None:
    site.deploy({"db": container()})
    site.clone()
    sealed = site.text("trial-db")
    text = unmarked(sealed)
    for changed, why in {
        text.replace("Sealed=yes", ""): "it lacks Sealed=yes",
        text + "Priority=50\n": "it lacks Priority=0",
        text + "[Container]\nVolume=shop.data:/data\n": "the volume shop.data does not belong to the clone",
        text + "[Unit]\nConflicts=shop-db.service\n": "the unit shop-db.service does not belong to the clone",
        text
        + "[Container]\nNetwork=\n"
        + NETWORK.format("shop"): "the network shop.default does not belong to the clone",
    }.items():
        for verb in ("unit.submit", "unit.update"):
            with pytest.raises(ArgosyError, match=why):
                submit(site, "trial-db", changed, verb)
    with pytest.raises(ArgosyError, match="the service db cannot be sealed"):
        site.deploy({"db": container(network="host", app="trial")}, "trial")
    with pytest.raises(ArgosyError, match="cannot be sealed"):
        site.ask("app.run", name="trial", service="db", options={"is_detached": True, "volumes": ["/srv:/srv"]})
    with pytest.raises(ArgosyError, match="'--name trial' deploys this project onto it"):
        site.ask("app.deploy", **release({"db": container(app="trial")}, "trial"), is_named=False)
    for verb in ("app.backup", "app.restore", "app.clone"):
        with pytest.raises(ArgosyError, match="trial is a clone of shop, and a clone cannot be"):
            site.ask(verb, name="trial", clone="other")
    assert site.text("trial-db") == sealed


def test_everyday_commands_work_in_a_clone_and_stay_sealed(site: CloneSite) -> None:
    site.deploy({"db": container()})
    site.token = site.ask("access.grant", name="ci", role="operator", applications=["shop"])["token"]
    site.clone()
    site.deploy({"db": container("Sealed=no", "2", "trial"), "new": container(app="trial")}, "trial")
    assert "Sealed=no" not in site.text("trial-db") and "Sealed=yes" in site.text("trial-new")
    site.ask("app.rollback", name="trial")
    site.settle("trial")
    site.ask("app.scale", name="trial", replicas={"db": 2})
    site.ask("app.run", name="trial", service="db", options={"is_detached": True})
    site.until("shop-db", "trial-db", "trial-db@2", "trial-db-run-1")
    for unit in site.running() - {"shop-db"}:
        assert parser.load_shared(f"{unit}.service", site.text(unit)).container.is_sealed
    site.ask("app.remove", name="trial")
    assert site.traces() == []


def test_a_release_that_was_prepared_for_the_source_changes_only_what_differs(site: CloneSite) -> None:
    site.deploy({"db": container(), "web": container()})
    site.token = site.ask("access.grant", name="ci", role="operator", applications=["shop"])["token"]
    site.clone("shop-trial")
    version = site.ask("secret.keep-version", application="shop", name="shop.key", value=b"new")
    web = container(f"Secret=shop.key,target=key\n[X-Argosy]\nSecretVersion={version}")
    plan = site.ask("app.clone-deploy", **release({"db": container(), "web": web}) | {"name": "shop-trial"})
    assert [row["change"] for row in plan["rows"]] == ["none", "update"]
    site.settle("shop-trial")
    assert key_of(SECRETS, version.replace("shop.", "shop-trial.")) in site.live
    assert site.app("shop").current == 1


def test_nothing_outside_uses_a_clone(site: CloneSite) -> None:
    site.deploy({"db": container()})
    site.clone()
    for lines in (NETWORK.format("trial"), "Volume=trial.data:/d", "Secret=trial.key", "[X-Argosy]\nApplication=trial"):
        with pytest.raises(ArgosyError, match="belongs to the clone trial, and cannot be used outside it"):
            submit(site, "other", OUTSIDER.format(lines))
    with pytest.raises(ArgosyError, match="belongs to the clone trial"):
        site.deploy({"db": container("Volume=trial.data:/d")})
    submit(site, "other", OUTSIDER.format("Environment=HOST=trial.example.com"))
    submit(site, "numbered@", OUTSIDER.format("PublishPort=80%i:80"))


@pytest.mark.parametrize("kind", ["local", "shared"])
def test_the_volumes_of_a_clone_are_neither_backed_up_nor_restored(site: CloneSite, kind: str) -> None:
    site.enable()
    site.deploy({"db": with_volume(kind)})
    site.write("shop-db", "shop.data", b"rows")
    site.ask("secret.set", name="restic-password", value=b"x")
    site.clone()
    for verb, args in (
        ("volume.restore", {"volume": "trial.data", "repository": "/backups"}),
        ("volume.restore", {"volume": "trial.new", "repository": "/backups", "machine": "m1"}),
        ("volume.replicate" if kind == "local" else "volume.localize", {"volume": "trial.data", "machine": "m1"}),
        ("unit.submit", {"files": [{"name": "backup.service", "content": BACKUP}]}),
    ):
        with pytest.raises(ArgosyError, match="belongs to the clone trial"):
            site.ask(verb, **args)
    site.deploy({"db": container("Volume=trial.data:/data", "2", "trial")}, "trial")
    with pytest.raises(ArgosyError, match="there is no copy of trial"):
        site.ask("app.data-rollback", name="trial")
    site.ask("volume.import", files=[], volume="trial.new", machine="m1", size=4)
    assert "trial.new" in site.clone_record().volumes
    site.ask("app.remove", name="trial")
    assert (site.data(), site.traces()) == ({"shop.data": b"rows"}, [])


def test_a_name_that_is_in_use_is_refused(site: CloneSite) -> None:
    site.deploy({"db": with_volume("local")})
    site.write("shop-db", "shop.data", b"rows")
    site.deploy({"db": container("Volume=gone.files:/d", app="gone")}, "gone")
    site.ask("app.remove", name="gone")
    site.ask("secret.set", name="vault.key", value=b"x")
    submit(site, "mail-relay", OUTSIDER.format(NETWORK.format("lan")))
    site.ask("access.grant", name="ci", role="operator", applications=["granted"], units=["wide*"])
    site.fleet.data["m1"]["stray.data"] = b"not the cluster's"
    site.clone()
    for name, user in {
        "shop": "the application shop",
        "gone": "the volume gone.files",
        "vault": "the secret vault.key",
        "mail": "the unit mail-relay.service",
        "lan": "the network lan.default of mail-relay.service",
        "granted": "the grant ci",
        "wider": "the grant ci",
        "stray": "the volume stray.data on m1",
        "trial": "already a clone of shop",
        "Trial": "lower-case letters",
    }.items():
        with pytest.raises(ArgosyError, match=user):
            site.clone(name)


def test_an_operator_clones_only_what_it_can_read(site: CloneSite) -> None:
    site.deploy({"db": with_volume("local", "outside")})
    site.write("shop-db", "outside", b"rows")
    site.clone()
    site.token = site.ask("access.grant", name="ci", role="operator", applications=["shop"])["token"]
    with pytest.raises(ArgosyError, match="only administrators can clone shop, because the volume outside"):
        site.clone("mine")
    with pytest.raises(ArgosyError, match="only administrators can clone a backup"):
        site.clone("mine", backup="latest")
    with pytest.raises(ArgosyError, match="blog is not your application"):
        site.ask("app.clone", name="blog", clone="mine")
    for verb in ("app.deploy", "app.clone-deploy", "app.remove"):
        with pytest.raises(ArgosyError, match="trial is not your application"):
            site.ask(verb, **release({"db": container(app="trial")}, "trial"))


def test_a_deployment_to_a_clone_restarts_no_service_whose_image_is_built_unchanged(yard: Yard) -> None:
    def built(tag: str, version: int) -> str:
        return CONTAINER.format(pinned(tag, yard.push(tag, noise(version, 100))["digest"]))

    def project(app: str, version: int) -> dict[str, str]:
        return {
            "db.container": built(f"localhost/{app}/db", 0),
            "web.container": built(f"localhost/{app}/web", version),
        }

    yard.act_as(role="operator", applications=["shop"])
    assert not deploy(yard, "shop", project("shop", 1))
    yard.ok("app", "clone", "shop", "trial")
    for version in (2, 3):
        assert not deploy(yard, "trial", project("trial", version))
        newest = json.loads(yard.ok("app", "releases", "trial", "--json"))[-1]
        assert (newest["release"], list(newest["changes"])) == (version, ["trial-web.service"])


def test_an_operator_previews_its_own_image_and_files_under_the_same_name_again(yard: Yard) -> None:
    def project(app: str, version: int) -> dict[str, str]:
        assert not yard.try_push(f"localhost/{app}/web", noise(version, 100)).exit_code
        return {
            "web.container": CONTAINER.format(f"localhost/{app}/web") + "[X-Argosy]\nFile=motto\n",
            "motto": str(version),
        }

    yard.act_as(role="operator", applications=["shop"])
    assert not deploy(yard, "shop", project("shop", 1))
    before = stored(yard, PIECES).keys() | stored(yard, TAGS).keys()
    for version in (2, 3):
        assert "trial is running: clone of shop" in yard.run("app", "clone", "shop", "trial").output
        assert not deploy(yard, "trial", project("trial", version))
        assert not yard.run("app", "remove", "trial").exit_code
        assert stored(yard, PIECES).keys() | stored(yard, TAGS).keys() == before
        assert not any("trial" in ImageRecord.load(one).applications for one in stored(yard, IMAGES).values())
    assert "not your application" in yard.try_push("localhost/trial/web", noise(4, 100)).output
