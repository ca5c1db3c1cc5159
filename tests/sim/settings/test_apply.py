"""``cluster export`` and ``cluster apply``."""

from __future__ import annotations

import json

import pytest

from argosy_core.rules.apps.choices import Choice, Kind
from argosy_core.rules.backups.catalog import MANIFEST, series_of
from argosy_core.rules.rebuild.catalog import CLUSTER_STATE
from kernel.errors import ArgosyError
from kernel.ports.backups import Snapshot
from kernel.ports.protocols import VolumeError

from ..apps.shop import arguments, service
from ..ports.volumes import SimVolumes
from ..steering.cloud import ADDRESS, TOKEN
from .estate import ALL_RISKS, estate, open_estate

__all__ = ["estate"]
URL = "json://127.0.0.1/hook-with-a-s3cret"
BACKUP = "applications: {shop: {backup: {repository: /backups, %s}}}\n"
#: What an administrator has typed over the months.
COMMANDS = f"""
cluster voters 3
cluster stall-grace 0
cluster name production
doctor --accept no-heartbeat --accept no-backup/shop.data
cluster metrics on --port 9800 --allow 192.0.2.7
cluster history --revisions 20000 --age 7200
lock set-max 2
machine metadata m2 zone=no
network enable --mtu 1400
storage enable --size 10G
storage configure --sync
ingress enable --trusted-proxy 10.1.0.0/16 --stop-notice 0 --acme https://acme.test/dir --acme-email ops@example.com
ingress enable --floating-provider hetzner --floating-address {ADDRESS} --floating-token-file token
ingress dns enable www.shop.test shop.test --zone shop.test --provider hetzner --credentials token --ttl 90 --yes
release policy --window Sat_03:00_for_4h --block-users --rate 1500K
notify add {URL} --name ops
volume replicate shop.data --size 1536M
app releases shop --keep 12
app maintenance set shop --retry-after 5min --page page.html
app backup shop /backups --every daily --keep 7 --keep-daily 14 --max-pause 2.5 --check-days 0 --no-block
cluster backup /backups --every hourly --keep 5 --keep-weekly 8 --no-block
app backup shop --verify weekly --test web check_--all
app update shop --every 3:00 --min-age 72h --compare --maintenance --test web ["check","on"]
"""


def test_a_new_cluster_gets_the_settings_that_were_typed_into_the_old_one(tmp_path):
    with open_estate(tmp_path, 3) as old:
        (tmp_path / "token").write_text(TOKEN)
        (tmp_path / "page.html").write_text("<h1>Zurück um 3:00</h1>\n  <p>100% # sure</p>  \n")
        old.set_secrets(restic_password="s3cret")
        old.deploy()
        for line in COMMANDS.strip().splitlines():
            old.argosy(*(word.replace("_", " ") for word in line.split()))
        text, settings = old.export(), old.exported()
        assert "nothing to change" in old.apply(text)
    assert "s3cret" not in text and "127.0.0.1" not in text
    assert settings["cluster"]["name"] == "production"
    assert settings["cluster"]["accepted-advice"] == ["no-backup/shop.data", "no-heartbeat"]
    assert settings["machines"] == {"m2": {"metadata": {"zone": "no"}}}
    assert settings["notifications"] == {"ops": {"url-secret": "notify-ops"}}
    assert (settings["backup"]["every"], settings["backup"]["keep-weekly"]) == ("hourly", 8)
    shop = settings["applications"]["shop"]
    assert shop["volumes"] == {"shop.data": {"storage": "block", "size": "1536M"}}
    assert (shop["backup"]["keep-daily"], shop["backup"]["max-pause"]) == (14, "2.5s")
    assert shop["verify"] == {"every": "weekly", "tests": [{"service": "web", "command": "check --all"}]}
    assert (shop["updates"]["min-age"], shop["updates"]["compare"], shop["updates"]["maintenance"]) == (
        "3d",
        True,
        True,
    )

    with open_estate(tmp_path, 3) as new:
        new.deploy()
        empty = new.export()
        refusal = new.apply(text, *ALL_RISKS, status=2)
        for name in ("floating-token", "dns-credentials", "notify-ops", "restic-password"):
            assert f"'argosy secret set {name}'" in refusal
        new.set_secrets(floating_token=TOKEN, dns_credentials=TOKEN, notify_ops=URL, restic_password="s3cret")
        assert "add --allow conversion --allow takeover" in new.apply(text, "--yes", status=2)
        assert new.export() == empty and not new.cloud.moves
        assert "s3cret" not in new.assert_converges(text, "--allow", "conversion", "--allow", "takeover")
        assert new.export() == text
        assert new.cloud.holder and set(new.cloud.records) == {"shop.test", "www.shop.test"}
        new.argosy("notify", "test")
        assert new.hooks[URL].messages


def test_acme_by_dns_and_a_floating_command_reach_a_new_cluster(tmp_path):
    acme = "--acme https://acme.test/dir --acme-eab-id id --acme-eab-secret eab --acme-dns exec --acme-dns-secret lego"
    floating = f"--floating-provider command --floating-address {ADDRESS} --floating-command /bin/move"
    options = f"{acme} --acme-dns-resolver 10.0.0.53:53 {floating} --floating-secret api --floating-timeout 40"
    secrets = {"eab": "binding", "lego": "TOKEN=right", "api": "KEY=value"}
    with open_estate(tmp_path) as old:
        old.set_secrets(**secrets)
        old.argosy("ingress", "enable", "--machine", "m1", *options.split())
        text, ingress = old.export(), old.exported()["ingress"]
    assert (ingress["acme"]["dns-resolver"], ingress["floating"]["timeout"]) == ("10.0.0.53:53", "40s")
    assert not any(value in text for value in secrets.values())
    with open_estate(tmp_path) as new:
        new.set_secrets(**secrets)
        new.assert_converges(text, "--allow", "takeover")
        assert new.export() == text


def test_what_the_file_does_not_mention_stays_and_an_empty_value_clears(estate):
    estate.argosy("ingress", "enable", "--trusted-proxy", "10.1.0.0/16", "--acme", "https://acme.test/dir")
    estate.argosy("notify", "add", URL)
    estate.assert_converges("ingress: {stop-notice: 1min, proxy-protocol: [10.3.0.1, 10.2.0.0/16]}")
    settings = estate.exported()
    assert settings["ingress"]["trusted-proxies"] == ["10.1.0.0/16"] and list(settings["notifications"]) == ["json"]
    estate.assert_converges("ingress: {trusted-proxies: [], proxy-protocol: [], acme: {url: ''}}")
    assert estate.exported()["ingress"] == {"stop-notice": "1min"}


def test_an_invalid_setting_is_refused_before_the_first_change(estate):
    estate.deploy()
    estate.set_secrets(restic_password="x", url=URL, copy=URL, junk="not a URL")
    for text, message in {
        "network: {mtu: 5}": "network: --mtu 5",
        "network: {container-range: 8.8.0.0/16}": "hide addresses",
        "storage: {}": "needs the private network",
        "network: {}\nstorage: {}": "needs 3 to",
        "network: {}\nstorage: {machines: [m1, old-2, old-3]}": "old-2",
        "storage: {external: {monitors: [10.0.0.1], pool: p, size: 5G, key-secret: key}}": "secret set key",
        "ingress: {trusted-proxies: [0.0.0.0/0]}": "any visitor",
        "ingress: {acme: {email: a@b.test}}": "need --acme",
        "ingress: {acme: {url: 'https://acme.test', dns: x, dns-secret: lego}}": "secret set lego",
        "ingress: {floating: {addresses: [nowhere]}}": "not an IP address",
        "ingress: {floating: {provider: aws}}": "expected hetzner",
        f"ingress: {{floating: {{provider: hetzner, addresses: [{ADDRESS}]}}}}": "secret with the credentials",
        "ingress: {floating: {timeout: 5s}}": "needs --floating-provider command",
        "ingress: {dns: {names: [a.test], zones: [b.test], provider: x}}": "none of the zones",
        "machines: {m1: {metadata: {'a b': c}}}": "metadata key",
        "system-updates: {windows: [Saturday]}": "CALENDAR for TIME",
        "notifications: {ops: {url-secret: junk}}": "notifications.ops",
        "notifications: {a: {url-secret: url}, b: {url-secret: copy}}": "the same URL",
        "backup: {repository: /backups, max-pause: 1s}": "only to the backups of applications",
        "backup: {repository: relative}": "neither an absolute path",
        BACKUP % "every: sometimes": "OnCalendar",
        BACKUP % "keep: all, keep-daily: 3": "has no effect",
        "applications: {shop: {backup: {repository: 's3:https://s3.test/b'}}}": "secret set s3-access-key-id",
        "applications: {shop: {backup: {every: daily}}}": "repository is required",
        "applications: {shop: {verify: {every: daily}}}": "no backups to verify",
        "applications: {shop: {updates: {every: daily, tests: [{service: db, command: x}]}}}": "has no service db",
        "applications: {shop: {volumes: {shop.data: {storage: block}}}}": "storage is not enabled",
        "applications: {shop: {volumes: {other.data: {storage: local}}}}": "like shop.data",
        "applications: {later: {routes: [shop.test]}}": "SERVICE=ROUTE",
        "applications: {later: {updates: {every: '2001-01-01'}}}": "future",
        "applications: {Shop: {}}": "lower-case",
    }.items():
        estate.assert_refused(text, message, *ALL_RISKS)


def test_the_settings_of_a_missing_application_or_machine_are_pending(estate):
    text = (
        "cluster: {stall-grace: 1min}\nmachines: {m9: {metadata: {a: b}}}\n"
        "applications: {shop: {routes: ['web=tcp:22'], omit: [traefik], keep-releases: 20}}"
    )
    answer = json.loads(estate.shell.run("cluster", "apply", "-", "--json", stdin=text.encode()).stdout)
    assert [step["subject"] for step in answer["steps"]] == ["cluster"]
    assert [(row["subject"], row["remedy"]) for row in answer["pending"]] == [
        ("machines.m9", ""),
        ("applications.shop", "argosy app deploy PATH --name shop --route web=tcp:22 --omit traefik"),
    ]
    stored = Choice(Kind.ROUTE, "old.test", "web", "old.test,port=80"), Choice(Kind.OMISSION, "traefik")
    estate.ask("app.deploy", **arguments({"web": service("1", "".join(f"{choice.line}\n" for choice in stored))}))
    estate.wait(lambda: estate.fleet.do("app.list")[0]["release"], 60)
    assert "--name shop --route web=tcp:22 --no-route old.test\n" in estate.apply(text)
    expected = {"routes": ["web=old.test,port=80"], "omit": ["traefik"], "keep-releases": 20}
    assert estate.exported()["applications"] == {"shop": expected}
    assert "0 to apply, 2 pending" in estate.apply(text, "--dry-run", status=1)


def test_healing_is_exported_and_changes_with_a_deployment(estate):
    estate.ask("app.deploy", **arguments({"web": service("1", f"{Choice(Kind.HEALING, 'web').line}\n")}))
    estate.wait(lambda: estate.fleet.do("app.list")[0]["release"], 60)
    assert estate.exported()["applications"] == {"shop": {"heal": ["web"]}}
    assert "--name shop --heal db --no-heal web\n" in estate.apply("applications: {shop: {heal: [db]}}")


def test_a_shorter_retention_needs_consent_and_a_longer_one_does_not(estate):
    estate.deploy()
    estate.set_secrets(restic_password="x")
    estate.assert_converges(BACKUP % "every: daily, keep: 7, keep-weekly: 4")
    for text in (BACKUP % "keep: 6", BACKUP % "keep: 9, keep-weekly: 0", "applications: {shop: {keep-releases: 3}}"):
        estate.assert_refused(text, "add --allow retention", "--yes", "--allow", "takeover")
    assert "add --allow retention" in estate.apply("cluster: {history-age: 10min}", status=2)
    estate.assert_converges("backup: {repository: /backups, every: daily}")
    estate.assert_refused("backup: {keep: 29}", "add --allow retention")
    estate.assert_converges(BACKUP % "keep: all")
    estate.assert_refused(BACKUP % "keep: 1000", "add --allow retention")
    estate.assert_converges(BACKUP % "keep: 2", "--allow", "retention")
    assert estate.exported()["applications"]["shop"]["backup"]["every"] == "daily"


def test_a_new_schedule_needs_consent_if_it_would_delete_the_backups_of_an_earlier_one(estate):
    estate.deploy()
    estate.set_secrets(restic_password="x")
    earlier = [
        Snapshot(f"{number:064x}", MANIFEST, float(number), series=series_of("shop"), is_own=True, run=f"{number}")
        for number in range(1, 6)
    ]
    estate.fleet.repositories["/backups"] = [(snapshot, b"") for snapshot in earlier]
    estate.assert_refused(BACKUP % "keep: 2", "that this cluster has made there before")
    estate.assert_converges(BACKUP % "keep: 20")


def test_a_terminal_is_asked_about_each_risk_and_about_the_plan(estate, monkeypatch):
    monkeypatch.setattr("argosy.cli.commands.settings._is_terminal", lambda: True)
    text, before = "cluster: {history-age: 10min}", estate.export()
    assert "history-age: 1h -> 10min" in estate.apply(text, status=1, stdin="n\n")
    estate.apply(text, status=1, stdin="y\nn\n")
    estate.apply(text, "--yes", status=2)
    assert estate.export() == before
    estate.apply(text, stdin="y\ny\n")
    assert estate.exported()["cluster"]["history-age"] == "10min"


def test_schedules_end_with_never(estate):
    estate.deploy()
    estate.set_secrets(restic_password="x")
    form = "applications: {shop: {backup: {repository: /b, every: X}, verify: {every: X}, updates: {every: X}}}"
    estate.assert_converges(form.replace("X", "daily"))
    estate.assert_converges(form.replace("X", "never"))
    shop = estate.exported()["applications"]["shop"]
    assert list(shop) == ["backup"] and shop["backup"]["every"] == "never"


def test_the_password_in_the_address_of_a_repository_is_neither_exported_nor_lost(estate):
    estate.deploy()
    estate.set_secrets(restic_password="x")
    address = "rest:https://user:s3cret@backups.test/shop"
    assert "s3cret" not in estate.apply(f"applications: {{shop: {{backup: {{repository: '{address}'}}}}}}")
    text = estate.export()
    assert "user:***@backups.test" in text
    estate.assert_converges(text.replace("keep: 30", "keep: 40"))
    assert address in estate.argosy("unit", "cat", "backup.shop")
    assert "password in the repository's address is missing" in estate.apply(text.replace("backups.", "b."), status=2)


def test_a_changed_secret_replaces_the_url_of_its_target(estate):
    estate.argosy("notify", "add", URL, "--name", "ops")
    text = estate.export()
    estate.assert_refused("notifications: {ops: {url-secret: typo}}", "secret set typo")
    estate.set_secrets(notify_ops=URL)
    assert "nothing to change" in estate.apply(text)
    estate.assert_refused("notifications: {other: {url-secret: notify-ops}}", "ops has this URL already")
    estate.set_secrets(notify_ops=f"{URL}-2")
    estate.assert_converges(text)
    estate.argosy("notify", "test")
    assert estate.hooks[f"{URL}-2"].messages and not estate.hooks[URL].messages


def test_a_stored_token_is_not_sent_to_another_endpoint_and_no_reserved_secret_can_be_named(estate):
    estate.enable()
    text = estate.export().replace("provider: hetzner", "provider: hetzner\n    endpoint: https://other.test")
    assert "secret set floating-token" in estate.apply(text, *ALL_RISKS, status=2)
    for name in ("steering/token", "shop.url"):
        with pytest.raises(ArgosyError, match="without a dot"):
            estate.ask("notify.add", url="", url_secret=name)
    estate.assert_converges("ingress: {floating: {addresses: []}}", *ALL_RISKS)
    assert "floating" not in estate.exported()["ingress"]


def test_after_a_failed_step_the_command_continues_where_it_stopped(estate):
    estate.set_secrets(token="wrong")
    text = (
        "cluster: {stall-grace: 1min}\nsystem-updates: {soak: 1h}\n"
        f"ingress: {{floating: {{provider: hetzner, addresses: [{ADDRESS}], token-secret: token}}}}"
    )
    output = estate.apply(text, *ALL_RISKS, status=1)
    assert "rejects the token" in output and "stopped at ingress, after 1 of 3 steps" in output
    estate.set_secrets(token=TOKEN)
    assert "2 applied" in estate.assert_converges(text, *ALL_RISKS)


def test_volumes_and_host_paths_are_converted_in_an_external_storage(estate):
    estate.fleet.data["m1"]["/srv/shop"] = b"files"
    estate.deploy("Volume=shop.data:/data\nVolume=/srv/shop:/files\n")
    estate.set_secrets(ceph_key="A" * 40)
    storage = "storage: {external: {monitors: [10.0.0.1], pool: p, size: 50G, key-secret: ceph-key}}\n"
    volumes = "applications: {shop: {volumes: {%s}}}"
    both = volumes % "/srv/shop/: {storage: block}, shop.data: {storage: block, size: 2G}"
    estate.assert_refused(storage + both, "add --allow conversion")
    estate.assert_converges(storage + both, "--allow", "conversion")
    estate.assert_converges(volumes % "shop.data: {storage: block, size: 3G}")
    expected = {"/srv/shop": {"storage": "block"}, "shop.data": {"storage": "block", "size": "3G"}}
    assert estate.exported()["applications"]["shop"]["volumes"] == expected
    output = estate.apply(volumes % "shop.data: {storage: shared}, shop.x: {storage: block}, /srv/x: {storage: block}")
    assert "0 applied, 3 pending" in output
    estate.assert_converges(volumes % "/srv/shop: {storage: local}", "--allow", "conversion")
    assert estate.exported()["applications"]["shop"]["volumes"]["/srv/shop"] == {"storage": "local"}


def test_more_frequent_backups_need_consent_if_the_kept_ones_then_cover_less_time(estate):
    estate.deploy()
    estate.set_secrets(restic_password="x")
    estate.assert_converges(BACKUP % "every: daily, keep: 30")
    estate.assert_refused(BACKUP % "every: hourly", "cover about 30 hours instead of 30 days")
    estate.assert_refused(BACKUP % "every: hourly, keep-monthly: 12", "add --allow retention")
    estate.assert_converges(BACKUP % "every: '03:00'")
    estate.assert_converges(BACKUP % "every: hourly, keep-daily: 30")
    estate.assert_converges(BACKUP % "every: weekly")


@pytest.mark.parametrize("text", [BACKUP % "keep: 2", "backup: {repository: /backups, keep: 2}"])
def test_no_backup_is_deleted_without_consent_if_the_plan_could_not_read_the_repository(estate, monkeypatch, text):
    estate.deploy()
    estate.set_secrets(restic_password="x")
    volume, series = (MANIFEST, series_of("shop")) if "shop" in text else (CLUSTER_STATE, "")
    estate.fleet.repositories["/backups"] = [
        (Snapshot(f"{number:064x}", volume, float(number), series=series, is_own=True, run=f"{number}"), b"")
        for number in range(1, 6)
    ]
    snapshots, failures = SimVolumes.snapshots, [VolumeError("restic: connection reset")]

    def fail_once(volumes, *arguments):
        if failures:
            raise failures.pop()
        return snapshots(volumes, *arguments)

    monkeypatch.setattr(SimVolumes, "snapshots", fail_once)
    assert "would delete 4 of the 5 existing backups" in estate.apply(text, status=1)
    assert "backup:" not in estate.export()
    estate.assert_refused(text, "add --allow retention")
    estate.assert_converges(text, "--allow", "retention")


def test_giving_up_a_floating_address_needs_consent(estate):
    estate.enable()
    estate.assert_refused("ingress: {floating: {addresses: []}}", f"gives up {ADDRESS}")


def test_the_ingress_moves_to_named_machines_and_is_never_left_without_one(tmp_path):
    with open_estate(tmp_path, 3) as estate:
        estate.argosy("ingress", "enable", "--machine", "m1")
        text = estate.export()
        assert "nothing to change" in estate.apply(text)
        leaves, joins = "m1: {metadata: {argosy-ingress: ''}}", "m2: {metadata: {argosy-ingress: yes}}"
        nowhere = "no machine would have the metadata"
        estate.assert_refused(f"machines: {{{leaves}}}", nowhere)
        estate.assert_refused("ingress: {machine-metadata: [a=b]}\nmachines: {m9: {metadata: {a: b}}}", nowhere)
        output = estate.assert_converges(f"machines: {{{leaves}, {joins}}}")
        assert output.index("machines.m2: applied") < output.index("machines.m1: applied")
        assert estate.exported()["machines"] == {"m2": {"metadata": {"argosy-ingress": "yes"}}}
