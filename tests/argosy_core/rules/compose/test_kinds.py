"""Whether a file is read as Compose or as Swarm reads it, and that an application keeps that."""

from __future__ import annotations

import pytest

from argosy_core.rules.apps.deployed import Deployed
from argosy_core.rules.apps.records import Reading

from .projects import notes, project, spec

OVERLAY = {"networks": {"default": {"driver": "overlay"}}}
PLACED = {"deploy": {"placement": {"constraints": ["node.hostname == m1"]}}}
EXTERNAL = {"secrets": {"smtp": {"external": True, "name": "smtp"}}}
TEMPLATE = "{{ .Service.Name }} is down"
TEMPLATED = {"environment": {"MESSAGE": TEMPLATE}}
KEPT_UP = {"restart": "unless-stopped"}


@pytest.mark.parametrize(
    ("services", "top", "restart", "said"),
    [
        ({"web": {}}, {}, "no", ""),
        ({"web": {}}, OVERLAY, "always", "a Swarm stack, because of the overlay network default"),
        ({"web": {}, "db": KEPT_UP}, OVERLAY, "on-failure", "either a Compose file or a Swarm stack"),
        (
            {"web": PLACED},
            {},
            "on-failure",
            "either a Compose file or a Swarm stack, because of deploy.placement in web",
        ),
        ({"web": {"secrets": [{"source": "smtp"}]}}, EXTERNAL, "on-failure", "either a Compose file or a Swarm stack"),
        ({"web": PLACED, "db": KEPT_UP}, {}, "no", "a Compose file, because of restart in db"),
        ({"web": {"deploy": {"restart_policy": {"condition": "none"}}}}, OVERLAY, "no", ""),
        ({"web": {"deploy": {"mode": "replicated-job"}}}, OVERLAY, "on-failure", "a Swarm stack"),
        ({"web": {}}, {"x-argosy": {"kind": "stack"}}, "always", ""),
        ({"web": {}}, {"x-argosy": {"kind": "compose"}, **OVERLAY}, "no", ""),
    ],
)
def test_the_plan_says_what_it_assumed_of_a_new_file_and_how_to_change_that(services, top, restart, said):
    found = project(services, **top)
    assert spec(found).restart == restart
    assert f"assumed to be {said}" in notes(found) if said else "assumed" not in notes(found)
    assert ("add 'x-argosy: {kind: " in notes(found)) == bool(said)


@pytest.mark.parametrize(("more", "message"), [({}, "shop_web is down"), (KEPT_UP, TEMPLATE)])
def test_variables_stay_if_the_file_has_a_key_that_only_compose_uses(more, message):
    found = project({"web": TEMPLATED | more})
    assert spec(found).container.environment["MESSAGE"] == message
    assert ("are replaced" in notes(found)) == (not more) and "templates such as" in notes(found)


def unit(restart, message=""):
    return f'[Container]\nImage=app:1\nEnvironment="MESSAGE={message}"\n[Service]\nRestart={restart}\n'


@pytest.mark.parametrize(
    ("first", "top", "then", "restart"),
    [
        ({"web": {}}, {}, {"web": PLACED}, "no"),
        ({"web": PLACED}, {}, {"web": {}, "db": KEPT_UP}, "on-failure"),
        ({"web": {}}, OVERLAY, {"web": {}, "db": KEPT_UP}, "always"),
        ({"web": {}}, {"x-argosy": {"kind": "stack"}}, {"web": {}}, "always"),
    ],
)
def test_an_edit_does_not_change_the_kind(first, top, then, restart):
    deployed = Deployed({}, project(first, **top).reading)
    assert spec(project(then, deployed=deployed)).restart == restart
    assert spec(project(then, deployed=deployed, **{"x-argosy": {"kind": "compose"}})).restart == "no"


@pytest.mark.parametrize(
    ("first", "then", "message"),
    [
        (TEMPLATED, TEMPLATED | KEPT_UP, "shop_web is down"),
        (TEMPLATED | KEPT_UP, TEMPLATED, TEMPLATE),
        (PLACED, TEMPLATED | KEPT_UP, TEMPLATE),
        ({}, TEMPLATED, TEMPLATE),
    ],
)
def test_an_edit_does_not_change_what_happens_to_templates(first, then, message):
    found = project({"web": then}, deployed=Deployed({}, project({"web": first}).reading))
    assert spec(found).container.environment["MESSAGE"] == message


@pytest.mark.parametrize(
    ("service", "top", "text", "has_checkout", "kind"),
    [
        (PLACED, {}, unit("no"), False, "compose"),  # by 0.3.0
        ({}, OVERLAY, unit("no"), False, "compose"),
        (TEMPLATED | KEPT_UP, {}, unit("always", TEMPLATE), False, "compose"),
        (KEPT_UP, OVERLAY, unit("always"), False, "compose"),
        (PLACED, {}, unit("always"), True, "stack"),  # by 0.4.0
        (TEMPLATED | KEPT_UP, {}, unit("always", "shop_web is down"), True, "stack"),
        (KEPT_UP, OVERLAY, unit("always"), True, "stack"),
        (PLACED | KEPT_UP, {}, unit("always"), True, "compose"),
        ({}, {}, unit("always"), True, "compose"),  # its 'restart' has just been removed
        (TEMPLATED | KEPT_UP, {}, unit("always", "another text"), True, "compose"),  # the template is new
        (TEMPLATED | KEPT_UP, {}, unit("always", "something is down"), False, "compose"),
        ({"environment": {"MESSAGE": "{{.Node.Hostname}}"}} | KEPT_UP, {}, unit("always", "%H"), True, "stack"),
        ({"environment": {"MESSAGE": "{{.Node.Hostname}}"}} | KEPT_UP, {}, unit("always", "m1"), True, "compose"),
        (PLACED, {}, unit("always"), False, "compose"),  # of 0.3.0, and its 'restart' has just been removed
        (PLACED, {}, unit("on-failure"), True, "either"),  # a leader of 0.4.0 has dropped the record
    ],
)
def test_the_units_tell_the_kind_that_an_earlier_release_chose(service, top, text, has_checkout, kind):
    found = project({"web": service}, deployed=Deployed({"shop-web.service": text}, None, has_checkout), **top)
    assert found.reading.kind == kind


def test_a_record_of_a_later_release_is_no_error():
    assert project({"web": {}}, deployed=Deployed({}, Reading("newer", "9.0.0"))).reading.kind == "compose"
