"""Pushes, copies and removal of images, through the command line."""

from __future__ import annotations

import json
import zlib
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from actors.blobs.pieces import Position
from actors.images import cleaner
from actors.operator.arguments import UnitFile
from actors.operator.verbs.backups.app_backup import READ_LAYER
from actors.replica.messages import Propose
from argosy.cli.images import docker
from argosy.cli.images.archive import open_archive
from argosy.cli.images.project import fix_images
from argosy.cli.images.push import push
from argosy.cli.session import ClientSession, is_transient
from argosy.drivers.images import layers
from argosy_core.rules.apps.records import Contents, Part, release_key
from argosy_core.rules.backups import catalog
from argosy_core.rules.images import copies, names
from argosy_core.rules.images.manifest import digest_of
from argosy_core.rules.images.port import LocalImage
from argosy_core.rules.records import MACHINES, MachineRecord, key_of
from argosy_core.rules.version import VERSION
from argosy_core.store import commands
from kernel.errors import ArgosyError
from kernel.ports.backups import Snapshot
from kernel.sim import Faults, World
from transport.codec import encode
from transport.errors import RemoteError

from ...image_archives import MIB, noise, write_archive
from ..retiring import operating, retire
from .yard import Yard

Open = Callable[..., Yard]
BASE, TOP, OTHER = noise(1, MIB + 5), noise(2, 2000), noise(3, 2000)


@pytest.fixture
def open_yard(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Open]:
    """Minutes and hours are seconds here."""
    for module, name, seconds in ((cleaner, "CHECK_S", 1), (cleaner, "CLEAN_S", 2), (layers, "CLAIM_S", 5)):
        monkeypatch.setattr(module, name, seconds)
    monkeypatch.setattr(copies, "NEW_S", 5)
    with World(1, Faults()) as world:

        def make(size: int = 3, agents: int = 0) -> Yard:
            yard = Yard(world, tmp_path, size, agents)

            def try_ask(_: ClientSession, verb: str, timeout: float | None = None, **args: Any) -> Any:
                try:
                    return yard.relay(verb, args)
                except ArgosyError as error:
                    raise RemoteError(error.code, str(error)) from None

            monkeypatch.setattr(ClientSession, "try_ask", try_ask)
            monkeypatch.setattr(docker, "present", yard.own_images)
            monkeypatch.setattr(docker, "save", yard.save)
            return yard

        yield make


@pytest.mark.parametrize("size", [3, 120])
def test_a_push_sends_only_the_layer_that_changed(open_yard: Open, size: int) -> None:
    yard, base, sent = open_yard(), noise(1, (size - 1) * MIB), []
    first = yard.push("web:1", base, noise(2, MIB))
    assert first["size"] >= first["sent"] > size * MIB
    assert yard.having() == first["machines"] and len(first["machines"]) == 2

    def counted(verb: str, args: dict[str, Any]) -> Any:
        sent.append(len(encode([verb, args])))
        return yard.ask(verb, args)

    yard.relay = counted
    second = yard.push("web:2", base, noise(3, MIB))
    assert MIB < second["sent"] < sum(sent) < MIB + 16 * 1024
    assert second["machines"] == first["machines"]
    assert yard.push("again", base, noise(3, MIB))["sent"] == 0
    assert yard.push("text", b"text" * MIB)["sent"] < MIB // 10


def test_the_cluster_tells_the_sizes_of_the_layers_of_all_its_images(open_yard: Open) -> None:
    yard = open_yard(1)
    yard.push("web:1", BASE)
    yard.push("other:1", TOP)
    sizes = yard.ask("image.layers", {"name": "web:2", "digests": [digest_of(one) for one in (BASE, TOP, OTHER)]})
    assert sizes == {digest_of(BASE): len(BASE), digest_of(TOP): len(TOP)}


def test_a_lost_copy_is_replaced_and_agents_get_the_image_meanwhile(open_yard: Open) -> None:
    yard = open_yard(agents=1)
    lost, kept = yard.push("web:1", BASE, TOP)["machines"]
    yard.machines[lost].crash()
    yard.world.run(8)
    assert [(row["state"], row["machines"]) for row in yard.images()] == [("degraded", [kept])]
    assert yard.download("a1", digest_of(BASE)).data == BASE
    yard.wait(lambda: yard.images()[0]["state"] == "ok")
    assert yard.having() == ["m1", "m2", "m3"]
    yard.machines[lost].start()
    yard.wait(lambda: lost not in yard.having())
    assert yard.having() == yard.images()[0]["machines"]
    assert "no machine that answers has it" in yard.download("a1", digest_of(b"unknown")).problem


def test_the_copies_leave_machines_that_are_drained_and_removed(open_yard: Open) -> None:
    yard = open_yard(5)
    first = yard.push("web:1", BASE, TOP)["machines"]
    for machine in first:
        yard.ok("machine", "drain", machine)
    yard.wait(lambda: len(yard.having()) == 2 and not {*first} & {*yard.having()}, 120)
    removed, kept = yard.images()[0]["machines"]
    yard.machines[removed].crash()
    yard.wait(lambda: yard.images()[0]["state"] == "degraded")
    yard.ok("machine", "remove", removed)
    yard.wait(lambda: yard.images()[0]["state"] == "ok")
    assert yard.download(first[0], digest_of(BASE)).data == BASE and kept in yard.images()[0]["machines"]


def test_a_push_that_loses_a_machine_says_so_and_can_be_repeated(open_yard: Open) -> None:
    yard = open_yard()

    def cut_power(verb: str, args: dict[str, Any]) -> Any:
        if verb == "image.write" and args["piece"]["offset"]:
            yard.machines[next(iter(yard.having()))].crash()
        return yard.ask(verb, args)

    yard.relay = cut_power
    done = yard.try_push("web:1", BASE, TOP)
    assert done.exit_code == 1 and f"{yard.having()[0]} cannot keep the image" in done.output
    assert "push it again" in done.output and not yard.images()
    yard.relay = yard.ask
    assert len(yard.push("web:1", BASE, TOP)["machines"]) == 2


def test_a_damaged_copy_is_not_served_and_is_repaired(open_yard: Open) -> None:
    yard = open_yard()
    holder = yard.push("web:1", BASE, TOP)["machines"][0]
    name = digest_of(BASE).removeprefix("sha256:")
    (yard.disks[holder].folder / "blobs" / name).write_bytes(bytes(len(BASE)))
    assert yard.download(holder, digest_of(BASE)).data == BASE
    yard.wait(lambda: yard.images()[0]["state"] == "degraded")
    yard.wait(lambda: yard.images()[0]["state"] == "ok")
    assert all((yard.disks[one].folder / "blobs" / name).read_bytes() == BASE for one in yard.images()[0]["machines"])


@pytest.mark.parametrize("commands", [2, 6])
def test_an_interrupted_push_leaves_nothing(open_yard: Open, commands: int) -> None:
    yard, left = open_yard(2), iter(range(commands))

    def until_interrupted(verb: str, args: dict[str, Any]) -> Any:
        if next(left, None) is None:
            raise SystemExit(130)
        return yard.ask(verb, args)

    yard.relay = until_interrupted
    assert yard.try_push("web:1", BASE).exit_code == 130
    yard.world.run(3)
    assert yard.having() and not yard.images()
    yard.wait(lambda: not yard.having())


def test_a_unit_fixes_its_image_and_its_versions_keep_theirs(open_yard: Open) -> None:
    yard = open_yard(1)
    old = yard.push("web", BASE, TOP)["digest"]
    assert yard.store_unit("web", "docker.io/library/web:latest").exit_code == 0
    assert f"Image=argosy.localhost/web@{old}\n" in yard.ok("unit", "cat", "web")
    between = yard.push("web", BASE, noise(9, 10))["digest"]
    new = yard.push("web", BASE, OTHER)["digest"]
    assert old in yard.ok("unit", "cat", "web")
    assert yard.store_unit("web", "web", "update").exit_code == 0
    assert new in yard.ok("unit", "cat", "web")
    spare = yard.push("spare:1", noise(8, 10))["digest"]
    assert between in [row["digest"] for row in yard.images()]
    yard.wait(lambda: {row["digest"] for row in yard.images()} == {old, new, spare})
    assert "would remove spare:1" in yard.ok("image", "prune", "--dry-run")
    assert "removed spare:1" in yard.ok("image", "prune")
    assert {row["digest"]: row["tags"] for row in yard.images()} == {old: [], new: ["web:latest"]}
    assert yard.download("m1", digest_of(TOP)).data == TOP
    yard.ok("unit", "destroy", "web")
    yard.wait(lambda: not any(row["used"] for row in yard.images()))
    yard.ok("image", "prune")
    assert not yard.images() and not yard.having()


def test_unused_images_make_room_and_a_push_never_fills_a_disk(open_yard: Open) -> None:
    yard = open_yard(1)
    yard.disks["m1"].size = 4 * MIB + 100_000
    yard.push("used", noise(1, MIB))
    yard.store_unit("web", "used")
    yard.push("unused", noise(2, MIB))
    refused = yard.try_push("large", noise(3, 2 * MIB))
    assert refused.exit_code == 1 and "large would fill a disk: m1 has room for 1.09" in refused.output
    yard.world.run(10)
    assert [row["image"] for row in yard.images()] == ["unused:latest", "used:latest"]
    yard.push("large", noise(3, 2 * MIB))
    assert [row["image"] for row in yard.images()] == ["large:latest", "used:latest"]
    yard.wait(lambda: [row["image"] for row in yard.images()] == ["used:latest"])


def test_images_whose_tag_has_moved_make_room_at_once(open_yard: Open, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(copies, "NEW_S", 3600)
    yard = open_yard(1)
    yard.disks["m1"].size = 4 * MIB + 100_000
    digests = [yard.push("web", noise(seed, MIB))["digest"] for seed in range(5)]
    assert {row["digest"] for row in yard.images()} <= set(digests[2:])


def test_engines_lose_unused_images_when_space_is_short(open_yard: Open) -> None:
    yard = open_yard(1, agents=1)
    yard.store_unit("web", "docker.io/library/nginx:1")
    yard.store_unit("db@", "db:%i")
    pushed = names.local_name(names.pinned("web", digest_of(b"")))
    for engine in yard.engines.values():
        engine.pulled = ["nginx:1", "nginx:0", "db:7", pushed]
    yard.wait(lambda: all(engine.pulled == ["nginx:1", "nginx:0", "db:7"] for engine in yard.engines.values()))
    yard.engines["a1"].is_short = True
    yard.wait(lambda: yard.engines["a1"].pulled == ["nginx:1", "db:7"])
    assert yard.ok("image", "prune") == "m1: removed nginx:0 from its engine\n"


def test_what_cannot_run_or_be_named_is_refused(open_yard: Open) -> None:
    yard = open_yard(1)
    assert "is for linux/arm64, and the machines are x86-64" in yard.try_push("a", TOP, architecture="arm64").output
    for name in ("Web", "argosy.localhost/web", f"web@{digest_of(b'')}", "w" * 300):
        assert yard.try_push(name, TOP).exit_code == 2
    assert not yard.having()
    assert "by the tag that it was pushed with" in yard.store_unit("web", "argosy.localhost/web:1").output
    assert "is not in the cluster" in yard.store_unit("web", names.pinned("web", digest_of(b""))).output


def test_a_push_considers_every_machine(open_yard: Open) -> None:
    yard = open_yard(1)

    other = MachineRecord("a1", "a1", "", {}, "", role="agent", argosy=VERSION, architecture="arm64")
    yard.machines["m1"].host.raft.ask(Propose(commands.put(key_of(MACHINES, "a1"), other.dump())), block=False)
    yard.world.run(1)
    warned = yard.try_push("web:1", TOP)
    assert warned.exit_code == 0 and "arm64: give its units MachineMetadata=architecture=x86-64" in warned.output


def test_an_operator_neither_pushes_nor_names_the_images_of_an_application(open_yard: Open) -> None:
    yard = open_yard(1)
    yard.push("web:1", TOP)
    yard.push("web:2", OTHER)
    private = yard.push("localhost/shop/web", BASE)["digest"]
    yard.store_unit("web", "web:1")
    yard.act_as(role="operator", units=["web.service"])
    assert yard.try_push("web:1", OTHER).exit_code == yard.run("image", "prune").exit_code == 1
    for image in ("localhost/shop/web", names.pinned("web", private), f"web@{private}"):
        assert "belongs to another application" in yard.store_unit("web", image, "update").output
    assert yard.store_unit("web", "web:2", "update").exit_code == 0


def test_an_application_keeps_the_images_of_its_releases_and_its_operator_pushes_them(open_yard: Open) -> None:
    yard = open_yard(1)
    yard.push("localhost/blog/web", BASE)
    (folder := yard.folder / "shop").mkdir()
    yard.act_as(role="operator", applications=["shop"])
    assert "blog is not your application" in yard.try_push("localhost/blog/web", TOP).output
    assert yard.try_push("nginx", TOP).exit_code == yard.run("image", "list").exit_code == 1
    digest = yard.push("localhost/shop/web", TOP)["digest"]
    assert "blog" not in yard.ok("image", "list", "--app", "shop")
    (folder / "web.container").write_text("[Container]\nImage=localhost/blog/web\n")
    assert "belongs to another application" in yard.run("app", "plan", folder).output
    release = Contents({"shop-web.service": Part(f"[Container]\nImage={names.pinned('web', digest)}\n", "")})
    put = Propose(commands.put(release_key("shop", 1), release.dump()))
    yard.machines["m1"].host.raft.ask(put, block=False)
    yard.wait(lambda: [row["used"] for row in yard.images()] == [False, True])


def test_the_images_of_an_application_are_fixed_once(open_yard: Open, capsys: pytest.CaptureFixture[str]) -> None:
    yard = open_yard(1)
    first, second, engine = digest_of(b"1"), digest_of(b"2"), yard.engines["m1"]
    engine.registry, engine.images = {"db:1": first, "cache:1": second}, {"cache:1": LocalImage(first)}
    engine.images["loaded:1"] = LocalImage("")
    pushed = yard.push("web:1", TOP)["digest"]
    wanted = ("db", "cache", "loaded", "web", "absent")
    files = [UnitFile(f"{name}.container", f"[Container]\nImage={name}:1\n") for name in wanted]

    def fixed(refresh: bool = False) -> list[str]:
        found = fix_images(ClientSession(), files, "shop", False, refresh)
        yard.ask("unit.submit", {"files": found, "replace": True})
        return [file.merged()[0].rpartition("Image=")[2].strip() for file in found]

    expected = [f"db:1@{first}", f"cache:1@{first}", "loaded:1", names.pinned("web", pushed), "absent:1"]
    assert fixed() == expected
    assert "absent:1 is not fixed by digest: its registry did not give one" in capsys.readouterr().err
    engine.registry = {"db:1": second}
    assert fixed() == expected
    assert "loaded:1 is not fixed by digest" in capsys.readouterr().err
    with pytest.raises(SystemExit, match="1"):
        fixed(refresh=True)
    assert "the newest cache:1 cannot be found" in capsys.readouterr().err
    engine.registry["cache:1"] = first
    assert fixed(refresh=True) == [f"db:1@{second}", *expected[1:]]


def deployed(yard: Yard, image: str, more: str = "") -> str:
    """The image that a unit of an application gets."""
    files = fix_images(
        ClientSession(), [UnitFile("web.container", f"[Container]\nImage={image}\n{more}")], "shop", False
    )
    yard.ask("unit.submit", {"files": files, "replace": True})
    return files[0].merged()[0].rpartition("Image=")[2].split()[0]


def test_only_pull_always_fails_when_the_registry_stops_answering(open_yard: Open) -> None:
    yard, digest = open_yard(1), digest_of(b"1")
    yard.engines["m1"].registry = {"web:1": digest}
    assert deployed(yard, "web:1", "Pull=always") == f"web:1@{digest}"
    yard.engines["m1"].registry = {}
    assert deployed(yard, "web:1", "Pull=newer") == f"web:1@{digest}"
    with pytest.raises(SystemExit, match="1"):
        deployed(yard, "web:1", "Pull=always")


def test_a_digest_of_the_containerd_store_counts_only_if_the_registry_has_it(open_yard: Open) -> None:
    yard, digest = open_yard(1), digest_of(b"1")
    engine = yard.engines["m1"]
    engine.images = dict.fromkeys(("built:1", "pulled:1", "never:1"), LocalImage(digest, is_in_registry=False))
    engine.registry = {f"pulled:1@{digest}": digest, "built:1": digest_of(b"2")}
    assert deployed(yard, "built:1") == "built:1"
    assert deployed(yard, "pulled:1") == f"pulled:1@{digest}"
    engine.asked.clear()
    for image, more in (("never:1", "Pull=never"), ("absent:1", "Pull=never"), ("localhost/web:1", "Pull=always")):
        assert deployed(yard, image, more) == image
    assert not engine.asked


def test_an_image_that_only_the_client_has_is_pushed(open_yard: Open) -> None:
    yard = open_yard(1)
    yard.own = {"web:1": docker.Present("first", "linux", "amd64"), "arm:1": docker.Present("arm", "linux", "arm64")}
    first = deployed(yard, "web:1")
    assert first == f"argosy.localhost/shop/local/web/1@{yard.images()[0]['digest']}"
    yard.own["web:1"] = docker.Present("second", "linux", "amd64")
    second = deployed(yard, "web:1")
    assert second != first
    del yard.own["web:1"]
    yard.push(names.borrowed("shop", "web:1"), OTHER)  # as an operator of the application can
    assert deployed(yard, "web:1") == second
    assert [deployed(yard, image) for image in ("web:2", "arm:1")] == ["web:2", "arm:1"]


def test_the_clients_copy_stands_in_with_a_warning_until_the_registry_answers(open_yard: Open, capsys) -> None:
    yard, digest = open_yard(1), digest_of(b"1")
    pulled = digest_of(b"0")
    yard.own = {"web:1": docker.Present("old", "linux", "amd64", repo_digests=[f"web@{pulled}"])}
    stand_in = deployed(yard, "web:1")
    assert "web:1 is taken from this computer, and may be outdated" in capsys.readouterr().err
    assert deployed(yard, "web:1") == stand_in and "may be outdated" in capsys.readouterr().err
    yard.engines["m1"].registry = {"web:1": digest, f"web:1@{pulled}": pulled}
    assert deployed(yard, "web:1", "Pull=never") == stand_in and "outdated" not in capsys.readouterr().err
    assert deployed(yard, "web:1") == f"web:1@{digest}"


def test_the_engine_is_asked_once_for_its_copy(open_yard: Open, monkeypatch: pytest.MonkeyPatch) -> None:
    yard = open_yard(1)
    yard.own = {"web:1": docker.Present("built", "linux", "amd64")}
    first = deployed(yard, "web:1")
    asked = []
    monkeypatch.setattr(docker, "present", lambda tags: asked.append(tags) or yard.own)
    assert deployed(yard, "web:1") == first
    assert asked == [["web:1"]]


@pytest.mark.parametrize("digests", [[], [f"web@{digest_of(b'0')}"]], ids=["classic store", "containerd store"])
def test_an_image_that_the_client_has_built_is_not_replaced_by_a_namesake(open_yard: Open, digests: list[str]) -> None:
    yard = open_yard(1)
    yard.own = {"web:1": docker.Present("built", "linux", "amd64", repo_digests=digests)}
    built = deployed(yard, "web:1")
    yard.engines["m1"].registry = {"web:1": digest_of(b"a stranger's")}
    assert deployed(yard, "web:1") == built
    del yard.own["web:1"]  # as on another computer
    assert deployed(yard, "web:1") == built


def test_an_operator_cannot_pass_an_image_off_as_an_administrators(open_yard: Open) -> None:
    yard = open_yard(1)
    yard.own = {"web:1": docker.Present("id", "linux", "amd64")}
    genuine = deployed(yard, "web:1")
    yard.act_as(role="operator", applications=["shop"])
    with open_archive(write_archive(yard.folder / "in", [OTHER]), "") as archive:
        push(ClientSession(), archive, names.borrowed("shop", "web:1"), "id", shows_progress=False)
    yard.relay = yard.ask
    assert deployed(yard, "web:1") == genuine


def _deploy_versions(yard: Yard, count: int) -> list[str]:
    """Releases with a pushed image and one of a registry; the engine's names of the pushed ones."""
    (folder := yard.folder / "shop").mkdir()
    pushed = []
    for number in range(count):
        digest = yard.push("localhost/shop/web", bytes([number]))["digest"]
        pushed.append(names.local_name(names.pinned("localhost/shop/web", digest)))
        (folder / "web.container").write_text("[Container]\nImage=localhost/shop/web\nNetwork=none\n")
        (folder / "db.container").write_text(f"[Container]\nImage=db:{number}\nPull=never\nNetwork=none\n")
        yard.ok("app", "deploy", folder)
    return pushed


def test_an_application_keeps_the_images_of_as_many_releases_as_it_is_told(open_yard: Open) -> None:
    yard = open_yard(1)
    _deploy_versions(yard, 4)
    assert [row["used"] for row in yard.images()] == [True] * 4
    assert [row["release"] for row in json.loads(yard.ok("app", "releases", "shop", "--keep=2", "--json"))] == [3, 4]
    assert [row["used"] for row in yard.images()] == [True, True, False, False]
    yard.ok("image", "prune")
    yard.ok("app", "rollback", "shop")
    assert [row["release"] for row in yard.ask("app.releases", {"name": "shop"})] == [4, 5]


def test_an_engine_that_is_short_of_space_loses_the_images_of_earlier_releases(open_yard: Open) -> None:
    yard = open_yard(1)
    pushed, engine = _deploy_versions(yard, 3), yard.engines["m1"]
    engine.pulled = [*pushed, "db:0", "db:1", "db:2"]
    yard.ok("image", "prune")
    assert len(engine.pulled) == 6
    engine.is_short = True
    yard.wait(lambda: engine.pulled == [pushed[2], "db:1", "db:2"])
    assert len(yard.images()) == 3


def test_a_single_server_is_not_warned_of_a_missing_copy(open_yard: Open) -> None:
    assert "another voter" not in open_yard(1).try_push("web", TOP).output


def test_a_layer_is_compressed_once_for_all_machines_that_pull_it(open_yard: Open, monkeypatch) -> None:
    yard = open_yard(size=1, agents=3)
    layer, sizes, compress = b"text " * 250_000, [], zlib.compress
    yard.push("localhost/web:1", layer)
    monkeypatch.setattr(zlib, "compress", lambda data, level: sizes.append(len(data)) or compress(data, level))
    for agent in ("a1", "a2", "a3"):
        assert yard.download(agent, digest_of(layer)).data == layer
    assert len(layer) <= sum(sizes) < 1.1 * len(layer)


def test_a_machine_retires_only_when_two_others_keep_its_images(open_yard: Open) -> None:
    yard = open_yard(3)
    yard.push("shop:1", b"layer")
    holder = yard.having()[-1]
    with operating(yard.fleet) as shell:
        assert "copying images" in retire(shell, holder)
    assert len(set(yard.having()) - {holder}) == 2


def test_a_backup_may_repeat_a_read_that_was_not_answered(open_yard: Open, monkeypatch: pytest.MonkeyPatch) -> None:
    yard = open_yard(1)
    digest = yard.push("web:1", TOP)["digest"]
    read = READ_LAYER(digest, Position(digest, 0))
    with monkeypatch.context() as patch:
        patch.setattr(yard.ports["m1"], "call", lambda work, done: None)
        with pytest.raises(ArgosyError, match="cannot be read") as raised:
            yard.send(read)
    assert is_transient(RemoteError(raised.value.code, ""))
    assert yard.send(read)


def test_the_images_of_kept_backups_stay_until_room_is_needed(open_yard: Open) -> None:
    yard = open_yard(1)
    engine = yard.engines["m1"]
    _deploy_versions(yard, 5)
    for releases in ([1, 2], [1, 5]):
        yard.fleet.do("app.backup-keep-images", name="shop", repository="/backups", releases=releases)
    yard.ok("app", "releases", "shop", "--keep", "2")
    yard.fleet.do("app.backup-keep-images", name="shop", repository="/backups", releases=[1, 5])
    engine.pulled = [f"db:{number}" for number in range(5)]
    yard.ok("image", "prune")
    assert engine.pulled == ["db:0", "db:3", "db:4"]
    engine.is_short = True
    yard.wait(lambda: engine.pulled == ["db:3", "db:4"])


@pytest.mark.parametrize("work", ["backup", "restore"])
def test_old_images_give_way_to_the_copy_of_a_volume(open_yard: Open, monkeypatch, work: str) -> None:
    yard = open_yard(1)
    engine = yard.engines["m1"]
    _deploy_versions(yard, 3)
    (yard.folder / "files.service").write_text("[Service]\nExecStart=/bin/serve\nStateDirectory=files\n")
    yard.ok("unit", "start", yard.folder / "files.service")
    volume = "/var/lib/files"
    yard.fleet.data["m1"][volume] = b"present"
    engine.pulled = ["db:0", "db:1", "db:2"]
    monkeypatch.setattr(engine, "is_short_of_space", lambda needed=0: needed > 0)
    if work == "backup":
        assert [yard.fleet.do("app.backup-make-room", volumes=[volume]) for _ in range(2)] == [True, False]
    else:
        yard.fleet.repositories["/backups"] = [(Snapshot("aaaa", volume, 1.0, unsafe=""), b"saved")]
        yard.fleet.do("secret.set", name="restic-password", value=b"x")
        yard.fleet.do("volume.restore", volume=volume, repository="/backups")
        yard.wait(lambda: yard.fleet.data["m1"][volume] == b"saved")
    assert engine.pulled == ["db:1", "db:2"]


def test_the_images_of_a_backup_do_not_give_way_to_its_own_restore(open_yard: Open) -> None:
    yard = open_yard(1)
    engine = yard.engines["m1"]
    _deploy_versions(yard, 4)
    yard.fleet.do("app.backup-keep-images", name="shop", repository="/backups", releases=[1, 2])
    tags = tuple(catalog.manifest_tags(1, [], False))
    yard.fleet.repositories["/backups"] = [(Snapshot("bbbb", catalog.MANIFEST, 1.0, series="app-shop", tags=tags), b"")]
    yard.fleet.do("secret.set", name="restic-password", value=b"x")
    yard.ok("app", "restore", "shop", "/backups", "--no-block")
    engine.pulled = [f"db:{number}" for number in range(4)]
    engine.is_short = True
    yard.wait(lambda: "db:1" not in engine.pulled)
    assert engine.pulled == ["db:0", "db:2", "db:3"]
