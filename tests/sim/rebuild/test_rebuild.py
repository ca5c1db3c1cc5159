"""The rebuild of a cluster that used everything which can reach outside, and the hold on a copy of it."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from types import SimpleNamespace

import msgspec
import pytest
from msgspec.structs import replace

from actors.replica.messages import Propose
from argosy.control.hold import HELD_VERBS
from argosy_core.rules.apps.records import Contents
from argosy_core.rules.backups import catalog
from argosy_core.rules.backups.manifest import Manifest
from argosy_core.rules.backups.volume_backups import READ_ONLY
from argosy_core.rules.cluster.keyring import Keyring
from argosy_core.rules.figures.board import Board
from argosy_core.rules.figures.values import Disk
from argosy_core.rules.ingress.certificates.records import AUTHORITY
from argosy_core.rules.ingress.floating import INGRESS_UNITS
from argosy_core.rules.rebuild import capacity
from argosy_core.rules.records import SECRETS, UNITS, name_in
from argosy_core.rules.storage.cluster import CLUSTER, StorageCluster
from argosy_core.rules.storage.daemons import STORAGE_UNITS
from argosy_core.rules.storage.volumes import REPLICATED, ReplicatedVolume
from argosy_core.store import auth, commands
from kernel.errors import BadRequest, Failed

from ..files.site import until
from ..steering.cloud import ADDRESS, TOKEN
from .disaster import PASSWORD, REPOSITORY, Backups, Site, open_site

CONFIRM = "--old-machines-are-off"
HOOK = "json://127.0.0.1/hook"
MONITOR = "http://127.0.0.1/monitor"
ACME = "https://acme.test/directory"
_OWN = "[X-Argosy]\nApplication={}\nUpdate=monitor 1s\n"
_CONTAINER = "[Container]\nImage=r.example/app:1\nNetwork=none\n"
SHOP = f"{_CONTAINER}Volume=shop.data:/data\nSecret=shop.password\n{_OWN.format('shop')}"
#: It is no container, so an ordinary restore needs --trust.
AGENT = f"[Service]\nExecStart=/bin/serve\n{_OWN.format('monitor')}Route=shop.test\n"
STANDALONE = {
    "mailer.service": "[Service]\nExecStart=/bin/serve\n[X-Argosy]\nSecret=smtp\nFile=mailer.conf\nRoute=*.shop.test\n",
    "queue.service": "[Service]\nExecStart=/bin/serve\nStateDirectory=queue\n",
    "invoices.service": "[Service]\nType=oneshot\nExecStart=/bin/bill\n",
    "invoices.timer": "[Timer]\nOnCalendar=*:*:0/30\n",
}


@dataclass(frozen=True)
class Production:
    """What is left of it."""

    backups: Backups
    settings: str
    records: dict[bytes, bytes]


def _configure(old: Site, folder: Path) -> None:
    secrets = {
        "restic-password": PASSWORD,
        "shop.password": b"1",
        "smtp": b"2",
        "dns": b"TOKEN=right",
        "eab": b"binding",
    }
    for name, value in secrets.items():
        old.ask("secret.set", name=name, value=value)
    old.ask("secret.set", registry="r.example", username="ci", password="token")
    old.ask("network.enable")
    old.ask("storage.enable", size=8 << 30)
    old.ask(
        "ingress.enable", acme=ACME, acme_eab_id="id", acme_eab_secret="eab", acme_dns="exec", acme_dns_secret="dns"
    )
    old.enable()
    old.ask("ingress.dns.enable", names=["a.test"], zones=["test"], provider="rfc2136", credentials=TOKEN)
    old.ask("notify.add", url=HOOK, name="ops")
    old.ask("heartbeat.set", url=MONITOR)
    old.ask("access.grant", name="ci", role="operator", applications=["shop"])
    old.ask("kv.put", key="/config", value="kept")
    old.ask("kv.put", key="/session", value="gone", ttl=86400)
    old.machine("m1").host.raft.ask(Propose(commands.auth(commands.user_add("app", "hash"))), block=False)
    (folder / "mailer.conf").write_text("relay")
    for name, text in STANDALONE.items():
        (folder / name).write_text(text + "[X-Argosy]\nAffinity=machine=a1\n" * (name == "queue.service"))
    old.shell.ok("unit", "submit", *STANDALONE, cwd=folder)
    old.shell.ok("unit", "start", "mailer", "queue", "invoices.timer")
    old.deploy("shop", **{"db.container": SHOP})
    old.deploy("monitor", **{"agent.service": AGENT})
    old.deploy("scratch", **{"box.container": _CONTAINER + _OWN.format("scratch")})
    old.shell.ok("app", "backup", "shop", REPOSITORY, "--every", "daily", "--keep-daily", "14", "--no-block")
    old.shell.ok("app", "backup", "shop", "--verify", "weekly")
    old.shell.ok("unit", "stop", "backup.shop.service")
    until(old.shell, lambda: old.acme.requests["order by DNS"] and old.acme.orders)
    old.world.run(10)


@pytest.fixture(scope="module")
def _production(tmp_path_factory) -> Production:
    backups = Backups(tmp_path_factory.mktemp("production"))
    with open_site("production", backups, size=3, agents=1) as old:
        _configure(old, backups.folder)
        old.back_up_application("shop")
        old.back_up_application("monitor")
        old.world.run(2)
        old.back_up_application("shop", cluster="staging", data=b"test rows")
        assert "monitor, scratch" in old.back_up_cluster("--every", "daily").output
        old.save_recovery_key()
        return Production(backups, old.shell.ok("cluster", "export"), old.records())


@pytest.fixture
def production(_production) -> Production:
    backups = _production.backups
    return Production(Backups(backups.folder, list(backups.saved)), _production.settings, _production.records)


@pytest.fixture
def small(production) -> Iterator[Site]:
    with open_site("small", production.backups) as site:
        yield site


def _units(site: Site) -> set[str]:
    return {name_in(UNITS, key) for key in site.records(UNITS)} - {*INGRESS_UNITS, *STORAGE_UNITS}


def _outside_contacts(site: Site) -> dict[str, object]:
    contacts = {
        "provider": site.cloud.requests,
        "floating command": site.cloud.commands,
        "local address": {name: found for name, found in site.cloud.accepted.items() if found},
        "VRRP": [name for name, proxy in site.proxies.items() if proxy.announcer.share],
        "DNS": site.cloud.records,
        "ACME": +site.acme.requests,
        "notifications": [url for url, server in site.hooks.items() if server.attempts],
        "repository": [opened.address for opened in site.opened if READ_ONLY not in opened.variables],
    }
    return {kind: found for kind, found in contacts.items() if found}


def test_a_copy_touches_nothing_until_it_is_confirmed_and_then_comes_back_whole(production, caplog):
    saved = list(production.backups.saved)
    with open_site("copy", production.backups, size=3) as new:
        output = new.rebuild("--verify", status=1)
        assert "the backup of shop starts in a sealed clone" in output and "the clone of monitor" in output
        new.world.run(35)
        for machine in new.fleet.machines:  # every daily and weekly schedule is due
            machine.offset += 8 * 86400
        new.world.run(65)

        assert _outside_contacts(new) == {} and new.opened and production.backups.saved == saved
        assert _units(new) == set() and CONFIRM in new.problems()["rebuild"]["fix"]
        secrets = {name_in(SECRETS, key) for key in new.records(SECRETS)}
        assert secrets == {
            "restic-password",
            "ingress/authority",
            "registry/r.example",
            "storage/client",
            "storage/servers",
        }
        old_storage = StorageCluster.load(production.records[CLUSTER])
        assert new.ask("storage.status")["state"] == "healthy"

        with caplog.at_level("INFO", "argosy.backup"):
            output = new.rebuild(CONFIRM)
        assert "putting its data in place" in caplog.text and "made by another cluster" not in output + caplog.text
        assert set(_outside_contacts(new)) >= {"provider", "DNS", "repository"}
        for app in ("shop", "monitor"):
            new.await_running(app)
        volume = ReplicatedVolume.load(new.records(REPLICATED)[REPLICATED + b"shop.data"])
        assert new.fleet.storage.volumes[volume.name].data == b"rows", "staging's backup is newer"
        assert new.shell.ok("cluster", "export") == production.settings.replace("  scratch: {}\n", "")
        until(new.shell, lambda: new.cloud.holder in ("m1", "m2", "m3") and new.where("mailer"))
        assert new.ask("notify.test") and new.hooks[HOOK].messages and new.hooks[MONITOR].arrivals
        assert not new.acme.orders and new.records(AUTHORITY) == {AUTHORITY: production.records[AUTHORITY]}

        records = new.records()
        saved_keys = Keyring(production.backups.key_file.read_text())
        assert not any(map(saved_keys.lacks, new.records(SECRETS).values())), "the saved recovery key is sufficient"
        assert records[b"/config"] == b"kept" and b"/session" not in records
        assert records[auth.KEY] == production.records[auth.KEY]
        assert {row["name"] for row in new.ask("secret.list")} == {
            *("restic-password", "shop.password", "smtp", "dns", "eab", "r.example")
        }
        assert not [key for key, value in records.items() if old_storage.fsid.encode() in value]
        assert not [key for key in records if b"/a1" in key and b"/volumes/" not in key]
        assert not new.where("queue") and "volume restore /var/lib/queue" in new.shell.run("doctor").output
        assert "recovery-key" not in new.problems() and "rebuild" not in new.problems()
        for command in ("deploy PATH --name scratch", "volume restore /var/lib/queue", "access grant ci", "shop.test"):
            assert command in output.partition("still missing:")[2]
        assert "at the floating address" in output

        new.ask("app.remove", name="monitor")
        assert "the cluster is rebuilt" in new.rebuild(CONFIRM)
        assert [row["app"] for row in new.ask("app.list")] == ["shop"], "a finished rebuild changes nothing"


def test_a_held_copy_refuses_the_commands_that_would_reach_production(small, production, tmp_path):
    assert "is on hold" in small.rebuild()
    arguments = {
        "app.backup": {"name": "shop", "repository": REPOSITORY},
        "app.restore": {"name": "shop", "repository": REPOSITORY},
        "cluster.backup": {"repository": REPOSITORY},
        "cluster.rebuild-copy": {"records": []},
        "ingress.confirm": {},
        "ingress.dns.enable": {"names": ["a.test"], "zones": ["test"], "provider": "rfc2136", "credentials": TOKEN},
        "ingress.enable": {"floating_addresses": [ADDRESS]},
        "ingress.enable-with-provider": {"floating_provider": "hetzner", "floating_token": TOKEN},
        "heartbeat.set": {"url": MONITOR},
        "notify.add": {"url": HOOK},
        "storage.connect": {"monitors": ["10.0.0.1"], "user": "argosy", "value": b"key", "pool": "p", "size": 1},
        "volume.init-repository": {"volume": "data", "repository": REPOSITORY},
    }
    assert set(arguments) == HELD_VERBS
    for verb, args in arguments.items():
        with pytest.raises(Failed, match=CONFIRM):
            small.shell.ask(verb, args)
    (tmp_path / "production.yaml").write_text(
        production.settings.partition("\nstorage:")[0] + "\ningress:" + production.settings.partition("\ningress:")[2]
    )
    for name, value in {
        "floating-token": TOKEN,
        "dns-credentials": TOKEN,
        "notify-ops": HOOK,
        "heartbeat-url": MONITOR,
        "dns": "x",
        "eab": "x",
    }.items():
        small.ask("secret.set", name=name, value=value.encode())
    done = small.shell.run("cluster", "apply", tmp_path / "production.yaml", "--yes", "--allow", "takeover")
    assert done.exit_code and CONFIRM in done.output
    assert _outside_contacts(small) == {}


@pytest.mark.parametrize("verb", ["cluster.rebuild-copy", "app.restore-switch", "notify.add"])
def test_an_interrupted_rebuild_is_finished_by_repeating_it(small, verb):
    relay = small.shell.relay

    def interrupt(name, args):
        answer = relay(name, args)
        if name == verb:
            raise KeyboardInterrupt
        return answer

    small.shell.relay = interrupt
    small.rebuild(CONFIRM, status=130 if verb.startswith("app.") else 1)
    assert "rebuild" in small.problems()
    small.shell.relay = relay
    output = small.rebuild(CONFIRM)
    small.await_running("shop")
    assert small.fleet.data["m1"]["shop.data"] == b"rows" and "rebuild" not in small.problems()
    assert "needs three voters" in output and "argosy storage enable" in output
    assert "notify-ops" not in small.shell.ok("secret", "list") and "ops" in small.shell.ok("notify", "list")


def test_a_unit_that_needs_trust_is_restored_only_if_the_clusters_backup_has_it(small, production):
    saved = production.backups.saved
    number = next(
        n for n, (found, _) in enumerate(saved) if (found.series, found.volume) == ("app-monitor", catalog.MANIFEST)
    )
    snapshot, content = saved[number]
    manifest = Manifest.load(content)
    parts = manifest.inventory.contents.parts
    changed = {
        name: replace(part, content=part.content.replace("/bin/serve", "/bin/other")) for name, part in parts.items()
    }
    saved[number] = (
        snapshot,
        replace(manifest, inventory=replace(manifest.inventory, contents=Contents(changed))).dump(),
    )
    output = small.rebuild(CONFIRM, status=1)
    assert "--trust" in output and "the restore of monitor" in output
    assert [row["app"] for row in small.ask("app.list")] == ["shop"]
    assert "backup._cluster.timer" not in _units(small), "its backup would hide the complete one"
    with pytest.raises(Failed, match="already copied"):
        small.shell.ask("cluster.rebuild-copy", {"records": []})
    saved[number] = snapshot, content
    report = json.loads(
        small.shell.run(
            "cluster", "rebuild", REPOSITORY, "--recovery-key", production.backups.key_file, "--json"
        ).stdout
    )
    assert report["failed"] == [] and [row["part"] for row in report["found"]][1:] == ["monitor", "scratch", "shop"]
    assert "backup._cluster.timer" in _units(small)


def test_records_of_the_old_machines_cannot_be_copied(small, production):
    small.rebuild()
    small.ask("cluster.rebuild-advance", to="confirmed")
    kinds = (b"machines/", b"agents/", b"network/", b"storage/", b"ingress/steering/", b"notify/", b"access/")
    for kind in (*kinds, b"secrets/storage/", b"secrets/steering/", b"secrets/notify/"):
        record = next(record for record in production.records.items() if record[0].startswith(b"/_argosy/" + kind))
        with pytest.raises(BadRequest, match="does not copy"):
            small.shell.ask("cluster.rebuild-copy", {"records": [record]})


def test_too_little_space_is_found_before_anything_changes(small, monkeypatch):
    monkeypatch.setattr("argosy.cli.rebuild.lost_cluster.SavedApplication.volume_sizes", lambda _: {"data": 200 << 30})
    disk = Disk("/", ("data", "engine"), 200 << 30, 100 << 30, 0.5)
    monkeypatch.setattr(Board, "machine", lambda *_: SimpleNamespace(disks=(disk,)))
    before = small.records()
    output = small.rebuild(CONFIRM, status=1)
    assert "100G free" in output and "nothing was changed" in output and small.records() == before


def test_the_storage_keeps_its_size_if_it_can_and_fits_the_data_if_it_must():
    gib = 1 << 30
    machines = [capacity.NewMachine(f"m{free}", True, free * gib, 0, True, None, "") for free in (60, 50, 70)]
    assert capacity.storage_size(machines, [gib], former=10 * gib) == 10 * gib
    assert capacity.storage_size(machines, [gib], former=500 * gib) == 23 * gib
    assert capacity.storage_size(machines, [10 * gib] * 3, former=0) == 38 * gib
    with pytest.raises(ValueError, match="m50 has 50G free"):
        capacity.storage_size(machines, [10 * gib] * 4, former=0)
    with pytest.raises(ValueError, match="has room for 2G"):
        capacity.check_room(2 * gib, [1, 1, 1])
    bare = [msgspec.structs.replace(machines[0], has_engine=False, programs=(), cannot_mount="no Ceph")]
    assert len(list(capacity.missing_programs(bare, needs_engine=True, needs_ingress=True, needs_storage=True))) == 3
    assert "lego" in next(capacity.missing_programs(bare, False, False, False, needs_lego=True))
    assert not list(capacity.missing_programs(machines, needs_engine=True, needs_ingress=True, needs_storage=True))
