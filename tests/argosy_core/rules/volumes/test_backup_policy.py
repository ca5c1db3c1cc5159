"""Which backups stay, who may delete them, and which part of a repository is checked."""

from __future__ import annotations

from datetime import UTC, datetime

import pytest
from msgspec.structs import replace

from argosy_core.rules.backups import catalog, expiry
from argosy_core.rules.backups import notes as backup_notes
from argosy_core.rules.backups import volume_backups as backups
from argosy_core.rules.backups.catalog import IMAGE, MANIFEST
from argosy_core.rules.backups.jobs import BackupJob
from argosy_core.rules.backups.notes import NOTE, PARTS, Fact, Part
from argosy_core.rules.backups.policy import KEEP_ALL, POLICY_TAG, Candidate, Policy, PolicyChange, kept
from argosy_core.rules.backups.tasks import BackupTask
from argosy_core.rules.unitfile import parser
from argosy_core.rules.url_passwords import scrubbed, without_password
from kernel.ports.backups import Snapshot

DAY = 86400.0
SUNDAY = datetime(2026, 3, 29, 12, tzinfo=UTC).timestamp()


def snapshot(name: str, cluster: str = "own", policy: Policy = Policy(1), **fields) -> Snapshot:
    """Its time is the number in its name."""
    fields = {"volume": "db", "unsafe": "", "run": name, "tags": (), **fields}
    fields["tags"] = (*fields["tags"], f"{POLICY_TAG}{policy}")
    return Snapshot(name, time=float(name[1:]), cluster=cluster, is_own=cluster == "own", **fields)


def app_backup(number: int, cluster: str, image: Snapshot, policy: Policy = Policy(1)) -> list[Snapshot]:
    part = snapshot(f"v{number}", cluster, series="app-shop")
    tags = catalog.manifest_tags(1, [image, part], False)
    return [part, snapshot(f"m{number}", cluster, policy, volume=MANIFEST, series="app-shop", tags=tags)]


def expired(*snapshots: Snapshot) -> set[str]:
    return {one.id for one in expiry.expired(snapshots, 100.0)}


def test_rules_by_age_keep_the_newest_backup_of_each_period() -> None:
    ages = list(reversed(range(100)))
    found = kept([Candidate(SUNDAY - age * DAY, True, True) for age in ages], Policy(1, 3, 3, 3))
    assert sorted(ages[number] for number in found) == [0, 1, 2, 7, 14, 29, 57]


def test_backups_that_are_unsafe_or_unusable_displace_no_better_ones() -> None:
    kinds = [(True, True), (True, False), (False, False)]
    two_days = [Candidate(SUNDAY + day * DAY + hour, *kind) for day in (0, 1) for hour, kind in enumerate(kinds)]
    assert kept(two_days, Policy(1)) == {3, 4, 5}
    assert kept(two_days, Policy(1, daily=2)) == {0, 3, 4, 5}


def test_backups_of_others_and_of_unknown_origin_stay_until_they_are_taken_over() -> None:
    others = snapshot("s1", ""), snapshot("s2", "other"), snapshot("s4", "other")
    assert expired(*others) == set()
    assert expired(*others, snapshot("s5"), snapshot("s6")) == {"s5"}
    assert expired(*others, snapshot("s5", policy=Policy(1, taken_over=3))) == {"s1", "s2"}


def test_each_volume_follows_the_policy_of_its_latest_backup() -> None:
    logs = [snapshot("l1", volume="logs"), snapshot("l2", policy=Policy(KEEP_ALL), volume="logs")]
    assert expired(*logs, snapshot("s1", policy=Policy(30)), snapshot("s2")) == {"s1"}
    later_rule = replace(snapshot("s3"), tags=(f"{POLICY_TAG}keep:1+yearly:5",))
    assert expired(snapshot("s1"), snapshot("s2"), later_rule) == set()


def test_a_backup_from_the_future_stays_and_decides_nothing() -> None:
    newer = [snapshot(name, policy=Policy(2)) for name in ("s1", "s2", "s3")]
    assert expired(*newer, snapshot("s99999", policy=Policy(1))) == {"s1"}


def test_a_new_schedule_and_a_takeover_continue_the_rules_of_existing_backups() -> None:
    earlier = [snapshot("s1", "old", Policy(5, monthly=12)), snapshot("s2", policy=Policy(50, daily=7))]
    assert Policy().continuing(earlier, is_new=False, takes_over=False) == Policy()
    assert Policy().continuing(earlier, is_new=True, takes_over=False) == Policy(50, daily=7)
    assert Policy().continuing(earlier, is_new=False, takes_over=True) == Policy(monthly=12)
    assert Policy().continuing([snapshot("s1", policy=Policy(KEEP_ALL))], True, False).keep == KEEP_ALL
    assert Policy().continuing([Snapshot("s1", "db", 1.0)], True, True) == Policy()


def test_an_ordinary_password_does_not_garble_a_message() -> None:
    address = "rest:https://me:lock@host/"
    assert scrubbed(f"{address} is already locked", address) == "rest:https://***@host/ is already locked"


def test_an_image_stays_while_another_cluster_or_a_running_backup_may_need_it() -> None:
    old, new = (snapshot(name, volume=IMAGE, series="app-shop") for name in ("i0", "i1"))
    first, last = app_backup(2, "own", old), app_backup(4, "own", new)
    assert expired(old, new, *first, *last) == {"i0", "v2", "m2"}
    assert expired(old, new, *first, *app_backup(3, "", old), *last) == {"v2", "m2"}
    assert expired(old, new, *first, *last, snapshot("v5", series="app-shop")) == {"v2", "m2"}


def test_the_latest_backup_is_this_clusters_and_the_others_are_named() -> None:
    image = snapshot("i0", volume=IMAGE, series="app-shop")
    listing = [image, *app_backup(1, "own", image), *app_backup(2, "staging", image)]
    chosen = catalog.choose(listing, "shop", "latest")
    assert catalog.about_origin(listing, "shop", chosen) == [
        "backup m1 was made by this cluster",
        "another cluster (staging) has backed shop up to this repository too; its latest backup, m2, is newer",
    ]
    assert catalog.choose([replace(one, is_own=False) for one in listing], "shop", "latest").id == "m2"
    assert "another cluster (staging)" in backups.warning(backups.choose_files(listing, "db", "v2"))


def test_notes_outlast_a_copy_and_expire_with_their_backups() -> None:
    first, second = snapshot("s1"), snapshot("s2")
    damage = snapshot("n3", volume=NOTE, tags=backup_notes.fact_tags([first, second], Fact.DAMAGED))
    mended = snapshot("n4", volume=NOTE, tags=backup_notes.fact_tags([second], Fact.WHOLE))
    listed = backup_notes.applied([replace(first, id="copy"), second, damage, mended])
    assert [one.is_damaged for one in listed[:2]] == [True, False]
    assert expired(*listed) == {"copy"}
    checks = [snapshot(name, volume=NOTE, tags=[Part(0, 1).tag]) for name in ("n5", "n6")]
    assert expired(*listed, *checks, snapshot("s7")) == {"copy", "s2", "n3", "n4", "n5"}


@pytest.mark.parametrize("gaps", [[1], [7], [1, 1, 3, 1, 9], [40]])
def test_checks_read_every_pack_in_time_however_often_they_run(gaps: list[int]) -> None:
    now, notes, read = 0.0, [], {}
    for gap in gaps * 60:
        now += gap * DAY
        part = backup_notes.due_part(notes, 30, now)
        number, total = map(int, part.subset.split("/"))
        read |= dict.fromkeys(range(number - 1, PARTS, total), now)
        notes = [replace(snapshot("n0", volume=NOTE, tags=[part.tag]), time=now)]
        assert backup_notes.due_part(notes, 30, now + 3600) is None
        assert now < 80 * DAY or (len(read) == PARTS and now - min(read.values()) <= 30 * DAY)


@pytest.mark.parametrize("policy", [Policy(KEEP_ALL), Policy(3, monthly=12), Policy(3, dump_s=9, taken_over=5)])
def test_a_policy_survives_in_a_unit_from_which_0_4_0_deletes_no_more(policy: Policy) -> None:
    task, job = BackupTask("shop", "/b", policy=policy).unit(), BackupJob(("db",), "/b", policy=policy).unit()
    assert BackupTask.of_unit(task).rules == Policy.of_unit(job, 0) == policy
    assert all(parser.load("backup.service", text)[1] == [] for text in (task, job))
    assert ("--keep=3 " in task) == ("--keep=3 " in job) == (policy.dump_s == 9)
    assert policy.dump_s == 9 or ("--keep=1000000 " in task and "--keep=0 " in job)


def test_a_command_changes_only_the_settings_that_it_names() -> None:
    assert Policy(3, daily=7).changed(PolicyChange(weekly=4, take_over=True), 9.5) == Policy(3, 7, 4, taken_over=9)
    for change in (PolicyChange(keep=-1), PolicyChange(dump_s=0), PolicyChange(keep=KEEP_ALL, daily=1)):
        with pytest.raises(ValueError, match="must be from|has no effect"):
            Policy().changed(change, 0)


@pytest.mark.parametrize("password", ["top/secret", "top secret", "top@secret#", "top\nsecret", "top%2Fsecret"])
@pytest.mark.parametrize("scheme", ["rest:https://", "https://", "rest:"])
def test_a_refused_address_does_not_show_its_password(scheme: str, password: str) -> None:
    with pytest.raises(ValueError, match="the password in .*example.com") as caught:
        backups.check_repository(f"{scheme}user:{password}@example.com/backups")
    assert "top" not in str(caught.value) and "secret" not in str(caught.value)


@pytest.mark.parametrize(
    "address",
    [
        "sftp:host:/srv/a@b",
        "rest:https://me:p@ss@host/",
        "rest:http://host:80/a@b",
        "/srv/a:b@c",
        "rest:http://me:p@h/a@b",
    ],
)
def test_other_addresses_with_an_at_sign_are_accepted(address: str) -> None:
    backups.check_repository(address)
    assert "p@ss" not in without_password(f"restic: cannot open {address}")
