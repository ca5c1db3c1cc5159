"""The page of metrics is rendered in short turns."""

from __future__ import annotations

import asyncio
from itertools import count

import pytest

from argosy.gateway import scrapes
from metrics.exporter import Exporter
from metrics.sample import Sample

NAMES = ["argosy_raft_term", "argosy_raft_commit_index", "argosy_store_leases"]


class Scrape(asyncio.Future):
    def __init__(self, server: scrapes.Scrapes) -> None:
        super().__init__()
        server.answer(self)

    def answer(self, status: int, body: bytes, _: str) -> None:
        self.set_result((status, body))


def samples(value: float) -> list[Sample]:
    return [Sample(name, value) for name in NAMES]


def page(value: float) -> tuple[int, bytes]:
    return 200, Exporter(lambda: samples(value)).render()


def test_requests_that_arrive_during_a_page_share_the_next(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(scrapes, "TURN_S", 0.0)
    values = count()

    async def scrape() -> None:
        server = scrapes.Scrapes(Exporter(lambda: samples(next(values))))
        first, later = Scrape(server), []
        for _ in NAMES:
            await asyncio.sleep(0)
            assert not first.done()
            later.append(Scrape(server))
        assert await asyncio.gather(first, *later) == [page(0), page(1), page(1), page(1)]

    asyncio.run(scrape())


def test_a_failed_page_does_not_hold_up_the_next() -> None:
    divisors = count()

    async def scrape() -> None:
        server = scrapes.Scrapes(Exporter(lambda: samples(1 / next(divisors))))
        failed, second = await asyncio.gather(Scrape(server), Scrape(server))
        assert failed[0] == 500 and second == page(1)

    asyncio.run(scrape())
