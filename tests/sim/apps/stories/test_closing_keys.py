"""A plan names the keys that its files close to strangers."""

from __future__ import annotations

from .desk import open_desk

#: The exit status of a plan that has changes.
CHANGES = 1


def test_a_plan_names_only_the_keys_that_are_not_closed_yet(tmp_path):
    with open_desk(tmp_path) as desk:
        assert "closes /" not in desk.run("app deploy .")
        desk.edit("  worker:\n", "  worker:\n    x-argosy: {keys: ['/pay/ read']}\n")
        assert "worker closes /pay/ to all but the units that name them" in desk.run("app plan .", CHANGES)
        assert "worker closes /pay/ to" in desk.run("app deploy .")
        desk.edit("'/pay/ read'", "'/pay/ write', 'jobs read prefix'")
        assert "worker closes jobs... to" in desk.run("app plan .", CHANGES)

        (desk.folder / "a.service").write_text("[Service]\nExecStart=/bin/true\n[X-Argosy]\nKeys=/config read\n")
        assert "closes /config/ to" in desk.run("unit plan a.service", CHANGES)
