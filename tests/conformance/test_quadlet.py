"""Generated container files give the engine what Podman 5's Quadlet generator gives ``podman run``.

The generator writes a service; its command line is read as any other, which ``test_systemd.py`` compares with systemd.
The files avoid the differences that docs/reference/containers.md lists.
"""

from __future__ import annotations

import csv
import random
import re
import shutil
import subprocess
from collections import defaultdict
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from argosy.cli.units.files import FileReader
from argosy_core.rules.unitfile import dialect, parser

from ..argosy_core.rules.container.requests import start

_PREFIX = Path(__file__).parents[2] / ".cache/conda/podman"
FILES = 100
SERVICE = '[Service]\nEnvironment=ONE=1 "TWO=a b" DIR=/srv/d\nEnvironmentFile=/service.env\n'
OF_FILE = {"LATE": "late", "ONE": "11"}
#: A host name that only the machine knows, and that is therefore no name in a network.
LATE_NAME = "h11"
COMPANIONS = {
    "plain.volume": "[Volume]\n",
    "named.volume": '[Volume]\nVolumeName="own-name"\n',
    "plain.network": "[Network]\n",
    "named.network": '[Network]\nNetworkName="own-net"\n',
    "each@.network": "[Network]\n",
    "app.image": "[Image]\nImage=r.example/from-file:1\n",
}
PLAIN = ["a", "B", "é", "\u00a0", "7", "-", "=", "#", "x;", "%%", "%n", "%i", "%p", "$$", "${ONE}", "${TWO}", "${LATE}"]
PLAIN += ["${NONE}", "x$ONE", "(", "`"]
ESCAPES = [r"\t", r"\n", r"\s", r"\\n", r"\"", r"\'", r"\x41", r"\xc3\xa9", r"\101", r"\u00e9", r"\U0001F600"]


@pytest.fixture(scope="module")
def quadlet() -> Path:
    program = _PREFIX / "libexec/podman/quadlet"
    if not program.exists():
        if shutil.which("micromamba") is None:
            pytest.skip("needs micromamba, which installs Podman from conda-forge")
        command = ["micromamba", "create", "-qy", "-p", _PREFIX, "-c", "conda-forge", "--no-deps", "podman=5.8"]
        subprocess.run(command, check=True)
    return program


class Generator:
    """Random assignments of [Container]."""

    def __init__(self, seed: str) -> None:
        self._random = random.Random(seed)
        self._count = 0

    def _one(self, *choices: str) -> str:
        return self._random.choice(choices)

    def _some(self, make: Callable[[], str], joint: str = "") -> str:
        return joint.join(make() for _ in range(self._random.randint(1, 3)))

    def _piece(self) -> str:
        text = self._some(lambda: self._one(*PLAIN, *ESCAPES))
        return self._one(text, text, f'"{text} \'"', f"' {text}\"'")

    def _word(self) -> str:
        return self._some(self._piece)

    def _words(self, make: Callable[[], str]) -> str:
        return self._some(make, self._one(" ", " \t ", " \\\n   ", " \\ \n# comment\n", "\\\n "))

    def _text(self) -> str:
        return "t" + self._some(lambda: self._one(*PLAIN, *ESCAPES, " x", '"q"', "'", "\\\n x")) + self._one("t", '"')

    def _quoted(self, text: str) -> str:
        return self._one(text, f'"{text}"')

    def _target(self) -> str:
        self._count += 1
        return f"/t{self._count}"

    def _source(self) -> str:
        return self._one(
            "/a", "./b", "../c/./d", ".", "${DIR}/%p", "/${LATE}", "%h/e", "data", "plain.volume", "named.volume"
        )

    def _mount(self) -> str:
        source = self._source()
        kind = "volume" if source.endswith(("data", ".volume")) else "bind"
        return self._quoted(
            f"type={kind},{self._one('src', 'source')}={source},dst={self._target()}{self._one('', ',ro')}"
        )

    def file(self) -> str:
        """The text of a file."""
        one, quoted = self._one, self._quoted
        values: dict[str, Callable[[], str]] = {
            "Exec": lambda: self._words(lambda: one(self._word(), self._word(), "$TWO", "$NONE")).replace("\\\n ", " "),
            "Environment": lambda: self._words(lambda: f"{one('A', 'B', 'c.d')}={self._word()}"),
            "Label": lambda: self._words(lambda: f"{one('a', 'b')}={self._word()}"),
            "Sysctl": lambda: f"net.{one('a', 'b')}=" + one("1", '"1 2"', r"\t", "'${ONE}'"),
            "EnvironmentFile": lambda: one("/a.env", "b.env", '"c d.env" %h/e', "../${LATE}"),
            "HealthCmd": lambda: quoted(self._text()),
            "Entrypoint": lambda: quoted(self._text()),
            "WorkingDir": lambda: quoted("/" + self._text()),
            "HostName": lambda: quoted(one("h", "%p", "h${ONE}")),
            "User": lambda: quoted(one("u", "${ONE}", "1:2")),
            "ReadOnly": lambda: quoted(one("yes", "True", "ON", "1", "no", "0")),
            "AddCapability": lambda: self._some(lambda: quoted(one("CAP_CHOWN", "cap_kill")), " "),
            "DNS": lambda: one("192.0.2.1", "192.0.2.${ONE}"),
            "Network": lambda: one("plain", "named", "each@") + ".network" + one("", ":alias=x", ":alias=y,alias=%p"),
            "NetworkAlias": lambda: one("db", "%p-%i"),
            "Volume": lambda: f"{self._source()}:{self._target()}{one('', ':ro', ':Z')}",
            "Mount": lambda: self._some(self._mount, " "),
        }
        lines = ["[Container]", "Image=" + quoted(one("r.example/a:1", "r.example/%p:${ONE}", "app.image"))]
        for key in self._random.choices(list(values), k=12):
            lines.append(key + one("=", " = ") + (values[key]() if self._random.random() < 0.9 else ""))
        return "\n".join((*lines, SERVICE))


def of_podman(unit: str, service: str) -> dict[str, Any]:
    """The settings in the command line of a generated service."""
    (line,) = re.findall(r"^ExecStart=.*", service, re.MULTILINE)
    spec = parser.load(unit, dialect.marked(f"{SERVICE}{line}\n"))[0]
    words = iter(spec.exec_start[0].expand(spec.environment | OF_FILE)[2:])
    flags: dict[str, list[str]] = defaultdict(list)
    while (word := next(words)).startswith("-"):
        flag, equals, value = word.partition("=")
        flags[flag].append(value if equals or flag in ("--replace", "--rm", "-d", "--read-only") else next(words))
    mounts = [(*volume.split(":")[:2], volume.endswith(":ro")) for volume in flags["-v"]]
    for row in csv.reader(flags["--mount"]):
        options = {key: value for key, _, value in (option.partition("=") for option in row)}
        mounts.append((options["source"], options["dst"], "ro" in options))
    networks: dict[str, set[str]] = defaultdict(set)
    for name, _, listed in (network.partition(":") for network in flags["--network"]):
        networks[name] |= {*flags["--name"], *flags["--hostname"], *flags["--network-alias"]} - {LATE_NAME}
        networks[name] |= {*re.findall("alias=([^,]+)", listed)}
    return {
        "networks": networks,
        "image": word,
        "command": list(words),
        **{name: dict(pair.split("=", 1) for pair in flags[f"--{name}"]) for name in ("env", "label", "sysctl")},
        **{name: flags[f"--{name}"] for name in ("env-file", "health-cmd", "entrypoint", "dns")},
        **{name: "".join(flags[f"--{name}"]) for name in ("workdir", "hostname", "user")},
        "read-only": flags["--read-only"] == [""],
        "cap-add": [name.upper() for name in flags["--cap-add"]],
        "mounts": sorted(mounts),
    }


class _Files(dict[str, bytes]):
    """A machine on which every file exists; ``asked`` has those besides the service's."""

    def __init__(self) -> None:
        super().__init__({"/service.env": "".join(f"{name}={value}\n" for name, value in OF_FILE.items()).encode()})
        self.asked: list[str] = []

    def __missing__(self, path: str) -> bytes:
        self.asked.append(path)
        return b""


def of_argosy(unit: str, path: Path) -> dict[str, Any]:
    """The same settings, in the request that creates the container."""
    files = _Files()
    spec = parser.load(unit, dialect.marked(FileReader().read(str(path)).merged()[0]))[0]
    assert spec.container is not None
    found = start(spec, files).create
    options = found["HostConfig"]
    mounts = [(*bind.split(":")[:2], bind.endswith(":ro")) for bind in options.get("Binds", ())]
    mounts += [(mount["Source"], mount["Target"], mount["ReadOnly"]) for mount in options.get("Mounts", ())]
    return {
        "networks": {network.name: {*network.aliases} for network in spec.container.private_networks},
        "image": found["Image"],
        "command": found.get("Cmd", []),
        "env": dict(pair.split("=", 1) for pair in found["Env"]),
        "label": {name: value for name, value in found["Labels"].items() if not name.startswith("argosy.")},
        "sysctl": options.get("Sysctls", {}),
        "env-file": files.asked,
        "health-cmd": found.get("Healthcheck", {}).get("Test", [])[1:],
        "entrypoint": found.get("Entrypoint", []),
        "dns": options.get("Dns", []),
        "workdir": found.get("WorkingDir", ""),
        "hostname": found.get("Hostname", ""),
        "user": found.get("User", ""),
        "read-only": options.get("ReadonlyRootfs", False),
        "cap-add": options.get("CapAdd", []),
        "mounts": sorted(mounts),
    }


@pytest.mark.parametrize("seed", range(5))
def test_quadlet_reads_the_same(quadlet: Path, tmp_path: Path, seed: int) -> None:
    texts = {f"c{number}@i{number}": Generator(f"{seed}.{number}").file() for number in range(FILES)}
    for name, text in (COMPANIONS | {f"{stem}.container": text for stem, text in texts.items()}).items():
        (tmp_path / name).write_text(text, encoding="utf-8")
    variables = {"QUADLET_UNIT_DIRS": str(tmp_path), "PODMAN": "/usr/bin/podman"}
    output = subprocess.run([quadlet, "-dryrun"], env=variables, capture_output=True, encoding="utf-8", check=True)
    _, *parts = re.split(r"^---(.*)---$", output.stdout, flags=re.MULTILINE)
    services = dict(zip(parts[::2], parts[1::2], strict=True))
    for stem, text in texts.items():
        unit = f"{stem}.service"
        assert of_argosy(unit, tmp_path / f"{stem}.container") == of_podman(unit, services[unit]), text
