"""Whatever the previous release refuses in a unit file declares its first version, and waits for the upgrade."""

from __future__ import annotations

import pytest

from argosy_core.rules.records import MachineRecord
from argosy_core.rules.unitfile import first_versions
from argosy_core.rules.unitfile.container import keys as container_keys
from argosy_core.rules.unitfile.ingress import route_options
from argosy_core.rules.unitfile.since import since
from argosy_core.rules.unitfile.syntax import UnitFileError
from argosy_core.rules.version import VERSION

from ..previous import PREVIOUS, unpack_previous
from ..test_tidy import ROOT
from . import tables

pytestmark = pytest.mark.xdist_group("interface")


@pytest.fixture(scope="module")
def released(tmp_path_factory):
    source = unpack_previous(tmp_path_factory.mktemp("previous"), PREVIOUS, "tests/interface")
    lines = set((source / "tests/interface/inventory.txt").read_text().splitlines())
    assert source != ROOT and {"unit-key container [Container] Image", "route-option rate"} <= lines
    return lines


@pytest.fixture(autouse=True)
def _forget_planted_keys():
    first_versions._declared.cache_clear()
    yield
    first_versions._declared.cache_clear()


def file_with(line):
    kind, *_, name = words = line.split()
    if kind == "route-option":
        return f"[X-Argosy]\nRoute=a.test,{name}=1\n"
    return f"[Container]\nPodmanArgs={name}=1\n" if kind == "podman-option" else f"{words[2]}\n{name}=1\n"


def undeclared(released):
    new = {*tables.unit_keys(), *tables.unit_options()} - released
    needed = {line: [one for one, _ in first_versions.needs_of_file("a.service", file_with(line))] for line in new}
    return sorted(line for line in new if VERSION not in needed[line])


def test_all_that_the_previous_release_lacks_declares_this_version(released):
    assert undeclared(released) == [], f"write these as since({VERSION!r}, NAME) in their tables"


@pytest.mark.parametrize(("declare", "is_noticed"), [(str, True), (lambda name: since(VERSION, name), False)])
def test_a_new_key_or_option_without_a_version_is_noticed(released, monkeypatch, declare, is_noticed):
    monkeypatch.setitem(container_keys.KEYS, declare("Planted"), lambda *_: None)
    monkeypatch.setattr(route_options, "KEYS", (*route_options.KEYS, declare("planted")))
    expected = ["route-option planted", "unit-key container [Container] Planted"]
    assert undeclared(released) == (expected if is_noticed else [])


def machine(name, version):
    fields = dict.fromkeys(MachineRecord.__struct_fields__[: -len(MachineRecord.__struct_defaults__)], "")
    return MachineRecord(**fields | {"name": name, "argosy": version})


@pytest.mark.parametrize(
    "text",
    [
        "[Container]\nPlanted=new\n",
        "[X-Argosy]\nOneOff=attached\n[Container]\nPlanted=new\n",
        '[X-Instance a]\nLine="[Container]"\nLine="Planted=new"\n',
    ],
)
def test_a_file_waits_for_the_newest_version_that_it_needs(monkeypatch, text):
    key = since("0.5.0", since("0.4.0", "Planted"), when=lambda value: value == "new")
    monkeypatch.setitem(container_keys.KEYS, key, lambda *_: None)
    machines = [machine("m1", "0.5.0"), machine("m2", "0.4.0")]
    with pytest.raises(UnitFileError, match=r"Planted.*needs Argosy 0\.5\.0 on every machine; upgrade m2$"):
        first_versions.require("a@.service", text, machines)
    first_versions.require("a@.service", text, machines[:1])
    first_versions.require("a@.service", text.replace("=new", "=old"), machines)
