"""The rules by which a soak starts again or fails, and the parts of a round that must not be cut short."""

from __future__ import annotations

import pytest

from argosy_core.rules.notify import damping, messages
from argosy_core.rules.records.way_back import WayBack
from argosy_core.rules.troubles.infrastructure.unpatched import way_back
from argosy_core.rules.updates import soak, versions
from argosy_core.rules.updates.soak import AILING_S, RECOVERY_S, TRIAL_S, MachineSighting, ServiceSighting, Soak

FAILING = ServiceSighting("m1", "m1", "it crashes")
FAILING_ELSEWHERE = ServiceSighting("m2", fails_elsewhere=True)
RECOVERED = ServiceSighting("m1")


class Watch:
    def __init__(self):
        self.soak = Soak()
        self.now = 1000.0
        self.look()

    def look(self, after_s=15.0, service=None, boot="a", is_rebooted=False, ailment="", is_due=False):
        self.now += after_s
        machines = {"m1": MachineSighting("m1", boot, is_rebooted, ailment)}
        verdict = soak.observe(self.soak, machines, {"web": service} if service else {}, is_due, self.now)
        self.soak = verdict.soak
        return verdict.failure


def test_a_second_unplanned_restart_fails_the_soak():
    watch = Watch()
    assert not watch.look(boot="") and not watch.look(boot="b")
    assert watch.soak.restarted_at == watch.now
    assert "restarted unexpectedly" in watch.look(boot="c")


def test_orderly_reboots_are_no_incidents():
    watch = Watch()
    for old, new in ("ab", "bc"):
        assert not (watch.look(boot=old, is_rebooted=True) or watch.look(boot="") or watch.look(boot=new))
    assert not watch.soak.incident


def test_a_lost_canary_fails_only_if_it_stays_lost_when_the_soak_is_due():
    watch = Watch()
    assert not watch.look(ailment="it is lost", is_due=True) and not watch.look()
    assert not watch.look(AILING_S, ailment="it is lost") and not watch.look(AILING_S, ailment="it is lost")
    assert watch.look(ailment="it is lost", is_due=True) == "it is lost"


def test_a_service_that_recovers_begins_the_soak_again_and_is_tried_elsewhere_the_next_time():
    watch = Watch()
    assert not (watch.look(service=FAILING) or watch.look(service=RECOVERED))
    assert watch.soak.restarted_at == watch.now and not watch.soak.doubts
    watch.look(3600, FAILING)
    assert watch.soak.doubts["web"].source == "m1"


def test_a_service_that_recovers_before_it_could_leave_is_one_incident():
    watch = Watch()
    assert not (watch.look(service=FAILING) or watch.look(RECOVERY_S, FAILING) or watch.look(service=RECOVERED))
    assert watch.soak.restarted_at == watch.now and not watch.soak.doubts


def test_a_changed_service_that_cannot_be_tried_holds_the_update_back_until_it_recovers():
    watch = Watch()
    changed = FAILING._replace(is_changed=True)
    assert not any(watch.look(seconds, changed) for seconds in (15, RECOVERY_S, 4 * TRIAL_S, 86400))
    assert soak.awaited(watch.soak, {}) and not watch.soak.excused
    assert not watch.look(service=RECOVERED) and not soak.awaited(watch.soak, {})


def test_repeated_failures_of_a_changed_service_lead_to_a_trial():
    watch = Watch()
    changed = FAILING._replace(is_changed=True)
    assert not (watch.look(service=changed) or watch.look(service=RECOVERED) or watch.look(3600, changed))
    assert watch.soak.doubts["web"].source == "m1"


def test_a_short_failure_in_the_trial_excuses_nothing():
    watch = Watch()
    for verdict in ("", "works without the update"):
        assert not any(watch.look(seconds, FAILING) for seconds in (3600, RECOVERY_S))
        assert not watch.look(service=FAILING_ELSEWHERE)
        found = watch.look(TRIAL_S, ServiceSighting("m2", works_since=0.0))
        assert verdict in found and bool(found) == bool(verdict)
        assert watch.soak.incident and not watch.soak.excused


def test_an_excuse_ends_with_the_failure_and_the_soak_begins_again():
    watch = Watch()
    assert not any(watch.look(RECOVERY_S, seen) for seen in (FAILING, FAILING, FAILING_ELSEWHERE, FAILING_ELSEWHERE))
    recovered = ServiceSighting("m2", ready_since=watch.now)
    assert not watch.look(service=recovered) and watch.soak.excused == ("web",)
    assert not watch.look(TRIAL_S, recovered) and not watch.soak.excused
    assert watch.soak.restarted_at == watch.now


@pytest.mark.parametrize("cause", ["lacks_company", "fails_elsewhere"])
def test_a_short_failure_with_another_cause_is_no_incident(cause):
    watch = Watch()
    watch.look(service=FAILING._replace(**{cause: True}))
    assert not watch.look(RECOVERY_S, FAILING) and not watch.look(service=RECOVERED)
    assert watch.soak == Soak(boots={"m1": "a"})


@pytest.mark.parametrize(
    ("later", "failure"),
    [
        (ServiceSighting("m2", works_since=0.0), "works without the update"),
        (FAILING, "could not be tried"),
        (FAILING_ELSEWHERE, ""),
        (None, ""),
    ],
    ids=["it works elsewhere", "it cannot move", "it fails there too", "somebody has changed it"],
)
def test_the_trial_on_an_unchanged_machine_decides_a_lasting_failure(later, failure):
    watch = Watch()
    assert not (watch.look(service=FAILING) or watch.look(RECOVERY_S, FAILING))
    assert "is being tried" in soak.awaited(watch.soak, {})
    found = watch.look(4 * TRIAL_S, later) or watch.look(RECOVERY_S, later)
    assert failure in found and bool(found) == bool(failure)
    assert bool(watch.soak.doubts) == bool(failure)


def test_all_soaked_versions_are_selected_although_a_newer_one_exists():
    soaked = {f"package{number}": "2" for number in range(700)}
    allowed = versions.listed(soaked, versions.INSTALLED_MAX)
    assert versions.select(soaked | {"package1": "3", "other": "2"}, soaked.items(), allowed) == soaked


@pytest.mark.parametrize("count", [1, 4, 6, 10, 300])
@pytest.mark.parametrize("kind", ["available", "lost"])
def test_an_alert_has_the_whole_way_back_or_points_to_doctor(count, kind):
    packages = {f"library-number-{number}": "1.2.3-4+deb12u5" for number in range(count)}
    remedy = way_back("m1", WayBack(**{kind: packages}).of(packages))
    hold = f"apt-mark hold {' '.join(sorted(packages))} . "
    assert hold in remedy
    shown = damping._remedy(f"{remedy}Then reboot it", "argosy machine reboot m1")
    assert hold in shown or ("apt-" not in shown and shown.endswith("argosy doctor"))


def test_a_long_message_is_shortened_by_whole_lines():
    lines = [f"Remedy: argosy volume remove data-{number}" for number in range(1000, 1100)]
    *kept, mark = messages._whole_lines("\n".join(lines), 500).splitlines()
    assert kept == lines[: len(kept)] and kept and "argosy doctor" in mark
