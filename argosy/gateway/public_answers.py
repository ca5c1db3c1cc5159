"""The allow-list of the status page: all that a visitor without a login learns from an answer.  Pure.

A rule builds the public value from the private one, and drops whatever it does not name.  Only numbers, states and the
names of applications, units, machines and locks are copied.  Every sentence is made of words from the source code.
See docs/decisions/monitoring.md#the-status-page-has-an-allow-list.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any

from actors.operator.verbs import cluster, deploy, lock, machine, unit
from actors.operator.verbs.apps import app
from actors.operator.verbs.monitoring import trouble
from argosy_core.rules.deploy.results import RESULTS
from argosy_core.rules.problem_codes import ProblemCode
from argosy_core.rules.troubles.kinds import KINDS
from argosy_core.rules.troubles.trouble import Subject, argosy, id_of
from kernel.errors import CodedError, code_of
lazy from argosy_core.rules.volumes import missing_paths, presence

type Rule = Callable[[Any], Any]
type Record = dict[str, Any]

#: The messages of these errors speak only of the visitor's own call.
_OF_CALLS = ("bad_request", "missing")
#: The subjects of troubles whose names are public.
_NAMED = (Subject.MACHINE, Subject.APP, Subject.UNIT)
_LAST_PREPOSITION = re.compile(" (of|on|in|for)$")
#: What a visitor learns of the reason of an event, by its cause.
_REASONS = {**RESULTS, "exit-code": "", "health": "its health check failed", "machine-lost": "its machine was lost"}
#: The texts of events, by their kind.  That of any other kind is its name.
_EVENTS = {
    "desired": "its desired state has changed",
    "health": "its health has changed",
    "lock": "the reboot lock has changed",
    "metadata": "its metadata has changed",
    "restarted": "restarts",
}
#: The kinds of events whose cause is the step that was reached.
_STEPWISE = ("operation", "release", "rollout", "update", "volume")


def _scalar(value: object) -> object:
    return value if isinstance(value, str | int | float) else None


def _blank(_: str) -> str:
    return ""


def _beginning(*phrases: str, otherwise: str = "") -> Rule:
    """Return the rule that replaces a text with the phrase that it begins with."""
    return lambda text: next((str(phrase) for phrase in phrases if text.startswith(phrase)), otherwise)


def _each(rule: Rule) -> Rule:
    return lambda values: [rule(value) for value in values]


def _by_name(rule: Rule) -> Rule:
    return lambda values: {name: rule(value) for name, value in values.items()}


def _fields(scalars: str = "", **others: Rule) -> Rule:
    """Return the rule for a record, given the names of the fields that are copied, and the rules of further ones."""
    rules = dict.fromkeys(scalars.split(), _scalar) | others
    return lambda record: {
        name: None if value is None else rules[name](value) for name, value in record.items() if name in rules
    }


_NAMES = _each(_scalar)
_TABLE = _by_name(_scalar)
_TROUBLE = _fields("kind severity app unit machine count since is_planned")
_EVENT = _fields("revision number time kind level app unit machine cause", by=_blank)


def _problem(text: str) -> str:
    """Return the code with which the text of a machine's problem begins."""
    rule = _beginning(*ProblemCode, missing_paths.PROBLEM, presence.PROBLEM, otherwise="other problem")
    return str(rule(text))


def _troubles(found: list[Record]) -> list[Record]:
    """Describe each trouble by its kind.  Even its id may contain the name of a site or a secret."""
    described = []
    for number, one in enumerate(found):
        noun = KINDS[one["kind"]].nouns[0]
        if one["subject"] in _NAMED:
            subject = {"subject": one["subject"], "name": one["name"], "summary": f"{noun} {one['name']}"}
        else:
            subject = {"subject": Subject.CLUSTER, "name": "", "summary": _LAST_PREPOSITION.sub("", noun)}
        advice = {"reason": "", "remedy": "To see the cause and the fix", "fix": argosy("doctor")}
        described.append({"id": id_of(one["kind"], str(number)), **_TROUBLE(one), **subject, **advice})
    return described


def _event(row: Record) -> Record:
    """Describe an event by its kind and its cause."""
    kind = row["kind"]
    cause = row["cause"]
    text = f"{kind}: {cause}" if kind in _STEPWISE and cause else _EVENTS.get(kind, kind)
    if kind in ("problem", "resolved"):  # This cause is the beginning of a machine's own text.
        code = _problem(cause.replace("-", " "))
        cause = code.replace(" ", "-")
        text = f"{kind}: {code}"
    return {**_EVENT(row), "cause": cause, "text": text, "reason": _REASONS.get(cause, "")}


def _operations(answer: Record) -> Record:
    """List only rollouts.  The subjects of other operations may be sites or paths."""
    rule = _fields("kind subject phase deadline is_over")
    rollouts = [rule(row) for row in answer["operations"] if row["kind"] == "rollout"]
    return {"operations": rollouts, "total": len(rollouts)}


_OF_CLUSTER = "name leader term revision quorum_margin last_seen_s"
_MEMBERS = _each(_fields("id name address role state seen certificate_end cannot_write"))
_OF_MACHINE = """id name address endpoint state role voter units version argosy slot system stalled cannot_write
    cpu cpus load memory_bytes memory_total_bytes disk_free_bytes disk_used"""
_OF_UNIT = "unit machine desired active sub health restarts hash result waits completed"
_OF_RUN = "app state copies since_s pid_or_container stalled last_seen_s cpu memory_bytes memory_limit_bytes"
_LOCKS = _each(
    _fields(
        "group max available stale",
        holders=_each(_fields("machine token since_s phase overdue", reason=_blank)),
        queue=_NAMES,
        waiting=_each(_fields("machine since_s", reason=_blank)),
        history=_each(_fields("at_ms event machine", by=_blank, detail=_blank)),
    )
)
_ROLLOUTS = _each(_fields("unit from to phase targets changed began ended", failed=_NAMES, reason=_blank))


def _machine(scalars: str, **others: Rule) -> Rule:
    return _fields(f"{_OF_MACHINE} {scalars}", metadata=_TABLE, problems=_each(_problem), **others)


#: The verbs that run without a role, for everybody who reaches the port, and the rules of their answers.
ANSWERS: dict[str, Rule] = {
    app.LIST.name: _each(_fields("app clone_of state release units healthy expires last_seen_s", detail=_blank)),
    cluster.EVENTS.name: _fields(
        "revision more older",
        rows=_each(_event),
        notices=_each(_fields("since until", text=_beginning("no event matches", otherwise="events may be missing"))),
    ),
    cluster.OPERATIONS.name: _operations,
    cluster.STATUS.name: _fields(_OF_CLUSTER, members=_MEMBERS),
    deploy.ROLLOUTS.name: _ROLLOUTS,
    lock.STATUS.name: _LOCKS,
    machine.PAGE.name: _fields("total", counts=_TABLE, rows=_each(_machine("last_seen_s"))),
    machine.SHOW.name: _machine(
        "last_seen_s architecture supervisor engine memory reserved_cpus reserved_memory drain_deadline",
        disks=_each(_fields("path size_bytes free_bytes used", uses=_NAMES)),
        leaving=_NAMES,
        drain_reason=_blank,
    ),
    trouble.LIST.name: _fields(
        troubles=_troubles, omitted=_TABLE, unchecked=_by_name(lambda _: "'argosy doctor' says why")
    ),
    unit.HISTORY.name: _each(_fields("time machine event", detail=_blank)),
    unit.PAGE.name: _fields("total pending", counts=_TABLE, rows=_each(_fields(f"{_OF_UNIT} {_OF_RUN}", ports=_TABLE))),
    unit.WHY.name: _fields(
        "unit criterion",
        choice=_blank,
        reason=_beginning(unit.NOBODY, "it is about to be placed", "it has done its work", "the timer is stopped"),
        machines=_by_name(_beginning("runs it", "may run it", otherwise="may not run it")),
    ),
}
#: The rule of ``/ui/v1/overview``.  It leaves out most ages and process ids, which would make every overview differ.
OVERVIEW = _fields(
    "units_in_all up wanted",
    cluster=_fields(_OF_CLUSTER, members=_MEMBERS),
    machines=_each(_machine("")),
    units=_each(_fields(_OF_UNIT, ports=_TABLE)),
    counts=_TABLE,
    locks=_LOCKS,
    rollouts=_ROLLOUTS,
    trouble=_NAMES,
)


def public_error(error: BaseException) -> BaseException:
    """Return an error with the same code, and without its message unless that is about the call."""
    code = code_of(error)
    return error if code in _OF_CALLS else CodedError(code, f"the cluster cannot answer now ({code})")
