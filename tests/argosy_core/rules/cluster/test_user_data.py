"""The configuration and user-data of a new machine."""

from __future__ import annotations

import tomllib
from pathlib import Path

import pytest
import yaml

from argosy.cli.provision.package import RECOMMENDED_PACKAGES
from argosy.drivers.os_image import debian
from argosy_core.rules.cluster.user_data import NETWORK_PACKAGES, Invitation, installation, user_data

DIGEST = "0123456789abcdef" * 4


def test_settings_and_user_data_survive_special_characters() -> None:
    """Whatever the metadata contains, also where the one text is in the other."""
    metadata = {"zone": "a", "rack.1": "\"quotes\" 'and' \\ # : {x}", "note": "π 🚢\n- x: \x7f\t\x85\u2028"}
    invitation = Invitation(("10.0.0.1:7001", "[fd00::1]:7001"), "id.secret.pin", "agent", metadata)
    expected = {
        "data-dir": "/var/lib/argosy",
        "join": ["10.0.0.1:7001", "[fd00::1]:7001"],
        "token": "id.secret.pin",
        "role": "agent",
        "metadata": metadata,
    }
    assert tomllib.loads(invitation.settings()) == expected
    text = user_data(invitation, installation("/srv/a b.deb"))
    assert text.startswith("#cloud-config\n")
    read = yaml.safe_load(text)
    (file,) = read["write_files"]
    assert (file["path"], file["permissions"]) == ("/etc/argosy/host.toml", "0600")
    assert tomllib.loads(file["content"]) == expected
    assert read["runcmd"][1][-1] == "/srv/a b.deb"
    assert "id.secret.pin" not in str(read["runcmd"]), "no process has the token among its arguments"


def test_a_package_is_downloaded_only_if_nobody_can_replace_it() -> None:
    """By TLS, or with its digest."""
    assert installation("") == []
    assert installation("https://x/a.deb")[0][1:] == ("download-file", "https://x/a.deb", "/run/argosy.deb")
    assert installation(f"http://x/a.deb#sha256={DIGEST}")[0][-1] == f"SHA256:{DIGEST}"
    for package in ("http://x/a.deb", "a.deb", f"http://x/a.deb#sha256={DIGEST[1:]}", "ftp://x/a.deb"):
        with pytest.raises(ValueError, match="neither|not a SHA-256"):
            installation(package)


def test_every_way_of_installing_brings_the_programs_for_the_network() -> None:
    *_, last = installation("https://x/a.deb")
    deploy = Path(__file__).parents[4] / "deploy"
    for words in (last, RECOMMENDED_PACKAGES, (deploy / "Dockerfile").read_text().split(), debian.PACKAGES):
        assert set(NETWORK_PACKAGES) <= set(words)
    assert all("restic" in words for words in (last, RECOMMENDED_PACKAGES, debian.PACKAGES))


def test_the_first_machine_creates_the_cluster() -> None:
    read = yaml.safe_load(user_data(Invitation((), "", "voter", address="fd00::1"), [], ["ssh-ed25519 AAAA a: b"]))
    settings = tomllib.loads(read["write_files"][0]["content"])
    assert (settings["bootstrap"], settings["transport"], "join" in settings) == (True, "[fd00::1]:7001", False)
    assert read["ssh_authorized_keys"] == ["ssh-ed25519 AAAA a: b"]


def test_a_tunnel_is_started_before_the_host_that_uses_it() -> None:
    invitation = Invitation(("10.0.0.1:7001",), "t", "agent", wireguard="  [Interface]\r\nAddress = 10.0.0.2/24\r\n")
    read = yaml.safe_load(user_data(invitation, []))
    settings, tunnel = read["write_files"]
    assert tomllib.loads(settings["content"])["transport"] == "argosy:7001"
    assert list(tunnel.values()) == ["/etc/wireguard/argosy.conf", "0600", "[Interface]\nAddress = 10.0.0.2/24\n"]
    install, *services = (command[-1] for command in read["runcmd"])
    assert "wireguard-tools" in install
    assert services == ["wg-quick@argosy", "argosy"]
