"""The plan and the doctor name the services that several applications have in one network."""

from __future__ import annotations

from .test_rights import yard

__all__ = ["yard"]

#: The simulated machines have no private network, so the services have no instances.
SERVICE = "[X-Argosy]\nReplicas=0\n[Container]\nImage=r.test/db:1\n"


def test_names_that_two_applications_claim_are_reported_until_one_is_renamed(yard):
    def run(verb, name, service):
        folder = yard.folder / f"{verb}-{name}-{service}"
        folder.mkdir()
        (folder / "proxy.network").write_text("[Network]\n[X-Argosy]\nExternal=yes\n")
        (folder / f"{service}@.container").write_text(SERVICE + "Network=proxy.network\n")
        (folder / "cache@.container").write_text(SERVICE)
        done = yard.run("app", verb, folder, "--name", name)
        assert done.exit_code == (1 if verb == "plan" else 0), done.output
        return done.output

    def problems():
        return [row["summary"] for row in yard.ask("doctor", {})["problems"] if row["id"] == "shared-names/proxy"]

    assert "shares names" not in run("deploy", "one", "db") + run("deploy", "three", "api")
    assert problems() == []
    for verb in ("plan", "deploy"):
        assert "in the network proxy, two shares names with one: db;" in run(verb, "two", "db")
    assert problems() == ["in the network proxy, one, two have the same names: db"]
    assert "shares names" not in run("deploy", "two", "store")
    assert problems() == []
