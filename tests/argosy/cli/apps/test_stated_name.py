"""A name that equals the folder's may still be stated by the project."""

from __future__ import annotations

from pathlib import Path

import pytest

from argosy.cli.apps.projects.stated_name import stated_name


@pytest.mark.parametrize(
    ("files", "is_stated"),
    [
        ({}, False),
        ({"compose.yaml": "volumes:\n  rows:\n    name: shop\n# name: shop\n"}, False),
        ({"compose.yaml": "name: ''\n"}, False),
        ({"compose.yaml": "services: !reset {}\n---\n'name': shop\n"}, True),
        ({"compose.yaml": '{\n\t"name": "shop"\n}'}, True),
        ({"docker-compose.override.yml": "name: shop\n"}, True),
        ({".env": "# COMPOSE_PROJECT_NAME=shop\nCOMPOSE_PROJECT_NAME=\nA=b\n"}, False),
        ({".env": 'A=b\r\nexport COMPOSE_PROJECT_NAME = "shop"\r\n'}, True),
        ({".env": "COMPOSE_FILE=compose.yaml:live.yaml\n", "live.yaml": "name: shop\n"}, True),
        ({"live.yaml": "name: shop\n"}, False),
    ],
)
def test_the_files_tell(tmp_path: Path, files: dict[str, str], is_stated: bool) -> None:
    folder = tmp_path / "shop"
    folder.mkdir()
    for name, text in ({"compose.yaml": "services: {}\n"} | files).items():
        (folder / name).write_text(text)
    assert stated_name("shop", folder / "compose.yaml") == ("shop" if is_stated else "")


def test_the_shell_and_named_files_state_names_too(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    main = tmp_path / "shop/compose.yaml"
    (tmp_path / "live.env").write_text("COMPOSE_PROJECT_NAME=shop\n")
    (tmp_path / "live.yaml").write_text("name: shop\n")
    assert stated_name("my_blog", main) == "my-blog"
    assert stated_name("shop", main, env_files=[tmp_path / "live.env"]) == "shop"
    assert stated_name("shop", main, [main, tmp_path / "live.yaml"]) == "shop"
    monkeypatch.setenv("COMPOSE_PROJECT_NAME", "shop")
    assert stated_name("shop", main) == "shop"
