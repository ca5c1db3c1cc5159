"""A service whose image its registry has deleted."""

from __future__ import annotations

import pytest

from argosy_core.rules.causes import Cause
from argosy_core.rules.container.arguments import ContainerRun
from argosy_core.rules.images.manifest import digest_of
from argosy_core.rules.workloads import Empty, Failed

from ..files.site import until
from ..images.yard import Yard
from ..ports.processes import SimHandle
from .test_rights import CONTAINER, deploy, yard

__all__ = ["yard"]
FILES = {"web.container": CONTAINER.format("r.test/web:1") + "[Service]\nRestart=always\nRestartSec=1\n[Unit]\n"}
FILES["web.container"] += "StartLimitIntervalSec=0\n"


def test_the_doctor_and_the_deployment_name_pull(yard: Yard, monkeypatch: pytest.MonkeyPatch) -> None:
    old, run = digest_of(b"old"), SimHandle.run

    def without_old(handle: SimHandle, step: str, command: object) -> None:
        if isinstance(command, ContainerRun) and old in (image := command.source.image):
            handle._shim.emit(Failed(step, True, f"the registry lacks {image}", cause=Cause.IMAGE_DELETED))
            handle._shim.emit(Empty())
        else:
            run(handle, step, command)

    yard.fleet.has_engines = True
    yard.engines["m1"].registry = {"r.test/web:1": old}
    assert not deploy(yard, "shop", FILES)
    yard.engines["m1"].registry = {"r.test/web:1": digest_of(b"new")}
    monkeypatch.setattr(SimHandle, "run", without_old)
    yard.ask("unit.restart", {"units": ["shop-web"], "no_block": True})
    until(yard, lambda: "argosy app deploy PATH --name shop --pull" in yard.run("doctor").output)
    assert "deploy with --pull" in deploy(yard, "shop", FILES)
    assert not deploy(yard, "shop", FILES, "--pull")
