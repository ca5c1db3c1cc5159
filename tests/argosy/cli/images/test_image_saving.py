"""``docker save`` of an image that was pulled for another platform than the engine's."""

from __future__ import annotations

from pathlib import Path

import pytest

from argosy.cli.images import docker

#: It answers as an engine with the containerd store, on which only linux/amd64 of an image was pulled.
_DOCKER = """#!/bin/sh
case "$*" in
version*) echo {api} ;;
*inspect*) echo linux/amd64 ;;
*--platform=linux/amd64*) printf archive ;;
*) echo "unable to create manifests file: NotFound" >&2; exit 1 ;;
esac
"""


def install(folder: Path, patch: pytest.MonkeyPatch, api: str) -> None:
    (folder / "docker").write_text(_DOCKER.format(api=api))
    (folder / "docker").chmod(0o755)
    patch.setenv("PATH", str(folder), prepend=":")


def test_the_platform_that_the_engine_has_is_saved(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    install(tmp_path, monkeypatch, "1.48")
    docker.save("nginx", tmp_path / "saved")
    assert (tmp_path / "saved").read_text() == "archive"


def test_an_older_engine_is_blamed_instead_of_the_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    install(tmp_path, monkeypatch, "1.47")
    with pytest.raises(docker.ImageError, match="^the engine cannot save nginx: unable to create manifests"):
        docker.save("nginx", tmp_path / "saved")
