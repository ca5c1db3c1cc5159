"""A restore fetches the images that its machines lack while it copies the volumes."""

from __future__ import annotations

import pytest

from kernel.errors import Failed

from ..apps.backups.repository import Repository
from ..apps.test_rights import deploy
from ..ports.images import RATE_LIMITED
from .test_takeover_images import WITH_DATA, pair  # noqa: F401 - a fixture

IMAGE = "r.test/db:1"


@pytest.fixture
def repository(pair, monkeypatch):  # noqa: F811
    """The backup of the live release, whose image its machine no longer has."""
    made = Repository(monkeypatch)
    made.connect(pair)
    assert not deploy(pair, "shop", {"db.container": WITH_DATA.format(IMAGE)})
    pair.fleet.data["m1"]["shop.data"] = b"rows"
    made.back_up()
    pair.engines["m1"].pulled.remove(IMAGE)
    return made


def watch(shell):
    """Return whether the machine had asked for the image, and had it, when each kind of command was first sent."""
    seen = {}
    shell.registry.requests.clear()

    def relay(verb, args):
        seen.setdefault(verb, (bool(shell.registry.requests), shell.engines["m1"].store.has(IMAGE)))
        return shell.ask(verb, args)

    shell.relay = relay
    return seen


@pytest.mark.parametrize("options", [(), ("--keep-release",)])
def test_the_image_of_an_unchanged_service_arrives_beside_the_data_and_before_the_stop(repository, options):
    repository.shell.registry.pull_s = 20.0
    seen = watch(repository.shell)
    repository.restore(*options)
    assert seen["volume.restore"] == (True, False)
    assert seen["app.restore-stop"] == (True, True)


def test_nothing_is_copied_or_stopped_without_the_image(repository):
    repository.shell.registry.refusal = RATE_LIMITED
    seen = watch(repository.shell)
    with pytest.raises(Failed, match="shop-db.service on m1: .*toomanyrequests.*no data was replaced"):
        repository.restore()
    assert not seen.keys() & {"volume.restore", "app.restore-stop"}
