"""A secret that a unit or a repository needs is not lost by a slip."""

from __future__ import annotations

import pytest

from actors.operator.verbs import unit
from actors.operator.verbs.backups import app_backup
from argosy.cli.session import ClientSession
from argosy_core.rules.files.records import SECRET_VERSIONS
from argosy_core.rules.records import name_in
from argosy_core.rules.unitfile import needed_secrets
from argosy_core.rules.unitfile.draft import MachineSpecifiers
from kernel.ports.protocols import VolumeError
from kernel.sim import Faults, World

from ..files.site import stored
from ..files.test_secret_versions import given, pinned, shell
from ..ports.volumes import SimVolumes
from ..shell import in_front_of
from ..stage import Stage
from ..updates.test_reboots import HOOK, Site

__all__ = ["given", "shell"]

NEEDS_TOKEN = "[X-Argosy]\nSecret=token"


def fixes(shell):
    return [trouble["fix"] for trouble in shell.ask("troubles", {})["troubles"]]


@pytest.fixture
def database(shell, given):
    ClientSession().call(unit.SUBMIT(files=pinned(b"one")))
    shell.ok("unit", "start", "shop-db")
    assert not fixes(shell)


def test_its_users_are_named_and_reported_until_it_is_set_again(shell, given, database):
    deleted = shell.run("secret", "delete", "shop.pw")
    assert deleted.exit_code == 0 and deleted.stdout == "secret shop.pw: deleted\n"
    assert "shop-db.service" in deleted.stderr and "Ctrl-C" not in deleted.stderr
    assert fixes(shell) == ["argosy secret set shop.pw --file FILE"]
    for value in (b"mistyped", b"one", b"for the next deployment"):
        shell.ask("secret.set", {"name": "shop.pw", "value": value})
    assert not fixes(shell) and given == [b"one"]
    shell.ok("unit", "restart", "shop-db")
    assert given == [b"one", b"one"]


def test_a_deployment_applies_the_new_value_of_a_deleted_secret(shell, database):
    before = pinned()
    shell.ok("secret", "delete", "shop.pw")
    shell.ask("secret.set", {"name": "shop.pw", "value": b"the old one has leaked"})
    assert pinned() != before
    assert pinned(b"one") == before


def test_a_restore_brings_back_the_version_that_another_value_has_replaced(shell, given, database):
    (version,) = (name_in(SECRET_VERSIONS, key) for key in stored(shell, SECRET_VERSIONS))
    shell.ok("secret", "delete", "shop.pw")
    shell.ask("secret.set", {"name": "shop.pw", "value": b"two"})
    assert ClientSession().call(app_backup.PUT_SECRET(version, b"one"))
    shell.ask("secret.set", {"name": "shop.pw", "value": b"three"})
    shell.ok("unit", "restart", "shop-db")
    assert given == [b"one", b"one"]


@pytest.mark.parametrize("rotates_key", [False, True])
def test_a_mistyped_repair_gets_a_warning_and_can_be_corrected(shell, given, database, rotates_key):
    def repair(value):
        return shell.run("secret", "set", "shop.pw", stdin=value.encode()).stderr

    if rotates_key:
        shell.ask("secret.rotate", {})
    shell.ok("secret", "delete", "shop.pw")
    assert "may differ" in repair("one\n") and "may differ" in repair("One")
    assert bool(repair("one")) == rotates_key, "only the former key could confirm the value"
    shell.ok("unit", "restart", "shop-db")
    assert given == [b"one", b"one"]


def test_an_application_without_its_secret_survives_no_loss(tmp_path):
    def status():
        return fleet.do("app.status", name="shop", findings=True)

    with World(1, Faults()) as world:
        fleet = Stage(world, 1, 3).fleet
        fleet.do("secret.set", name="shop.token", value=b"x")
        (tmp_path / "web.service").write_text(f"[Service]\nExecStart=/bin/serve\n{NEEDS_TOKEN}\n")
        with in_front_of(fleet) as operator:
            operator.ok("app", "deploy", str(tmp_path), "--name", "shop")
        fleet.do("secret.delete", name="shop.token")
        world.run(1)
        assert status()["survival"]["answer"] == "no"
        assert len([finding for finding in status()["findings"] if "shop.token" in finding["fix"]]) == 1
        fleet.do("secret.set", name="shop.token", value=b"x")
        world.run(1)
        assert status()["survival"]["answer"] == "yes"


def test_a_person_has_time_to_cancel_unless_it_is_unused(shell, database, monkeypatch):
    def press_ctrl_c(_):
        raise KeyboardInterrupt

    monkeypatch.setattr("argosy.cli.output.show.is_for_person", lambda: True)
    monkeypatch.setattr("argosy.cli.output.countdown.time.sleep", press_ctrl_c)
    shell.ask("secret.set", {"name": "shop.p", "value": b"x"})
    shell.ok("secret", "delete", "shop.p")
    assert shell.run("secret", "delete", "shop.pw").exit_code == 130
    shell.ok("secret", "delete", "shop.pw", "--yes")


@pytest.mark.parametrize(
    ("lines", "wanted"),
    [
        ("Secret=kept", []),
        ("# Secret=gone", []),
        ("Secret=gone\nSecret=", []),
        ("Secret = gone,type=env,target=A", ["gone"]),
        ("Secret=%H-%i", ["m1-2"]),
        (f"Secret=kept\nSecretVersion=kept@{'0' * 32}", ["kept"]),
    ],
)
def test_the_quick_search_agrees_with_the_parser(lines, wanted):
    text = f"[Service]\nExecStart=/bin/serve\n[X-Argosy]\n{lines}\n"
    assert needed_secrets.missing("a@2.service", text, MachineSpecifiers(name="m1"), "kept".__eq__) == wanted


def test_rebalancing_spares_its_users():
    with World(1, Faults()) as world:
        stage = Stage(world, 1, 1, agents=1)
        ask = stage.fleet.do
        ask("secret.set", name="token", value=b"x")
        ask("machine.drain", machine="a1")
        stage.put(web_=NEEDS_TOKEN)
        ask("unit.start", units=["web@{1..4}"])
        ask("machine.undrain", machine="a1")
        assert len(ask("cluster.rebalance", apply=True, per_minute=6)["moves"]) == 2
        world.run(4)
        before = stage.running()
        ask("secret.delete", name="token")
        world.run(15)
        assert stage.running() == before and len(before) == 4
        assert not ask("cluster.rebalance")["moves"]


@pytest.mark.parametrize("machine", ["m1", "a1"])
def test_an_automatic_reboot_waits_without_the_lock_and_somebody_is_told(machine):
    with World(3, Faults()) as world:
        site = Site(world, agents=1)
        site.ask("notify.add", url=HOOK)
        site.ask("secret.set", name="token", value=b"x")
        site.put(db=f"{NEEDS_TOKEN}\n[X-Fleet]\nMachineID={machine}")
        site.ask("unit.start", units=["db"])
        site.ask("secret.delete", name="token")
        site.systems[machine].available = ["linux"]
        site.ask("release.policy", policy={"security_updates": True})
        site.round("its secret token was deleted")
        world.run(20)
        assert site.where("db") == machine and not site.holders()
        assert [what for _, what, _ in site.events] == ["install"], "what needs no drain goes on"
        assert any("argosy secret set token" in message.body for message in site.notified)
        site.ask("secret.set", name="token", value=b"x")
        site.round("done")
        assert (machine, "reboot", 0) in site.events


def test_the_password_of_known_backups_changes_only_if_it_opens_them(shell, monkeypatch, tmp_path):
    def open_repository(_, repository, create=False):
        if repository.variables["RESTIC_PASSWORD"] not in keys:
            raise VolumeError("restic: wrong password")
        return []

    def change(password, *options):
        (tmp_path / "password").write_text(password)
        return shell.run("secret", "set", "restic-password", "--file", str(tmp_path / "password"), *options)

    keys = {"old"}
    monkeypatch.setattr(SimVolumes, "snapshots", open_repository)
    assert change("first").exit_code == change("old").exit_code == 0
    shell.ask("cluster.backup", {"repository": "rest:https://me:hunter2@backups.test/"})
    for refused in (change("new"), shell.run("secret", "delete", "restic-password")):
        assert refused.exit_code == 1 and "backups.test" in refused.output and "--force" in refused.output
        assert "hunter2" not in refused.output
    keys = {"new"}
    assert change("old").exit_code == 0, "an unchanged value is not tried"
    assert change("new").exit_code == change("other", "--force").exit_code == 0
    shell.ok("secret", "delete", "restic-password", "--force")


def test_the_password_of_backups_is_stored_as_its_owner_sees_it(shell, monkeypatch):
    def open_repository(_, repository, create=False):
        used.append(repository.variables["RESTIC_PASSWORD"])
        return []

    def store(value, *options):
        return shell.run("secret", "set", "restic-password", *options, stdin=value)

    used = []
    monkeypatch.setattr(SimVolumes, "snapshots", open_repository)
    assert store(b"\xef\xbb\xbfpass 7\r\n").exit_code == 0
    shell.ask("cluster.backup", {"repository": "rest:https://backups.test/"})
    assert set(used) == {"pass 7"} and "invisible" not in shell.run("doctor", "--json").stdout
    refused = store(b"pass 7\t\n")
    assert refused.exit_code == 1 and "a tab" in refused.output
    assert store(b"pass 7\t\n", "--force").exit_code == store(b"pass 7\t\n").exit_code == 0
    found = shell.run("doctor", "--json").stdout
    assert "invisible-password" in found and "key add" in found and "pass 7" not in found


def test_the_password_of_backups_is_text_unless_an_earlier_version_has_made_them(shell, monkeypatch):
    def open_repository(_, repository, create=False):
        if repository.variables["RESTIC_PASSWORD"] != "caf\N{REPLACEMENT CHARACTER}":
            raise VolumeError("restic: wrong password")
        return []

    def is_refused(value, *options):
        done = shell.run("secret", "set", "restic-password", *options, stdin=value)
        return done.exit_code == 1 and "not UTF-8 text" in done.output

    monkeypatch.setattr(SimVolumes, "snapshots", open_repository)
    assert is_refused(b"caf\xe9")
    assert is_refused("pass".encode("utf-16-le"), "--force")
    assert is_refused(b"\xff\xfe\x00", "--force")
    assert not is_refused(b"caf\xe9", "--force")
    shell.ask("cluster.backup", {"repository": "rest:https://backups.test/"})
    assert is_refused(b"th\xe9", "--force")
    monkeypatch.setattr(SimVolumes, "snapshots", lambda *_, **__: pytest.fail("an unchanged value is not tried"))
    as_text = shell.run("secret", "set", "restic-password", stdin="caf\N{REPLACEMENT CHARACTER}".encode())
    assert as_text.exit_code == 0, "only text can be the variable of a backup's unit"
