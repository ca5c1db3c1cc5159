"""Every command that follows an operation survives slow reads, and says how to go on when it stops following."""

from __future__ import annotations

import itertools
from types import SimpleNamespace

import click
import pytest
from click.testing import CliRunner

from actors.operator.verbs.apps.app import DeployArguments
from argosy.cli.apps import progress
from argosy.cli.apps.data_checks import require_usable_data
from argosy.cli.main import cli
from argosy.cli.session import ClientSession
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError

SLOW = RemoteError("no_leader", "no quorum confirmed the read in time")
NO_VISITORS = {"ingress.outages": {}, "ingress.interruptions": [], "app.interruptions": []}
RUN = {"purpose": "update", "sponsor": {"name": "root"}, "began": 1.0, "after": 1, "number": 1}
CLONE = {"source": "shop", "id": "1", "who": "root", "created": 1.0, "expires": 2.0}
VOLUME = {"id": "1", "volume": "data", "machine": "m2", "phase": "copying"}
ROUND = {"number": 1, "subject": "reboots", "state": "running", "left": ["m1"], "reason": "m1: is next"}
UPDATES = {"enabled": False, "machines": [], "round": ROUND}
ROLLOUT = {"unit": "web.service", "phase": "rolling", "from": "a", "to": "b", "targets": 1, "changed": 0}
ROLLOUT |= {"reason": "", "failed": [], "began": 1.0, "ended": None}
TASK = {"unit": "backup.shop.service", "state": "running"}
RELEASE = {"release": 3, "state": "deploying", "who": "root", "began": 1.0, "ended": None, "changes": {}}
RELEASE |= {"restores": None, "reason": "", "culprit": ""}


def status(live: int = 2, **release: object) -> dict:
    rows = {"services": [], "instances": [], "releases": [RELEASE | release]}
    return {"release": live, "state": "deploying", "detail": "", "token": "1", **rows}


#: The command line, the answers to other verbs, the verb that is polled, its last answer, and the advice.
CASES = {
    "release": (
        "app rollback shop",
        {"app.rollback": {"app": "shop", "rows": [], "release": 3, "changes": 0, "warnings": []}},
        "app.status",
        status(ended=2.0),
        ["app status shop", "app rollback shop"],
    ),
    "rehearsal": (
        "app update shop",
        {"app.update": {"runs": [RUN]}, "machine.list": []},
        "app.rehearsals",
        {"runs": [RUN | {"outcome": "live"}]},
        ["app rehearsals shop", "app rehearsals shop --cancel", "app rollback shop"],
    ),
    "clone": (
        "app clone shop trial",
        {"app.clone": {"name": "trial", "record": CLONE}, "app.status": status(release=1, ended=2.0)},
        "app.clone-status",
        {"name": "trial", "record": CLONE | {"phase": "ready"}},
        ["app status trial", "app remove trial"],
    ),
    "volume": (
        "volume move data m2",
        {"volume.start-move": VOLUME},
        "volume.operation",
        VOLUME | {"phase": "done"},
        ["volume list", "volume cancel data"],
    ),
    "backup": (
        "app backup shop",
        {"app.backup": TASK, "unit.logs": RemoteError("missing", "between machines")},
        "app.backup-task",
        TASK | {"state": "done"},
        ["unit logs backup.shop.service", "unit stop backup.shop.service"],
    ),
    "reboot": (
        "machine reboot m1",
        {"machine.outages": [], "machine.reboot": ROUND},
        "machine.updates",
        UPDATES | {"round": ROUND | {"state": "done", "left": []}},
        ["machine updates", "machine reboot --cancel"],
    ),
    "rollout": (
        "unit rollback web",
        {"unit.rollback": {"unit": "web.service", "change": "rollout"}},
        "unit.rollout",
        ROLLOUT | {"phase": "done"},
        ["unit rollout web.service", "unit rollback web.service"],
    ),
}


@pytest.fixture(autouse=True)
def clock(monkeypatch):
    """Each look at the loop's clock takes a second, and nothing sleeps."""
    ticks = itertools.count()
    monkeypatch.setattr(
        "argosy.cli.following.time", SimpleNamespace(monotonic=lambda: next(ticks), sleep=lambda _: None)
    )


def answer_with(monkeypatch, others: dict, polled: str, polls) -> None:
    def ask(session, verb, timeout=None, **args):
        answer = next(polls) if verb == polled else (NO_VISITORS | others)[verb]
        if isinstance(answer, BaseException):
            raise answer
        return answer

    monkeypatch.setattr(ClientSession, "try_ask", ask)


@pytest.mark.parametrize("case", CASES)
def test_slow_reads_and_lost_hosts_are_survived(monkeypatch, case):
    line, others, polled, last, _ = CASES[case]
    errors = [SLOW, ClientTimeout("no answer"), UnreachableError("gone"), RemoteError("dead", "restarting")]
    answer_with(monkeypatch, others, polled, iter([*errors, last]))
    done = CliRunner().invoke(cli, line.split(), catch_exceptions=False)
    assert done.exit_code == 0, done.output


@pytest.mark.parametrize("case", CASES)
@pytest.mark.parametrize(
    ("end", "exit_code"),
    [(KeyboardInterrupt(), 130), (SLOW, 3), (RemoteError("forbidden", "revoked"), 1)],
    ids=["interrupted", "silent", "refused"],
)
def test_leaving_names_the_commands_that_watch_cancel_and_undo(monkeypatch, case, end, exit_code):
    line, others, polled, _, advice = CASES[case]
    if case == "reboot" and exit_code == 1:  # it waits out every error
        exit_code = 3
    answer_with(monkeypatch, others, polled, itertools.repeat(end))
    done = CliRunner().invoke(cli, line.split(), catch_exceptions=False)
    assert done.exit_code == exit_code and "the cluster goes on with" in done.stderr, done.output
    assert [command for command in advice if f"'argosy {command}'" not in done.stderr] == []


@pytest.mark.parametrize("code", ["failed", "missing", "not_leader", "RuntimeError"])
def test_a_reboot_is_followed_through_any_error_of_a_host_that_shuts_down_or_starts(monkeypatch, code):
    line, others, polled, last, _ = CASES["reboot"]
    answer_with(monkeypatch, others, polled, iter([RemoteError(code, "not now"), last]))
    done = CliRunner().invoke(cli, line.split(), catch_exceptions=False)
    assert done.exit_code == 0 and "rebooted m1" in done.stdout, done.output


def check_data(monkeypatch, *polls):
    answer_with(monkeypatch, {}, "app.check-data", iter(polls))
    release = DeployArguments([], "shop")
    command = click.Command("check", callback=lambda: require_usable_data(ClientSession(), release, False))
    return CliRunner().invoke(command)


def test_the_check_of_data_survives_slow_reads_during_a_pull(monkeypatch):
    done = check_data(monkeypatch, {"pulled_by": "m2"}, SLOW, SLOW, {"pulled_by": "m2"}, {"warnings": ["in doubt"]})
    assert done.exit_code == 0 and done.stderr.count("m2 is pulling") == 1 and "in doubt" in done.stderr


def test_an_interrupted_check_of_data_says_that_nothing_was_deployed(monkeypatch):
    done = check_data(monkeypatch, {"pulled_by": "m2"}, KeyboardInterrupt())
    assert done.exit_code == 130 and done.stderr.endswith("nothing was changed\n")


def test_a_release_with_a_cause_of_a_later_version_is_followed_to_its_end(monkeypatch):
    line, others, polled, *_ = CASES["release"]
    answer_with(monkeypatch, others, polled, iter([status(ended=2.0, reason="too hot", cause="overheating")]))
    assert CliRunner().invoke(cli, line.split(), catch_exceptions=False).exit_code == 0


def test_a_rehearsal_whose_release_has_begun_is_canceled_by_a_rollback(monkeypatch):
    line, others, polled, *_ = CASES["rehearsal"]
    answer_with(monkeypatch, others, polled, iter([{"runs": [RUN | {"release": 2}]}, KeyboardInterrupt()]))
    said = CliRunner().invoke(cli, line.split()).stderr
    assert "'argosy app rollback shop' cancels it" in said and "--cancel" not in said


@pytest.mark.parametrize(
    ("seen", "ending"),
    [
        (status(), "'argosy app rollback shop' cancels it, or undoes it afterwards"),
        (status(live=0), "'argosy app rollback shop' cancels it; 'argosy app remove shop' undoes it afterwards"),
        (status(restores=1), "cancels it; 'argosy app rollback shop --to 2' undoes it afterwards"),
        (status(undoes=2), "progress; 'argosy app rollback shop --data --before 3' undoes it afterwards"),
        (status(reason="web has failed"), "'argosy app status shop' shows the progress"),
    ],
    ids=["deployment", "first", "rollback", "data", "failed"],
)
def test_the_advice_fits_the_release(monkeypatch, seen, ending):
    answer_with(monkeypatch, {}, "app.status", iter([seen, KeyboardInterrupt()]))
    command = click.Command("follow", callback=lambda: progress.follow(ClientSession(), "shop", 3, is_quiet=True))
    assert CliRunner().invoke(command).stderr.endswith(f"{ending}\n")
