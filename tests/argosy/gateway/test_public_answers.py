"""Names of sites and secrets are planted in every text that the cluster answers, and sought in the status page's."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any, get_type_hints
from unittest.mock import Mock

import msgspec
import pytest
from msgspec import inspect

from actors.operator.command import Command
from argosy.control.table import COMMANDS
from argosy.gateway.public_views import VERBS, PublicViews
from argosy.gateway.web import OverviewCache, Page, PageRequest
from argosy_core.rules.events.rows import KINDS as EVENT_KINDS
from argosy_core.rules.events.rows import EventRow
from argosy_core.rules.operation_row import Operation
from argosy_core.rules.troubles.trouble import Kind, Subject, Trouble
from kernel.errors import Failed

PLANTED = "payroll.example.org password=hunter2"
#: The texts that are public, because they are states, versions, addresses, or names other than those of sites.
PUBLIC = set(
    """active address app architecture argosy cause clone_of criterion endpoint engine event failed from group hash
    health id kind leader leaving machine metadata name older path phase pid_or_container queue result role slot state
    sub supervisor system to unit uses version""".split()
)
PATHS = ["/ui/v1/session", "/ui/v1/overview", "/ui/v1/events", "/ui/v1/unit?name=web"]
PATHS += [f"/ui/v1/call?verb={verb}" for verb in sorted(VERBS)]


def sample(kind: inspect.Type, field: str = "") -> Any:
    """Return a value of a type, with the planted text in each private string and in a new field of each record."""
    match kind:
        case inspect.StructType() | inspect.DataclassType() | inspect.NamedTupleType():
            return {one.encode_name: sample(one.type, one.encode_name) for one in kind.fields} | {"new": PLANTED}
        case inspect.ListType() | inspect.VarTupleType():
            return [sample(kind.item_type, field)]
        case inspect.DictType():
            return {"key": sample(kind.value_type, field)}
        case inspect.UnionType():
            return sample(kind.types[0], field)
        case inspect.Metadata():
            return sample(kind.type, field)
        case inspect.EnumType():
            return next(iter(kind.cls)).value
        case inspect.IntType() | inspect.FloatType() | inspect.BoolType():
            return 0
        case _:
            return "public" if field in PUBLIC else PLANTED


def sample_of(kind: object) -> Any:
    return sample(inspect.type_info(kind))


def troubles() -> list[dict[str, Any]]:
    """Return each kind of trouble with each subject."""
    names = {Subject.APP: "shop", Subject.MACHINE: "m1", Subject.UNIT: "web.service"}
    return [
        sample_of(Trouble) | {"id": PLANTED, "kind": kind, "subject": subject, "name": names.get(subject, PLANTED)}
        for kind in Kind
        for subject in Subject
    ]


def private_answer(verb: str) -> Any:
    answer = sample_of(get_type_hints(COMMANDS[verb].run)["return"])
    if verb == "troubles":
        answer["troubles"] = troubles()
    elif verb == "events":
        answer["rows"] = [sample_of(EventRow) | {"kind": kind} for kind in EVENT_KINDS]
        answer["rows"] += [sample_of(EventRow) | {"kind": kind, "cause": PLANTED} for kind in ("problem", "resolved")]
    elif verb == "cluster.operations":
        answer["operations"].append(sample_of(Operation) | {"kind": "rollout", "subject": "web.service"})
    return msgspec.to_builtins(answer)


def visit(address: str, error: Exception | None = None) -> tuple[int, str]:
    """Return the status and the body of the page's answer."""

    def ask_back(command: Command, then: Callable[[Any, BaseException | None], None]) -> None:
        then(None if error else private_answer(command.verb), error)

    control = Mock(ask_back=ask_back)
    path, _, query = address.partition("?")
    request = Mock(path=path, query=query)
    page = Page(Mock(), OverviewCache(control, lambda: 0.0), PublicViews(control, lambda: 0.0))
    PageRequest(page, request)._identified(True, None)
    status, body, *_ = request.answer.call_args.args
    return status, body.decode()


@pytest.mark.parametrize("address", PATHS)
def test_no_answer_has_a_planted_text(address: str) -> None:
    status, body = visit(address)
    assert status == 200 and ("public" in body or "web.service" in body)
    assert "payroll" not in body and "hunter2" not in body


@pytest.mark.parametrize("address", PATHS)
def test_no_error_has_a_planted_text(address: str) -> None:
    assert "payroll" not in visit(address, Failed(PLANTED))[1]


def test_every_trouble_is_listed_by_its_kind() -> None:
    shown = json.loads(visit("/ui/v1/call?verb=troubles")[1])["troubles"]
    assert len({trouble["id"] for trouble in shown}) == len(Kind) * len(Subject)
    summaries = {trouble["summary"] for trouble in shown}
    assert {"lost machine m1", "failed release of shop", "routing problem", "nearly full volume"} <= summaries
