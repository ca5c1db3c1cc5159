"""What a Compose file restricts stays restricted, or gets a warning: ports, options of networks, and private keys."""

from __future__ import annotations

from typing import Any

import pytest

from argosy_core.rules.apps.deployed import Deployed
from argosy_core.rules.unitfile.container.private_keys import PRIVATE_KEYS_MAX, PrivateKey

from .projects import HOME, bind, lines, notes, project, spec, volume

BRIDGE = "com.docker.network.bridge."
LOOPBACK = {"driver_opts": {f"{BRIDGE}host_binding_ipv4": "127.0.0.1"}}
PORT = {"target": 80, "published": "8200"}
LIVE = {"shop-web.service": "[Container]\nImage=app:1\nPublishPort=8200:80\n"}
PEM = b"a chain of certificates\n" * 100 + b"-----BEGIN PRIVATE KEY-----\n"
CERTS = {"volumes": [bind("certs", "/certs", read_only=True)]}


def test_a_network_gives_its_address_to_the_ports_that_have_none() -> None:
    ports = [PORT, {"target": 81}, {"target": 82, "published": "82", "host_ip": "192.0.2.1"}]
    found = project({"web": {"ports": ports}}, networks={"default": LOOPBACK})
    assert {"PublishPort=127.0.0.1:8200:80", "PublishPort=127.0.0.1::81", "PublishPort=192.0.2.1:82:82"} <= lines(found)
    assert "8200, 81: published only on 127.0.0.1" in notes(found) and "tcp:8200" not in notes(found)


@pytest.mark.parametrize(
    ("other", "attachment", "is_bound"),
    [({}, None, False), ({"internal": True}, None, True), ({}, {"gw_priority": 1}, True)],
)
def test_the_network_with_the_default_route_decides(other: Any, attachment: Any, is_bound: bool) -> None:
    web = {"ports": [PORT], "networks": {"front": attachment, "back": None}}
    found = project({"web": web}, networks={"front": LOOPBACK, "back": other})
    assert ("PublishPort=127.0.0.1:8200:80" in lines(found)) == is_bound
    assert ("warning: web: ports: 8200: open on all addresses" in notes(found)) != is_bound


def test_ports_that_close_are_named_and_an_operator_is_not_locked_out() -> None:
    services = {"web": {"ports": [PORT]}}
    found = project(services, deployed=Deployed(LIVE), networks={"default": LOOPBACK})
    assert "warning: web: ports: 8200: published only on 127.0.0.1" in notes(found)
    found = project(services, deployed=Deployed(LIVE, keeps_rights=True), networks={"default": LOOPBACK})
    assert "PublishPort=8200:80" in lines(found) and "warning: web: ports: 8200: open on all" in notes(found)


@pytest.mark.parametrize(
    ("network", "level"),
    [
        ({"driver_opts": {f"{BRIDGE}enable_icc": "false"}}, "warning"),
        ({"driver_opts": {f"{BRIDGE}enable_icc": "true"}}, "note"),
        ({"driver_opts": {f"{BRIDGE}enable_ip_masquerade": 0}}, "warning"),
        ({"driver_opts": {f"{BRIDGE}host_binding_ipv4": "localhost"}}, "warning"),
        ({"driver_opts": {"of.a.later.engine": "1"}}, "warning"),
        ({"driver_opts": {"com.docker.network.driver.mtu": "1400"}}, "note"),
        ({"enable_ipv6": True}, "warning"),
    ],
)
def test_an_ignored_option_of_a_network_is_a_note_only_if_it_is_harmless(network: Any, level: str) -> None:
    assert f"{level}: : networks.default." in notes(project({"web": {}}, networks={"default": network}))


@pytest.mark.parametrize(
    ("web", "warning"),
    [
        ({"storage_opt": {"size": "1G"}}, "storage_opt: has no effect"),
        ({"volumes": [volume("media")]}, "volumes: the option noexec of the volume media"),
        (
            {"x-argosy": {"route": "a.test,port=80"}, "labels": {"traefik.http.routers.a.middlewares": "login"}},
            "labels: Traefik's middlewares",
        ),
    ],
)
def test_other_ignored_restrictions_get_warnings(web: Any, warning: str) -> None:
    media = {"driver_opts": {"type": "none", "o": "bind,noexec", "device": "/srv/media"}}
    assert f"warning: web: {warning}" in notes(project({"web": web}, volumes={"media": media}))


@pytest.mark.parametrize(("options", "is_read_only"), [("bind,ro", True), ("bind", False)])
def test_a_volume_that_binds_a_path_keeps_its_option_ro(options: str, is_read_only: bool) -> None:
    media = {"driver_opts": {"type": "none", "o": options, "device": "/srv/media"}}
    found = project({"web": {"volumes": [volume("media")]}}, volumes={"media": media})
    (line,) = (line for line in lines(found) if line.startswith("Volume=/srv/media:"))
    assert line.endswith(":ro") == is_read_only and "option ro" not in notes(found)


def test_keys_keep_a_chosen_owner_in_folders_secrets_and_single_files() -> None:
    files = {"certs/private.pem": PEM, "certs/public.pem": PEM, "certs/private.conf": b"x", "private": b"cookie"}
    web = {"volumes": [*CERTS["volumes"], bind("private", "/.erlang.cookie")], "secrets": [{"source": "tls"}]}
    found = project({"web": web}, files, secrets={"tls": {"file": f"{HOME}/certs/private.pem"}})
    paths = ("/certs/private.pem", "/.erlang.cookie", "/run/secrets/tls")
    assert spec(found).container.private_keys == [PrivateKey(path, "0600", 70, 71) for path in paths]
    assert "can read the private ./certs/private.conf;" in notes(found)


@pytest.mark.parametrize(
    ("web", "reader"),
    [
        ({"image": "postgres:15"}, "postgres"),
        ({"image": "postgres:15", "user": "5:6"}, "5:6"),
        ({"image": "nginx"}, "0"),
        ({"image": "linuxserver/nginx", "environment": {"PUID": "7"}}, "7"),
        ({"cap_drop": ["ALL"]}, "0"),
        ({}, ""),
    ],
)
def test_the_key_of_a_checkout_goes_to_the_services_user_or_is_named(web: Any, reader: str) -> None:
    found = project({"web": web | CERTS}, {"certs/own 100%$.key": b"x"})
    assert spec(found).container.private_keys == [
        PrivateKey("/certs/own 100%$.key", "0600", reader=reader, fallback="all")
    ]
    assert ("warning: web: volumes: all users of the container can read the key ./certs/own" in notes(found)) != bool(
        reader
    )


def test_a_key_that_is_imported_with_the_wrong_owner_is_named() -> None:
    found = project({"web": {"image": "postgres", "volumes": [bind("certs", "/certs")]}}, {"certs/own.key": PEM})
    assert "the user postgres may be unable to read the key ./certs/own.key" in notes(found)


def test_too_many_keys_still_deploy() -> None:
    found = project({"web": CERTS}, {f"certs/private{number}.key": PEM for number in range(PRIVATE_KEYS_MAX + 1)})
    assert len(spec(found).container.private_keys) == PRIVATE_KEYS_MAX and "private_keys_max" in notes(found)


def test_an_operators_checkout_does_not_change_the_keys_of_an_unconfined_service() -> None:
    line = 'PrivateKey={"path":"/certs/own.key","mode":"0600","uid":999}'
    live = Deployed({"shop-web.service": f"[Container]\nImage=app:1\nPrivileged=yes\n{line}\n"}, is_restricted=True)
    found = project({"web": CERTS}, {"certs/own.key": PEM}, deployed=live)
    assert [other for other in lines(found) if other.startswith("PrivateKey")] == [line]
