"""The file of a secret that others cannot read stays so, if the service's user is known."""

from __future__ import annotations

from typing import Any

import pytest

from argosy_core.rules.unitfile.container.private_keys import PrivateKey

from .projects import HOME, notes, project, spec


def translated(keys: dict[str, Any], file: str = "own.txt") -> tuple[list[PrivateKey], str]:
    service = {"secrets": [{"source": "master"}]} | keys
    found = project({"web": service}, {file: b"swordfish"}, secrets={"master": {"file": f"{HOME}/{file}"}})
    container = spec(found).container
    assert container is not None
    return container.private_keys, notes(found)


@pytest.mark.parametrize(
    ("keys", "reader"), [({"user": "1000"}, "1000"), ({"user": "root"}, "0"), ({"image": "postgres:17"}, "postgres")]
)
def test_it_keeps_its_mode_for_a_known_user(keys: dict[str, Any], reader: str) -> None:
    protected, said = translated(keys)
    assert protected == [PrivateKey("/run/secrets/master", "0600", reader=reader, fallback="all")]
    assert "can read the private" not in said


@pytest.mark.parametrize("image", ["app:1", "nginx:1"])
def test_an_image_that_may_change_its_user_can_still_read_it(image: str) -> None:
    protected, said = translated({"image": image})
    assert protected == [PrivateKey("/run/secrets/master", "0600", fallback="all")]
    assert "can read the private ./own.txt; if the image sets no USER" in said


def test_a_public_file_and_a_stated_mode_stay_as_they_are() -> None:
    assert translated({"user": "1000"}, "public.txt")[0] == []
    assert translated({"user": "1000", "secrets": [{"source": "master", "mode": "0444"}]})[0] == []
