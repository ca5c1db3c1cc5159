"""The plan names the single files that services have written, on voters and agents."""

from __future__ import annotations

import pytest

from argosy_core.rules.files.written import Written

from ...folders import SimFolders
from ...images.yard import Yard
from ..test_rights import CONTAINER, yard  # noqa: F401


def test_the_plan_names_the_copy_of_each_machine(yard: Yard, monkeypatch: pytest.MonkeyPatch) -> None:  # noqa: F811
    monkeypatch.setattr(
        SimFolders, "written", lambda _, owner, files, done: done([Written(one, owner, True) for one in files], None)
    )
    folder = yard.folder / "shop"
    folder.mkdir()
    (folder / "web.container").write_text(CONTAINER.format("x:1") + "[X-Argosy]\nFile=./app.ini,mount=rw\n")
    (folder / "app.ini").write_text("edited")
    plan = yard.run("app", "plan", folder).output
    assert all(f"app.ini: conflict: {machine} keeps" in plan for machine in ("m1", "a1")), plan
