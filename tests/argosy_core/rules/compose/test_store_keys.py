"""``x-argosy.keys``, and which containers get the store on their own loopback."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from actors.unit.drivers import has_own_listener
from argosy_core.rules.compose.model import Extension
from argosy_core.rules.compose.widened_keys import widenings
from argosy_core.rules.container.arguments import ContainerRun, EngineNetwork, Networking
from argosy_core.rules.container.connection import with_store
from argosy_core.rules.unit_identity import KEYS_MAX, KeyRight, about_wildcards
from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.container.store_access import wants_listener
from argosy_core.rules.unitfile.directives.limits import ENTRIES_MAX

from .projects import notes, project, refusal, spec

KEYS = {"x-argosy": {"keys": ["/config/ read", "/services/100% write"]}}
MENTION = {"command": ["sh", "-c", "curl $ARGOSY_ENDPOINT/v2/keys/config"]}


def test_a_service_gets_its_keys_and_learns_where_they_are_missing():
    found = project({"web": KEYS | MENTION})
    assert spec(found).keys == [KeyRight("/config"), KeyRight("/services/100%", may_write=True)]
    assert wants_listener(spec(found))
    assert "'app backup' does not save them" in notes(found) and "cannot reach the store" not in notes(found)


@pytest.mark.parametrize(
    ("service", "is_warned"),
    [
        (MENTION, True),
        ({"healthcheck": {"test": ["CMD-SHELL", "curl $ARGOSY_ENDPOINT/health"]}}, True),
        (MENTION | {"network_mode": "host"}, False),
        (MENTION | {"environment": {"ARGOSY_ENDPOINT": "https://10.0.0.1:4443"}}, False),
        ({}, False),
    ],
)
def test_the_plan_names_the_key_for_a_service_that_cannot_reach_the_store(service, is_warned):
    assert ("x-argosy: {keys:" in notes(project({"web": service}))) is is_warned


@pytest.mark.parametrize("more", [{"network_mode": "host"}, {"environment": {"ARGOSY_ENDPOINT": "https://a.test"}}])
def test_a_service_with_another_way_to_the_store_keeps_that(more):
    found = project({"web": KEYS | more})
    assert not wants_listener(spec(found))
    assert ("turns the keys off" in notes(found)) is ("environment" in more)


@pytest.mark.parametrize("is_internal", [False, True])
def test_a_listener_on_docker0_wins_only_if_the_container_has_a_route_to_it(is_internal):
    found = project({"web": KEYS | {"networks": {"back": {}}}}, networks={"back": {"internal": is_internal}})
    here = SimpleNamespace(enters_containers=True, container_endpoint="http://172.17.0.1:4001")
    assert has_own_listener(spec(found), here) is is_internal


def test_a_container_keeps_its_name_on_a_network_of_the_engine():
    networking = Networking(joined=(EngineNetwork("legacy", ("alias",)),))
    run = ContainerRun({"HostConfig": {}, "Env": []}, None, "named", networking=networking)
    assert with_store(run).networking.joined == (EngineNetwork("legacy", ("alias", "named")),)


@pytest.mark.parametrize(
    ("services", "words"),
    [
        ({"web": {"x-argosy": {"keys": ["/config/"]}}}, "is not KEY read or KEY write"),
        ({"web": {"x-argosy": {"keys": {"/config/": "read"}}}}, "web.x-argosy.keys: expected a value like 'keys: "),
        ({"web": {"x-argosy": {"keys": ["/_argosy/ read"]}}}, "Argosy's own"),
        ({"web": KEYS, "sidecar": {"network_mode": "service:web"}}, "would share the keys"),
        ({"web": KEYS | {"runtime": "runsc"}}, "inside the runtime runsc"),
    ],
)
def test_keys_that_cannot_work_are_refused(services, words):
    error = refusal(services)
    assert "services.web.x-argosy.keys" in error and words in error


@pytest.mark.parametrize(
    ("written", "resolved", "is_warned"),
    [
        ("/t/${S} read", "/t/ read", True),
        ("/t/$S read", "/t/ read", True),
        ("/t/${S:-${T}} read", "/t/ read", True),
        ("${S}/ write", "/ write", True),
        ("/a read, /${A}/${S}${T} read", "/a read, /shop/ read", True),
        ("t-${S} read prefix", "t- read prefix", True),
        ("/t/${S} read", "/t/live read", False),
        ("/t/${S} read", "/t/live/ read", False),
        ("/${A}/${S} read", "/shop/live read", False),
        ("/t-${S} read", "/t- read", False),
        ("${S}/t/ read", "/t/ read", False),
        ("/t/$$S read", "/t/$S read", False),
        ("${ALL}", "/t/ read", False),
        ("/t/ read", "/t/ read", False),
    ],
)
def test_an_empty_variable_at_the_end_widens_an_entry(written, resolved, is_warned):
    assert len(list(widenings([written], [resolved]))) == is_warned


def test_a_star_in_a_name_leads_to_the_form_for_a_prefix():
    assert "write 'traefik read prefix' for" in about_wildcards([KeyRight("traefik*")])[0]


def test_a_star_is_no_wildcard():
    advice = "/config/* names a key with a literal *; write /config/ for"
    _, warnings = parser.load("a.service", "[Service]\nExecStart=/bin/true\n[X-Argosy]\nKeys=/config/* read\n")
    assert advice in "".join(warnings)


@pytest.mark.parametrize("key", Extension.__struct_fields__)
def test_a_wrong_type_in_the_extension_names_its_service(key):
    assert "services.web.x-argosy" in refusal({"web": {"x-argosy": {key: {"a": "b"}}}})


@pytest.mark.parametrize("count", [KEYS_MAX + 1, ENTRIES_MAX + 1])
@pytest.mark.parametrize("is_one_text", [False, True])
def test_too_many_keys_are_refused_with_their_own_limit(count, is_one_text):
    entries = [f"/k{number} read" for number in range(count)]
    message = refusal({"web": {"x-argosy": {"keys": ", ".join(entries) if is_one_text else entries}}})
    assert f"keys_max: a unit has at most {KEYS_MAX} entries" in message and "entries_max" not in message


def test_the_most_keys_are_accepted():
    entries = [f"/k{number} read" for number in range(KEYS_MAX)]
    assert len(spec(project({"web": {"x-argosy": {"keys": entries}}})).keys) == KEYS_MAX
