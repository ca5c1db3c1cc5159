"""A host's configuration: flags override variables, which override the file; all problems are reported at once."""

from __future__ import annotations

import socket
from pathlib import Path
from typing import Any

import pytest

from argosy.host.config import KEYS, ConfigError, HostConfig, load, parse_metadata, split_address

ENOUGH = {"name": "m1", "data-dir": "/data"}


def _file(tmp_path: Path, text: str) -> str:
    path = tmp_path / "host.toml"
    path.write_text(text)
    return str(path)


def _problems(path: str | None, flags: dict[str, Any]) -> list[str]:
    with pytest.raises(ConfigError) as caught:
        load(path, flags)
    return caught.value.problems


#: Per key: TOML, variable, flag, each with the value that it stands for.
FORMS: dict[str, tuple[tuple[str, Any], tuple[str, Any], tuple[Any, Any]]] = {
    "name": (('"a"', "a"), ("b", "b"), ("c", "c")),
    "data-dir": (('"/a"', "/a"), ("/b", "/b"), ("/c", "/c")),
    "transport": (('"1.1.1.1:1"', "1.1.1.1:1"), ("1.1.1.1:2", "1.1.1.1:2"), ("1.1.1.1:3", "1.1.1.1:3")),
    "client": (
        ('["127.0.0.1:1", "docker0:2"]', ["127.0.0.1:1", "docker0:2"]),
        ("127.0.0.1:3,127.0.0.1:4", ["127.0.0.1:3", "127.0.0.1:4"]),
        (("127.0.0.1:5",), ["127.0.0.1:5"]),
    ),
    "grpc": (('"127.0.0.1:1"', "127.0.0.1:1"), ("127.0.0.1:2", "127.0.0.1:2"), ("127.0.0.1:3", "127.0.0.1:3")),
    "bootstrap": (("true", True), ("yes", True), (True, True)),
    "join": (('["h:1"]', ["h:1"]), ("h:2,h:3", ["h:2", "h:3"]), (["h:4"], ["h:4"])),
    "metadata": (('{ z = "a" }', {"z": "a"}), ("z=b,y=c", {"z": "b", "y": "c"}), ({"z": "d"}, {"z": "d"})),
    "role": (('"agent"', "agent"), ("voter", "voter"), ("agent", "agent")),
    "insecure": (("true", True), ("1", True), (True, True)),
    "advertise": (('"a"', "a"), ("b", "b"), ("c", "c")),
    "public-address": (('"192.0.2.1"', "192.0.2.1"), ("192.0.2.2", "192.0.2.2"), ("2001:db8:0::3", "2001:db8::3")),
    "resync": (("true", True), ("1", True), (True, True)),
    "slot-devices": (
        ('["/dev/a", "/dev/b"]', ["/dev/a", "/dev/b"]),
        ("/dev/c,/dev/d", ["/dev/c", "/dev/d"]),
        (("/dev/e", "/dev/f"), ["/dev/e", "/dev/f"]),
    ),
    "locksmith-clients": (("true", True), ("1", True), (True, True)),
    "seal-keys": (('"no"', "no"), ("auto", "auto"), ("no", "no")),
    "store": (('"etcd://a:1"', "etcd://a:1"), ("etcd://b:1/x", "etcd://b:1/x"), ("etcd://c:1", "etcd://c:1")),
    **dict.fromkeys(
        ("store-ca", "store-certificate", "store-key", "store-user", "store-password"),
        (('"/a"', "/a"), ("/b", "/b"), ("/c", "/c")),
    ),
    "client-tls": (('["a:1"]', ["a:1"]), ("b:1,c:1", ["b:1", "c:1"]), (("d:1",), ["d:1"])),
    "tls-name": (('["a"]', ["a"]), ("b,c", ["b", "c"]), (("d",), ["d"])),
    "tls-client-required": (("false", False), ("no", False), (False, False)),
    **dict.fromkeys(
        ("tls-certificate", "tls-key", "tls-client-ca", "tls-crl"), (('"/a"', "/a"), ("/b", "/b"), ("/c", "/c"))
    ),
    "supervisor": (('"systemd"', "systemd"), ("auto", "auto"), ("built-in", "built-in")),
    "open-keys": (("false", False), ("no", False), (False, False)),
    **dict.fromkeys(("ingress-http", "ingress-https"), (('":1"', ":1"), ("[::1]:2", "[::1]:2"), (":3", ":3"))),
    "dns": (('"127.0.0.1:1"', "127.0.0.1:1"), ("127.0.0.1:2", "127.0.0.1:2"), ("127.0.0.1:3", "127.0.0.1:3")),
    "dns-forward": (('["10.0.0.1"]', ["10.0.0.1"]), ("none", ["none"]), (("10.0.0.3",), ["10.0.0.3"])),
    "private-network": (("false", False), ("no", False), (False, False)),
    "efi": (('"/a"', "/a"), ("/b", "/b"), ("/c", "/c")),
    "reboot-command": (('"a b"', "a b"), ("c", "c"), ("d", "d")),
    "engine": (('"unix:///a"', "unix:///a"), ("unix:///b", "unix:///b"), ("tcp://c:1", "tcp://c:1")),
}


_STORE = {"store": "etcd://e:1", "store-ca": "/ca", "store-user": "u", "store-password": "/p"}
#: Keys that only make sense together with others.
WITH = {key: _STORE for key in FORMS if key.startswith("store")} | {
    "public-address": {"transport": "10.0.0.1:7001"},
    "store-certificate": {**_STORE, "store-key": "/k"},
    "store-key": {**_STORE, "store-certificate": "/c"},
}
_TLS = {"client-tls": "a:1", "tls-certificate": "/c", "tls-key": "/k", "tls-client-ca": "/ca"}
WITH |= {key: _TLS for key in FORMS if key.startswith("tls-")}


@pytest.mark.parametrize("key", FORMS)
def test_precedence(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, key: str) -> None:
    """Every key can be given in all three places; a flag beats a variable, which beats the file."""
    (toml, from_file), (variable, from_variable), (flag, from_flag) = FORMS[key]
    rest = "\n".join(f'{k} = "{v}"' for k, v in {**ENOUGH, **WITH.get(key, {})}.items() if k != key)
    path = _file(tmp_path, f"{rest}\n{key} = {toml}\n")
    attribute = key.replace("-", "_")
    assert getattr(load(path, {}), attribute) == from_file
    monkeypatch.setenv("ARGOSY_" + attribute.upper(), variable)
    assert getattr(load(path, {}), attribute) == from_variable
    assert getattr(load(path, {key: flag}), attribute) == from_flag
    assert getattr(load(path, {key: None}), attribute) == from_variable, "a flag that was not given is none"


def test_every_key_is_tested_above() -> None:
    """A new key gets its line in the table (a token alone is no configuration)."""
    assert set(FORMS) | {"token"} == set(KEYS)


@pytest.mark.parametrize("address", ["80", ":0", "example.test:80", "[fe80::1%eth0]:80", ":443"])
def test_a_bad_address_of_the_ingress_is_refused(address: str) -> None:
    (problem,) = _problems(None, {**ENOUGH, "ingress-http": address})
    assert problem.startswith("--ingress-http")


def test_an_etcd_that_anybody_may_write_to_is_refused(tmp_path: Path) -> None:
    """Whoever writes there controls every machine."""
    store = {**ENOUGH, "store": "etcd://10.0.0.5:2379,10.0.0.6:2379/fleet"}
    (problem,) = _problems(None, store)
    assert "--store-ca" in problem
    assert "--insecure" in problem
    config = load(None, {**store, "store-ca": "/ca", "store-user": "u", "store-password": "/p"})
    assert (config.store_endpoints, config.store_prefix) == (("10.0.0.5:2379", "10.0.0.6:2379"), "/fleet")
    assert load(None, {**store, "insecure": True}).store_ca == ""
    assert _problems(None, {**ENOUGH, "store": "http://x:1", "insecure": True}) == [
        "--store: 'http://x:1' is not etcd://HOST:PORT[,HOST:PORT...][/PREFIX]"
    ]
    assert _problems(None, {**ENOUGH, "store-ca": "/ca"}) == ["--store-ca: only with --store"]


def test_a_variable_overrides_true_with_false(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """False is a value, too."""
    path = _file(tmp_path, 'name = "a"\ndata-dir = "/d"\ninsecure = true\n')
    monkeypatch.setenv("ARGOSY_INSECURE", "false")
    assert load(path, {}).insecure is False


def test_defaults() -> None:
    """What a host does when only its name and directory are given."""
    assert load(None, ENOUGH) == HostConfig(
        name="m1", data_dir="/data", transport="127.0.0.1:7001", client=["127.0.0.1:4001"], role="voter"
    )


def test_only_a_host_that_joins_has_a_default_directory() -> None:
    """And every host has a name: that of its machine."""
    assert _problems(None, {}) == ["--data-dir: a host needs a directory of its own"]
    joined = load(None, {"join": ["127.0.0.1:1"]})
    assert (joined.name, joined.data_dir) == (socket.gethostname().partition(".")[0], "/var/lib/argosy")


def test_all_problems_are_reported_with_their_lines(tmp_path: Path) -> None:
    """File, line, key, what is accepted, and the most similar known name."""
    path = _file(tmp_path, 'nme = "a"\ntransport = 7001\nclient = ["127.0.0.1"]\nbootstrap = "yes"\nrole = "votter"\n')
    found = _problems(path, {"join": ["nowhere"], "metadata": {"k": 3}})
    assert found == [
        f"{path}:1: unknown key 'nme' (did you mean name?)",
        f"{path}:2: transport must be a string, not 7001",
        f"{path}:4: bootstrap must be a boolean (true or false), not 'yes'",
        "--role: 'votter' is not one of voter, agent (did you mean voter?)",
        "--client: '127.0.0.1' is not HOST:PORT or INTERFACE:PORT",
        "--join: 'nowhere' is not HOST:PORT or INTERFACE:PORT",
        "metadata.k must be a string, not 3",
    ]


@pytest.mark.parametrize(
    ("text", "part"),
    [
        ('name = "a"\nbootstrap = perhaps\n', "(at line 2, column"),
        ('name = "a"\nname = "b"\n', "(at line 2"),
        ("= 1\n", "line 1"),
    ],
)
def test_invalid_toml_is_reported_with_its_position(tmp_path: Path, text: str, part: str) -> None:
    """The parser's message follows the path of the file."""
    path = _file(tmp_path, text)
    (problem,) = _problems(path, {})
    assert problem.startswith(f"{path}: ")
    assert part in problem


def test_file_that_cannot_be_read(tmp_path: Path) -> None:
    """Missing, a directory, or not text: named."""
    assert _problems(str(tmp_path / "none"), {}) == [f"{tmp_path / 'none'}: No such file or directory"]
    assert _problems(str(tmp_path), {}) == [f"{tmp_path}: Is a directory"]
    path = tmp_path / "latin"
    path.write_bytes(b'name = "\xff"\n')
    (problem,) = _problems(str(path), {})
    assert problem.startswith(f"{path}: ")


@pytest.mark.parametrize(
    ("flags", "part"),
    [
        ({"bootstrap": True, "join": ["h:1"]}, "--bootstrap and --join exclude each other"),
        ({"token": "x"}, "--token: only with --join ADDR"),
        ({"seal-keys": "yes"}, "--seal-keys: 'yes' is not one of auto, no"),
        ({"supervisor": "system"}, "--supervisor: 'system' is not one of auto, systemd, built-in"),
        ({"name": "-a"}, "letters, digits, '.' and '-'"),
        ({"name": "a" * 64}, "at most 63"),
        ({"name": "a b"}, "letters, digits"),
        ({"transport": "h:0"}, "is not HOST:PORT"),
        ({"transport": "h:65536"}, "is not HOST:PORT"),
        ({"transport": ":1"}, "is not HOST:PORT"),
        ({"client": ["127.0.0.1:4001", "h"]}, "--client: 'h'"),
        ({"grpc": "x"}, "--grpc: 'x'"),
    ],
)
def test_rules_between_values(flags: dict[str, Any], part: str) -> None:
    """Each broken rule has one message."""
    (problem,) = _problems(None, {**ENOUGH, **flags})
    assert part in problem


def test_bad_variables(monkeypatch: pytest.MonkeyPatch) -> None:
    """Invalid variables are reported like invalid flags."""
    monkeypatch.setenv("ARGOSY_INSECURE", "perhaps")
    monkeypatch.setenv("ARGOSY_METADATA", "zone=a,novalue")
    found = _problems(None, ENOUGH)
    assert set(found) == {"ARGOSY_INSECURE: 'perhaps' is not true or false", "--metadata: 'novalue' is not KEY=VALUE"}


@pytest.mark.parametrize(
    ("text", "address"),
    [
        ("127.0.0.1:4001", ("127.0.0.1", 4001)),
        ("docker0:4001", ("docker0", 4001)),
        ("[::1]:4001", ("::1", 4001)),
        ("host.example:65535", ("host.example", 65535)),
    ],
)
def test_addresses(text: str, address: tuple[str, int]) -> None:
    """A host's name or number, or an interface, and a port."""
    problems: list[str] = []
    assert split_address(text, "--x", problems) == address
    assert problems == []


def test_metadata_arguments() -> None:
    """``KEY=VALUE``; a value may contain an equals sign, and keys are restricted."""
    problems: list[str] = []
    assert parse_metadata(("zone=a", "note=a=b"), problems) == {"zone": "a", "note": "a=b"}
    assert problems == []
    assert parse_metadata(("zone", "=a", "zone=", "a b=c"), problems) == {}
    assert len(problems) == 4


def test_invalid_slot_devices_and_reboot_commands(tmp_path: Path) -> None:
    """Each problem has its own message."""
    flags = dict(ENOUGH)
    assert "needs two devices" in _problems(None, {**flags, "slot-devices": ["/dev/a"]})[0]
    assert "needs two devices" in _problems(None, {**flags, "slot-devices": ["/dev/a", "/dev/a"]})[0]
    assert "'sda' is not the path" in _problems(None, {**flags, "slot-devices": ["sda", "/dev/b"]})[0]
    assert "No closing quotation" in _problems(None, {**flags, "reboot-command": "a 'b"})[0]


def test_the_token_of_a_unit_is_not_a_join_token(monkeypatch: pytest.MonkeyPatch) -> None:
    """A host that runs in a unit finds that token in its environment."""
    monkeypatch.setenv("ARGOSY_TOKEN", "argosy-unit.m.a.service.5ec")
    assert load(None, ENOUGH).token == ""


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
@pytest.mark.parametrize("line_end", ["\r\n", "\r"])
def test_a_file_from_another_system_means_the_same(tmp_path: Path, encoding: str, line_end: str) -> None:
    path = tmp_path / "host.toml"
    path.write_bytes(f'[metadata]{line_end}city = "Zürich"{line_end}'.encode(encoding))
    assert load(str(path), ENOUGH).metadata == {"city": "Zürich"}


def test_a_file_without_an_end_is_refused() -> None:
    assert _problems("/dev/zero", ENOUGH)[0].startswith("/dev/zero: is larger than the limit of 262144 bytes")


@pytest.mark.parametrize(
    ("text", "is_reported"),
    [
        ('[metadata]\nrole = "agent"\n', True),
        ('[metadata]\ntransport = "10.0.0.1:7001"\n', True),
        ('[metadata]\nrole = "web"\n', False),
        ('metadata.role = "agent"\n', False),
        ('role = "agent"\n[metadata]\nrole = "agent"\n', False),
    ],
)
def test_a_setting_below_metadata_is_reported(tmp_path: Path, text: str, is_reported: bool) -> None:
    """The host still starts, because it may be meant as a label."""
    warnings: list[str] = []
    path = _file(tmp_path, text)
    [label] = load(path, ENOUGH, warnings.append).metadata
    expected = [f"{path}:2: {label} is below [metadata]"] if is_reported else []
    assert [warning.partition(",")[0] for warning in warnings] == expected
