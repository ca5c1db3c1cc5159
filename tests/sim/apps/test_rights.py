"""What an operator must not get from an application that it shares a cluster with, or from a unit of root."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from argosy_core.rules.images import names
from kernel.errors import ArgosyError
from kernel.sim import Faults, World
from transport.errors import RemoteError

from ...image_archives import noise
from ..files.site import stored, until
from ..images.yard import Yard

PROCESS = "[Service]\nExecStart=/bin/serve\nUser=app\n[X-Argosy]\nUpdate=monitor 0s\n"
CONTAINER = "[X-Argosy]\nUpdate=monitor 0s\n[Container]\nNetwork=none\nImage={}\n"


@pytest.fixture
def yard(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Yard]:
    with World(1, Faults()) as world:
        made = Yard(world, tmp_path, 1, agents=1)

        def try_ask(_: object, verb: str, timeout: float | None = None, **args: object) -> object:
            world.run(0.05)
            try:
                return made.relay(verb, args)
            except ArgosyError as error:
                raise RemoteError(error.code, str(error)) from None

        monkeypatch.setattr("argosy.cli.session.ClientSession.try_ask", try_ask)
        yield made


def deploy(yard: Yard, application: str, files: dict[str, str], *words: str) -> str:
    """Deploy a folder with exactly these files; returns the refusal, if there is one."""
    folder = yard.folder / f"{application}-{yard.world.now}"
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    done = yard.run("app", "deploy", folder, "--name", application, *words)
    return done.output if done.exit_code else ""


def test_an_operator_keeps_the_protection_of_routes_and_adds_no_port_or_wildcard(yard: Yard) -> None:
    def routed(*routes: str, version: int = 2) -> str:
        text = CONTAINER.format(f"x:{version}") + "[X-Argosy]\n" + "".join(f"Route={one}\n" for one in routes)
        return deploy(yard, "shop", {"web.container": text, "secrets/staff": f"user{version}:$2y$05${'a' * 53}"})

    both = "a.test", "a.test/admin,password-secret=staff"
    assert not routed("a.test", version=0) and not routed(*both, version=1)
    yard.act_as(role="operator", applications=["shop"])
    assert "remove the protection of Route=a.test/admin" in yard.run("app", "rollback", "shop", "--old-routes").output
    assert "a.test/admin keeps its present protection" in yard.ok("app", "rollback", "shop")
    assert "remove the protection" in routed("a.test")
    assert "remove the protection" in routed("a.test", "a.test/admin")
    assert all("only administrators can write Route=" in routed(*both, more) for more in ("tcp:2222", "*.a.test"))
    assert not routed(*both)
    assert "SecretVersion=shop.staff@" in yard.run("unit", "cat", "shop-web").output


def test_an_operator_gets_no_instance_of_a_template_that_is_not_its_own(yard: Yard) -> None:
    """The next rollout of the template would give that instance the template's file, and so its secrets."""
    assert not deploy(yard, "shop", {"admin-web@.service": PROCESS + "Replicas=1\n"})
    yard.act_as(role="operator", applications=["shop-admin"])
    assert "is an instance of shop-admin-web@" in deploy(
        yard, "shop-admin", {"web@7.container": CONTAINER.format("x:1")}
    )

    assert not deploy(yard, "shop-admin", {"later@7.container": CONTAINER.format("x:1")})
    yard.ask("unit.submit", {"files": [{"name": "shop-admin-later@.service", "content": PROCESS}]})
    assert "not one of your units" in yard.run("unit", "logs", "shop-admin-later@7").output


def test_the_name_of_an_instance_gives_an_operator_no_volume_that_replaces_a_host_path(yard: Yard) -> None:
    """The next deployment would mount that volume wherever the application mounts the path."""

    def template(volume: str) -> dict[str, str]:
        return {"web@.container": CONTAINER.format("x:1") + f"Volume={volume}:/data\n"}

    assert not deploy(yard, "shop", template("%i"))
    yard.act_as(role="operator", applications=["shop"])
    assert "host path /opt/scripts" in yard.run("unit", "start", "shop-web@path.opt.scripts").output
    yard.ok("unit", "start", "shop-web@blue")
    for volume in ("%i.opt.scripts", "pa%i", "path%i"):
        assert "host path" in deploy(yard, "shop", template(volume))
    assert not deploy(yard, "shop", template("pages-%i"))


def test_an_operator_changes_no_secret_that_root_or_another_unit_reads(yard: Yard) -> None:
    secrets = {f"secrets/{name}": "one" for name in ("own", "root", "lent")}
    files = secrets | {
        "web.service": PROCESS + "Secret=own\n",
        "root.service": PROCESS.replace("User=app\n", "") + "Secret=root,type=env,target=LD_PRELOAD\n",
    }
    assert not deploy(yard, "shop", files)
    yard.ask("unit.submit", {"files": [{"name": "shop.lent.service", "content": PROCESS + "Secret=%N\n"}]})
    yard.act_as(role="operator", applications=["shop"])
    before = stored(yard, b"/_argosy/secrets/")
    assert "shop-root.service uses it, and has root's" in deploy(yard, "shop", files | {"secrets/root": "two"})
    assert "shop.lent.service uses it, and does not belong" in deploy(yard, "shop", files | {"secrets/lent": "two"})
    assert stored(yard, b"/_argosy/secrets/") == before
    assert not deploy(yard, "shop", files | {"secrets/own": "two"})


def test_an_operator_changes_neither_the_tag_nor_the_volume_of_a_privileged_container(yard: Yard) -> None:
    yard.push("localhost/shop/probe", noise(1, 100))
    files = {"probe.container": CONTAINER.format("localhost/shop/probe") + "Privileged=yes\nVolume=scripts:/bin\n"}
    assert not deploy(yard, "shop", files)
    yard.act_as(role="operator", applications=["shop"])
    assert "only administrators can push" in yard.try_push("localhost/shop/probe", noise(2, 100)).output
    yard.push("localhost/shop/web", noise(2, 100))
    for name, volume in (("web.container", "scripts"), ("web@.container", "s%i")):
        writer = {name: CONTAINER.format("localhost/shop/web") + f"Volume={volume}:/data\n"}
        assert "let it change the volume shop.scripts" in deploy(yard, "shop", files | writer)
    reader = CONTAINER.format("localhost/shop/web") + "Volume=scripts:/data:ro\nVolume=own:/own\n"
    assert not deploy(yard, "shop", files | {"web.container": reader})
    editor = {"web.container": reader + "[X-Argosy]\nFile=bin,target=/data,mount=sync\n", "bin/sh": "edited"}
    assert "let it change the volume shop.scripts" in deploy(yard, "shop", files | editor)
    with pytest.raises(ArgosyError, match="does not belong to shop"):
        yard.relay("file.compare", {"application": "shop", "volume": "blog.rows", "tree": b""})


def test_no_line_of_an_operator_entitles_it_to_the_images_of_another_application(yard: Yard) -> None:
    digest = yard.push("localhost/blog/web", noise(1, 100))["digest"]
    yard.store_unit("web", "web:1")
    yard.act_as(role="operator", applications=["shop"], units=["web.service"])
    for decoy in ("localhost/blog/web", names.pinned("web", digest)):
        text = CONTAINER.format("x:1") + f"[Build unused.build]\nImage={decoy}\n"
        assert not deploy(yard, "shop", {"web.container": text})
        taking = "[X-Argosy]\nApplication=shop\n" + CONTAINER.format(f"localhost/blog/web@{digest}")
        with pytest.raises(ArgosyError, match="belongs to another application"):
            yard.relay("app.plan", {"name": "shop", "files": [{"name": "shop-web.container", "content": taking}]})

    pretending = "localhost/blog/web\n[X-Argosy]\nApplication=blog"
    assert "belongs to another application" in yard.store_unit("web", pretending, "plan").output
    for image in ("5d41", "sha256:5d41", "5%U"):
        assert "may be the id of any image" in yard.store_unit("web", image, "update").output


def test_an_agent_publishes_the_endpoints_of_an_application(yard: Yard) -> None:
    assert not deploy(yard, "shop", {"web.service": PROCESS + "Port=http\n[X-Fleet]\nMachineID=a1\n"})
    until(yard, lambda: list(stored(yard, b"/_argosy/endpoints/web.shop/a1/")), seconds=5)


@pytest.mark.parametrize(
    "line", ["AddCapability=ALL", "AddDevice=/dev/sda", "Volume=/var/run/docker.sock:/s:ro", "Volume=/:/host"]
)
def test_an_operator_replaces_no_image_that_has_the_machine(yard: Yard, line: str) -> None:
    def files(probe: str, web: str) -> dict[str, str]:
        return {"probe.container": CONTAINER.format(probe) + line, "web.container": CONTAINER.format(web)}

    assert not deploy(yard, "shop", files("x:1", "x:1"))
    yard.act_as(role="operator", applications=["shop"])
    assert "root on the machine" in deploy(yard, "shop", files("x:2", "x:1"))
    assert "root on the machine" in yard.run("unit", "exec", "shop-probe", "--", "id").output
    assert not deploy(yard, "shop", files("x:1", "x:2"))


def test_the_name_of_an_instance_gives_an_operator_no_directory_of_the_system(yard: Yard) -> None:
    def files(image: str) -> dict[str, object]:
        return {"files": [{"name": "box@.container", "content": CONTAINER.format(image) + "Volume=/var/lib/d%i:/d"}]}

    yard.ask("unit.submit", files("x:1"))
    yard.act_as(role="operator", units=["box@*"])
    yard.relay("unit.start", {"units": ["box@ata"], "no_block": True})
    yard.relay("unit.plan", files("x:2"))
    with pytest.raises(ArgosyError, match="root on the machine"):
        yard.relay("unit.start", {"units": ["box@ocker"], "no_block": True})
    yard.ask("unit.start", {"units": ["box@ocker"], "no_block": True})
    with pytest.raises(ArgosyError, match="root on the machine"):
        yard.relay("unit.update", files("x:2"))


def test_an_operator_escapes_a_low_priority_neither_by_deleting_it_nor_by_renaming_the_service(yard: Yard) -> None:
    plain = CONTAINER.format("x:1")
    low = plain + "[X-Argosy]\nPriority=10\n"
    assert not deploy(yard, "shop", {"web.container": low})
    yard.act_as(role="operator", applications=["shop"])
    for name in ("web.container", "other.container"):
        assert "raise its priority from 10 to 50" in deploy(yard, "shop", {name: plain})
    assert not deploy(yard, "shop", {"other.container": low})
