"""Changes are described with the keys that the author has written, and without private values."""

from __future__ import annotations

import pytest

from argosy_core.rules.apps.differences import Version, describe
from argosy_core.rules.apps.service_names import ServiceNames
from argosy_core.rules.unitfile.container.engine_keys import ROWS

from ..compose.projects import project

QUICK = {"test": ["CMD", "true"], "interval": "10s", "timeout": "5s", "retries": 5}
SLOW = QUICK | {"interval": "2m"}
MONITORED = {"restart": "always", "deploy": {"update_config": {"monitor": "2s"}}}


def phrases(old, new, is_compose=True):
    return "; ".join(
        describe(ServiceNames("shop", {}), Version("shop", old, is_compose), Version("shop", new, is_compose))
    )


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ({}, {"image": "app:2"}, "image app:1 -> app:2"),
        (
            {"environment": {"A": "1 B=2", "C": "3"}},
            {"environment": {"A": "4 D=5"}},
            "environment A changed, C removed",
        ),
        ({}, {"environment": dict.fromkeys("ABCDEFG", "1")}, "environment A, B, C, D, E and 2 more added"),
        ({"command": ["serve", "a"]}, {"command": ["serve", "b"]}, "command changed"),
        ({}, {"ports": [{"target": 80, "published": "81", "protocol": "tcp"}]}, "ports 81:80 added"),
        ({}, {"volumes": [{"type": "bind", "source": "/srv/a", "target": "/a"}]}, "volumes /a added"),
        ({}, {"healthcheck": {"test": ["CMD", "true"], "interval": "5s"}}, "healthcheck added"),
        ({"healthcheck": QUICK}, {"healthcheck": QUICK | {"interval": "60s"}}, "healthcheck changed"),
        ({"healthcheck": QUICK} | MONITORED, {"healthcheck": SLOW} | MONITORED, "healthcheck changed"),
        ({"healthcheck": SLOW, "restart": "always"}, {"healthcheck": SLOW} | MONITORED, "deploy.update_config added"),
        ({"mem_limit": "67108864"}, {"mem_limit": "134217728"}, "mem_limit changed"),
        ({}, {"mem_reservation": "67108864"}, "mem_reservation added"),
        ({"restart": "always"}, {}, "restart removed"),
        ({"labels": {"a": "1"}}, {"labels": {"a": "2"}, "init": True}, "init added; labels a changed"),
        ({"x-argosy": {"route": "a.test,port=1"}}, {"x-argosy": {"route": "a.test,port=2"}}, "route a.test changed"),
    ],
)
def test_a_change_of_a_compose_file(old, new, expected):
    assert phrases(*(project({"web": keys}).files["web.container"] for keys in (old, new))) == expected


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("[Container]\nImage=app:1\nImage=app:1@sha256:{}\n", "image app:1 has a new digest"),
        ("[Container]\nImage=web.build\nImage=argosy.localhost/web@sha256:{}\n", "image rebuilt"),
        ("[Container]\nImage=a.image\n[Image a.image]\nImage=app:{}\nImage=app@sha256:0\n", "image app:1 -> app:2"),
        ("[X-Argosy]\nFileVersion=nginx.conf shop/{}\n", "file nginx.conf changed"),
        ("[Container]\nSecret=shop.key\n[X-Argosy]\nSecretVersion=shop.key@{}\n", "secret key changed"),
        ("[X-Argosy]\nSecretVersion=shop.key@{}\n", "secret key changed"),
        ("[Service]\nExecStart=/bin/serve {}\n", "ExecStart changed"),
        ("[Service]\nEnvironment=A=0 B={}\n", "Environment B changed"),
        ("# restarts with shop-db@.service {}\n", "restarts with db"),
        ("# comment {}\n", "its unit file changed"),
    ],
)
def test_a_change_of_a_unit_file_or_of_what_it_pins(text, expected):
    assert phrases(text.format(1), text.format(2), is_compose=False) == expected


@pytest.mark.parametrize("key", ROWS)
def test_every_key_of_the_engine_is_described_by_its_compose_key(key):
    described = phrases("", f"[Container]\n{key}=1\n")
    assert key not in described, "add it to _TRANSLATIONS in argosy_core/rules/apps/differences.py"
