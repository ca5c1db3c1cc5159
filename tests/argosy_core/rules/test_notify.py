"""Which troubles are reported when, what the messages say, and which URLs are accepted."""

from __future__ import annotations

from typing import Any

import pytest

from argosy_core.rules.backups.known_repositories import about_missing
from argosy_core.rules.notify import delivery
from argosy_core.rules.notify.damping import BEGIN_S, END_S, FLAP_END_S, FLAP_S, GROUP_S, OPEN_MAX, Damper
from argosy_core.rules.notify.messages import NOUNS, compose
from argosy_core.rules.notify.port import Outcome
from argosy_core.rules.notify.records import Notice, Reported, Result, Target
from argosy_core.rules.notify.services import SERVICES, service_of
from argosy_core.rules.troubles.discretion import restic_error
from argosy_core.rules.troubles.kinds import KINDS
from argosy_core.rules.troubles.trouble import Kind, Severity, Subject, Trouble, Troubles

MAIL = SERVICES["mail"]


def trouble(name: str, kind: Kind = Kind.MACHINE_LOST, **more: Any) -> Trouble:
    fields = {"id": f"{kind}/{name}", "summary": f"{name} is bad", "reason": "why", "remedy": "Do", "fix": "argosy x"}
    return Trouble(kind=kind, severity=Severity.CRITICAL, subject=Subject.MACHINE, name=name, **fields | more)


class Leader:
    """Looks every two seconds, and stores what is due."""

    def __init__(self) -> None:
        self.damper, self.reported, self.now = Damper(), Reported(), 1000.0
        self.notices: list[Notice] = []

    def see(self, seconds: float, *troubles: Trouble, **more: Any) -> list[str]:
        """The titles of the messages in this time."""
        before, end = len(self.notices), self.now + seconds
        while self.now < end:
            self.now += 2
            if change := self.damper.observe(Troubles(list(troubles), **more), self.reported, self.now, self.now):
                self.reported = Reported.load(change.reported.dump())
                self.notices += [Notice.load(change.notice.dump())] if change.notice.groups else []
        return [compose([one], MAIL, "c1")[0].title.removeprefix("Argosy: ") for one in self.notices[before:]]


@pytest.mark.parametrize("kind", NOUNS)
def test_a_trouble_and_its_end_are_reported_once(kind: str) -> None:
    leader, one = Leader(), trouble("x", Kind(kind))
    leader.see(60)
    assert leader.see(KINDS[one.kind].delay_s, one) == []
    assert leader.see(100, one) == [f"{NOUNS[kind][0]} x"]
    assert leader.see(100, trouble("x", Kind(kind), reason="another")) == leader.see(END_S - 2) == []
    assert leader.see(100) == [f"resolved: {NOUNS[kind][0]} x"]


@pytest.mark.parametrize("kind", Kind)
def test_every_kind_is_notified_or_exempted_with_a_reason(kind: Kind) -> None:
    titles = Leader().see(KINDS[kind].delay_s + GROUP_S, trouble("x", kind))
    assert bool(titles) != bool(KINDS[kind].exemption)


def test_a_message_has_reason_and_remedy() -> None:
    leader = Leader()
    leader.see(20, trouble("m2", details="argosy machine show m2", fix_on="m2"))
    assert compose(leader.notices, MAIL, "0123456789")[0].body.splitlines() == [
        "Cluster 01234567, notice 1, 1970-01-01 00:16:52 UTC",
        "",
        "Trouble: m2 is bad",
        "Details: argosy machine show m2",
        "Reason: why",
        "Remedy: Do: argosy x (on m2)",
    ]


def test_short_and_planned_troubles_are_not_reported() -> None:
    leader = Leader()
    assert leader.see(8, trouble("m2")) + leader.see(60) + leader.see(8, trouble("m2")) == []
    assert leader.see(100, trouble("api", Kind.UNIT_UNHEALTHY, is_planned=True)) == []


def test_fifty_machines_that_are_lost_one_after_another_are_one_message() -> None:
    leader, machines = Leader(), [trouble(f"m{number}") for number in range(50)]
    titles = [title for count in range(5, 50, 5) for title in leader.see(2, *machines[:count])]
    assert titles + leader.see(100, *machines) == ["50 lost machines"]
    body = compose(leader.notices, MAIL, "c1")[0].body
    assert all(one.name in body.replace(",", " ").split() for one in machines)
    titles = [title for count in range(45, 0, -5) for title in leader.see(2, *machines[:count])]
    assert titles + leader.see(100) == ["resolved: 50 lost machines"]


def test_a_stream_of_new_troubles_does_not_postpone_the_message_for_ever() -> None:
    leader, machines = Leader(), [trouble(f"m{number}") for number in range(int(BEGIN_S + GROUP_S) // 2 + 2)]
    assert len([title for count in range(len(machines)) for title in leader.see(2, *machines[: count + 1])]) == 1


def test_more_troubles_than_are_listed_count_as_one() -> None:
    leader = Leader()
    for first, expected in ((0, ["5000 lost machines"]), (50, [])):
        listed = [trouble(f"m{number}") for number in range(first, first + 100)]
        assert leader.see(60, *listed, omitted={Kind.MACHINE_LOST: 4900}) == expected
    assert leader.see(100, trouble("m7")) == ["lost machine m7; resolved: 5000 lost machines"]
    assert "Resolved: more than 100 lost machines" in compose(leader.notices[1:], MAIL, "c1")[0].body


def test_a_trouble_that_flickers_is_reported_once() -> None:
    leader = Leader()
    assert [title for _ in range(50) for title in leader.see(4, trouble("m2")) + leader.see(20)] == ["lost machine m2"]


def test_a_trouble_that_returns_must_stay_away_longer() -> None:
    leader, begun, ended = Leader(), "lost machine m2", "resolved: lost machine m2"
    assert [t for _ in range(20) for t in leader.see(60, trouble("m2")) + leader.see(120)] == [begun, ended, begun]
    assert leader.see(FLAP_END_S) == [ended]
    assert leader.see(FLAP_S) + leader.see(60, trouble("m2")) + leader.see(60) == [begun, ended]


def test_a_new_leader_repeats_nothing_and_reports_the_end() -> None:
    leader = Leader()
    leader.see(60, trouble("m2"))
    leader.damper = Damper()
    assert leader.see(20) + leader.see(60, trouble("m2")) == []
    leader.damper = Damper()
    assert leader.see(60) == ["resolved: lost machine m2"]


@pytest.mark.parametrize("kind", [Kind.DISK_FULL, Kind.BACKUP_FAILED])
def test_what_cannot_be_seen_has_not_ended(kind: Kind) -> None:
    leader, heading = Leader(), f"{NOUNS[kind][0]} m2"
    assert leader.see(60, trouble("m2", kind)) == [heading]
    assert leader.see(100, unchecked={kind: "still reading"}) == []
    assert leader.see(100, trouble("m2")) == ["lost machine m2"]
    assert leader.see(100) == [f"resolved: lost machine m2; resolved: {heading}"]


@pytest.mark.parametrize(
    ("first", "second"),
    [
        (trouble("api", Kind.RESTART_LOOP), trouble("api", Kind.UNIT_FAILED)),
        (trouble("shop", Kind.RELEASE_FAILED, id="shop/2"), trouble("shop", Kind.RELEASE_FAILED, id="shop/3")),
    ],
)
def test_a_trouble_that_another_replaces_is_not_resolved(first: Trouble, second: Trouble) -> None:
    leader = Leader()
    titles = leader.see(60, first) + leader.see(100, second) + leader.see(100)
    assert [title.startswith("resolved") for title in titles] == [False, False, True]


def test_the_stored_state_is_bounded() -> None:
    leader = Leader()
    for round_ in range(4):
        leader.see(40, *(trouble(f"m{round_}-{n}") for n in range(100)), unchecked={Kind.MACHINE_LOST: "no"})
    assert len(leader.reported.open) == OPEN_MAX


@pytest.mark.parametrize("name", SERVICES)
def test_a_backlog_is_merged_into_messages_that_fit(name: str) -> None:
    leader, service = Leader(), SERVICES[name]
    leader.see(60, *(trouble(f"{n}" * 300, reason="@all " * 999) for n in range(9)))
    leader.see(60)
    message, last = compose(leader.notices, service, "c1", dropped=7, may_repeat=True)
    assert len(message.body.strip("`\n")) <= service.chars_max and len(message.title) < 200
    assert "may repeat" in message.body and "7 earlier notices" in message.body
    assert (last == 2) == ("Resolved" in message.body) == (service.chars_max >= 7000)


def test_the_back_off_doubles_up_to_a_limit_and_a_good_test_ends_it() -> None:
    target, waits = Target("json", 0.0, 0), []
    for _ in range(2000):
        target = delivery.finished(delivery.begun(target), 1, Outcome("refused"), 100.0)
        waits.append(delivery.next_attempt_at(target, None, 100.0) - 100)
    assert waits[:8] == [5, 10, 20, 40, 80, 160, 300, 300] and waits[-1] == 300
    assert (target.sent, target.may_repeat) == (0, False)
    assert delivery.next_attempt_at(target, Result(101.0, "refused"), 102.0) == 400
    assert delivery.next_attempt_at(target, Result(101.0), 102.0) == 102
    assert delivery.next_attempt_at(target, None, 50.0) == 50


@pytest.mark.parametrize(
    "url",
    [
        "SECRET",
        "json://a.test/SECRET syslog://",
        "json://a.test/SECRET\nsyslog://",
        "json://a.test/SECRET" + "x" * 5000,
    ],
    ids=lambda url: url[:40],
)
def test_malformed_urls_are_refused_without_being_repeated(url: str) -> None:
    with pytest.raises(ValueError, match="URL") as refusal:
        service_of(url)
    assert "secret" not in str(refusal.value).lower()


@pytest.mark.parametrize("kind", [Kind.STORAGE, Kind.REBOOTS_HALTED])
def test_a_title_does_not_name_the_cluster_by_its_id(kind: Kind) -> None:
    leader = Leader()
    assert leader.see(60, trouble("c1", kind)) == [f"{NOUNS[kind][0]} the cluster"]
    assert leader.see(60) == [f"resolved: {NOUNS[kind][0]} the cluster"]


def test_problems_that_exist_at_the_first_look_are_one_message_whatever_their_delays() -> None:
    assert len(Leader().see(400, *(trouble(kind, Kind(kind)) for kind in NOUNS))) == 1


def test_looks_that_fail_neither_postpone_a_trouble_nor_end_it() -> None:
    leader = Leader()
    titles = []
    for _ in range(5):
        titles += leader.see(4, trouble("m2"))
        leader.now += 2 * END_S
        leader.damper.skip(leader.now)
        titles += leader.see(2)
    assert titles == ["lost machine m2"]


def test_a_quoted_url_loses_its_login() -> None:
    leader = Leader()
    leader.see(60, trouble("shop", Kind.BACKUP_FAILED, reason="cannot open rest:https://bob:p@ss@backup.test/shop"))
    assert "Reason: cannot open rest:https://***@backup.test/shop" in compose(leader.notices, MAIL, "c1")[0].body


def test_the_error_about_a_missing_repository_is_quoted_with_its_remedy() -> None:
    quoted = restic_error([f"error: {about_missing('/mnt/backups', 'restic: Fatal: unable to open config file')}"])
    assert quoted.startswith("restic: Fatal: unable to open config file")
    assert "check that its share or disk is mounted" in quoted


def test_only_restic_is_quoted_from_the_log_of_a_backup() -> None:
    dump = ["m1: shop.db: the dump of db has failed: restic: hunter2", "FATAL: wrong password hunter2"]
    assert restic_error(dump) == ""
    assert restic_error([*dump, "m1: shop.files: restic: Fatal: no space"]) == "restic: Fatal: no space"
