"""What the step of a release asks the leader to write, besides the application's record."""

from __future__ import annotations

from types import SimpleNamespace

from argosy_core.rules.apps.records import AppRecord, Contents, Deployment, Part, PathConversion, Phase, Release
from argosy_core.rules.apps.releases import release
from argosy_core.rules.records import VolumePhase


def test_the_live_release_gets_the_volume_once_a_host_path_is_copied():
    converting = Release(2, "root", 1.0, {}, conversion=PathConversion("/srv/data", "m1", ""))
    work = Deployment(Phase.FETCHING, restores=("copy",), stopping_since=2.0)
    record = AppRecord((Release(1, "root", 0.0, {}, ended=0.5), converting), 1, work)
    old, new = (Contents({"shop-web.service": Part(text, text)}) for text in ("path", "volume"))
    copied = SimpleNamespace(phase=VolumePhase.DONE, is_held=False)
    step = release.step(record, release.Facts(new, old, {}, 3.0, {}, restores=[copied]))
    assert step.record.deployment.phase is Phase.ROLLING and step.replaces_live
