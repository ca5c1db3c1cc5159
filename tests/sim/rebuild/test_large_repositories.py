"""Listings that take longer than any timeout, and that outgrow a message."""

from __future__ import annotations

import pytest

from actors import volume_worker
from argosy.cli.session import _LISTING_VERBS
from argosy.control.table import COMMANDS
from argosy_core.rules.backups import listing_pages

from ..ports.volumes import SimVolumes
from .disaster import open_site
from .test_surprises import CONFIRM, _applications, _production, backups

__all__ = ["backups"]


def test_a_rebuild_reads_its_listing_page_by_page(backups, monkeypatch):
    with _production(backups):
        pass
    monkeypatch.setattr(listing_pages, "PAGE_BYTES", 1)
    with open_site("new", backups) as new:
        new.rebuild(CONFIRM)
        assert _applications(new) == ["shop"]


def test_a_listing_may_take_longer_than_a_request_to_its_machine(backups):
    call = SimVolumes.call
    with _production(backups) as old, pytest.MonkeyPatch.context() as patch:
        patch.setattr(volume_worker, "LIST_S", 2.0)
        patch.setattr(SimVolumes, "call", lambda port, *work: port._machine.later(5, lambda: call(port, *work)))
        assert len(old.ask("app.backups", name="shop")) == 1
        assert old.ask("host.repository-listings") == []


def test_the_verbs_that_wait_for_listings_exist():
    assert set(_LISTING_VERBS) <= COMMANDS.keys()
