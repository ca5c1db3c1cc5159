"""Which services heal, and which are never stopped for starting slowly."""

from __future__ import annotations

import json
from typing import Any

import pytest

from argosy_core.rules.apps.choices import Choice, Kind
from argosy_core.rules.apps.project import Project, ProjectError
from argosy_core.rules.compose.source import Source
from argosy_core.rules.compose.translation import translate
from argosy_core.rules.unitfile import dialect, parser

from .projects import HOME, IMAGE, MemoryDisk, lines, notes, project, refusal

HEALS = "HealthOnFailure=heal"
OVERLAY = {"networks": {"back": {"driver": "overlay", "name": "shop_back"}}}


def translated(web: dict[str, Any], sections: dict[str, Any], **source: Any) -> Project:
    config = json.dumps({"name": "shop", "services": {"web": IMAGE | web}, **sections}).encode()
    return translate(Source("compose.yaml", HOME, config, MemoryDisk({}), **source))


@pytest.mark.parametrize(("sections", "kind"), [({}, "compose"), (OVERLAY, "stack")])
@pytest.mark.parametrize("wish", [None, False, True])
def test_the_key_overrides_the_default_of_a_kind_and_keeps_the_kind(sections, kind, wish):
    found = translated({} if wish is None else {"x-argosy": {"heal": wish}}, sections)
    heals = kind == "stack" if wish is None else wish
    assert found.reading.kind == kind
    assert (HEALS in lines(found)) == ("is replaced when it becomes unhealthy" in notes(found)) == heals


def test_the_option_is_stored_and_names_a_service():
    found = translated({}, {}, choices=[Choice(Kind.HEALING, "web")])
    assert {HEALS, "Choice=healing web"} <= lines(found)
    with pytest.raises(ProjectError, match="'wbe': there is no such service; there are web"):
        translated({}, {}, choices=[Choice(Kind.HEALING, "wbe")])


def test_nothing_heals_until_all_machines_can_read_the_key():
    assert HEALS not in lines(translated({}, OVERLAY, version="0.6.0"))
    with pytest.raises(ProjectError, match="finish the upgrade first"):
        translated({"x-argosy": {"heal": True}}, {}, version="0.6.0")


@pytest.mark.parametrize(
    ("web", "why"),
    [
        ({"healthcheck": {"disable": True}}, "needs a health check"),
        ({"deploy": {"mode": "replicated-job"}}, "only long-running services heal"),
    ],
)
def test_what_cannot_heal_is_refused_only_if_it_asks(web, why):
    assert HEALS not in lines(translated(web, OVERLAY))
    assert why in refusal({"web": web | {"x-argosy": {"heal": True}}})


def test_the_key_is_a_switch():
    assert "expected 'heal: true'" in refusal({"web": {"x-argosy": {"heal": "always"}}})


def is_patient(text: str) -> bool:
    return parser.load("shop-db.service", dialect.marked(f"{text}[X-Argosy]\nApplication=shop\n"))[0].is_compose_service


@pytest.mark.parametrize(
    "check",
    [
        {},
        {"interval": "5m"},
        {"test": ["CMD", "true"]},
        {"test": ["CMD-SHELL", "true"], "interval": "100ms", "timeout": "1.1s", "retries": 99, "start_period": "1m"},
        {"test": ["CMD", "true"], "retries": 5000},
    ],
)
def test_a_translated_timeout_is_told_from_one_that_a_person_wrote(check):
    web = {"depends_on": {"db": {"condition": "service_healthy"}}}
    text = project({"db": {"healthcheck": check, "network_mode": "none"}, "web": web}).files["db.container"]
    assert is_patient(text)
    assert not is_patient(f"{text}[Service]\nTimeoutStartSec=90s\n")


def test_a_stored_file_of_an_earlier_version_is_recognized_until_it_is_edited():
    stored = (
        '[Container]\nImage=app:1\nHealthCmd=["CMD", "true"]\nHealthInterval=10s\nHealthTimeout=5s\nNotify=healthy\n'
        "PidsLimit=-1\n\n[Service]\nTimeoutStartSec=90s\n"
    )
    assert is_patient(stored)
    assert not is_patient(stored.replace("90s", "120s"))
    assert not is_patient(stored.replace("PidsLimit=-1\n", ""))
    assert not is_patient(stored.replace('["CMD", "true"]', "true"))
