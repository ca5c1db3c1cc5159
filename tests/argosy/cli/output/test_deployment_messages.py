"""The notes and warnings of a deployment say each thing once, and only where it is true."""

from __future__ import annotations

import click
import pytest
from click.testing import CliRunner

from argosy.cli.apps import progress
from argosy.cli.session import ClientSession
from argosy_core.rules.apps.notes import merged
from argosy_core.rules.apps.project import Note

from .test_following import answer_with, status


def test_a_note_names_all_the_services_that_it_concerns():
    notes = [Note("web", "restarts"), Note("db", "is slow", True), Note("worker", "restarts")]
    assert [note.line for note in merged(notes)] == ["note: web, worker: restarts", "warning: db: is slow"]


@pytest.mark.parametrize("has_init", [False, True])
def test_only_a_service_without_an_init_process_is_advised_to_add_one(monkeypatch, has_init):
    stopping = status(ended=2.0) | {"instances": [{"unit": "shop-web.service", "sub": "stop-sigterm", "since_s": 7.0}]}
    text = f"[Container]\nImage=r.test/web:1\nRunInit={str(has_init).lower()}\n"
    answer_with(monkeypatch, {"unit.cat": text}, "app.status", iter([stopping]))
    command = click.Command("follow", callback=lambda: progress.follow(ClientSession(), "shop", 3, is_quiet=True))
    said = CliRunner().invoke(command, catch_exceptions=False).stderr
    assert "stop_grace_period" in said and ("init: true" in said) != has_init


@pytest.mark.parametrize(("since_s", "is_warned"), [(330.0, False), (597.0, True)])
def test_a_kill_is_announced_only_near_the_end_of_the_grace_period(monkeypatch, since_s, is_warned):
    instance = {"unit": "shop-web.service", "sub": "stop-sigterm", "since_s": since_s}
    text = "[Container]\nImage=r.test/web:1\nStopTimeout=600\n"
    answer_with(monkeypatch, {"unit.cat": text}, "app.status", iter([status(ended=2.0) | {"instances": [instance]}]))
    command = click.Command("follow", callback=lambda: progress.follow(ClientSession(), "shop", 3, is_quiet=True))
    assert ("will be killed" in CliRunner().invoke(command, catch_exceptions=False).stderr) == is_warned
