"""The clone for a rehearsal gets the existing volumes that the release adds, if the caller may read them."""

from __future__ import annotations

from .site import container, release


def with_external_volume(site):
    """Returns a release of the shop that adds a volume of another application."""
    site.deploy({"web": container("Volume=wiki.files:/files", app="wiki")}, "wiki")
    site.write("wiki-web", "wiki.files", b"pages")
    site.deploy({"web": container()})
    return release({"web": container("Volume=wiki.files:/files:ro")})


def test_an_administrators_clone_gets_a_foreign_volume_and_is_restricted(site):
    record = site.clone(next_release=with_external_volume(site))
    assert site.data()["trial._external.wiki.files"] == b"pages" and record["is_restricted"]
    site.ask("app.remove", name="trial")
    assert (site.traces(), site.data()["wiki.files"]) == ([], b"pages")


def test_an_operators_clone_does_not_get_it(site):
    files = with_external_volume(site)
    site.token = site.ask("access.grant", name="ci", role="operator", applications=["shop"])["token"]
    made = site.ask("app.clone", name="shop", clone="trial", next_release=files)
    assert "only administrators may read it" in made["about_added"][0] and not made["record"].get("volumes")
