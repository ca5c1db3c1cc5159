"""The release of Debian that an image gets, and its sources."""

from __future__ import annotations

import pytest

from argosy.drivers.os_image import mirrors
from argosy.drivers.os_image.mirrors import Source


def sources(suite: str) -> list[Source]:
    return [Source("file:/debian", suite, "main"), Source("file:/security", f"{suite}-security", "main")]


def test_the_default_stays_12_wherever_apt_offers_it() -> None:
    assert mirrors.default_release(sources("bookworm")) == 12
    assert mirrors.default_release(sources("trixie") + sources("bookworm")) == 12
    assert mirrors.default_release(sources("trixie") + sources("bookworm")[1:]) == 13


@pytest.mark.parametrize(("here", "release", "suite"), [("bookworm", 13, "trixie"), ("trixie", 12, "bookworm")])
def test_the_other_release_comes_from_the_same_mirrors(here: str, release: int, suite: str) -> None:
    backports = Source("file:/debian", f"{here}-backports", "main")
    assert mirrors.of_release(release, [*sources(here), backports]) == sources(suite)


def test_a_release_that_apt_offers_keeps_its_own_sources() -> None:
    snapshot = [Source("file:/snapshot", "trixie", "main")]
    assert mirrors.of_release(13, sources("bookworm") + snapshot) == snapshot
