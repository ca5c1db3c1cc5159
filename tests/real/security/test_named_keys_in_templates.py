"""``kv render`` and ``kv watch-exec`` keep running when a unit names keys, and say which keys are closed to them."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from ...waiting import wait_until
from ..cluster import argosy_command, environment
from ..hosts import Hosts


@pytest.fixture(scope="module")
def hosts(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Hosts]:
    with Hosts.at_free_ports(tmp_path_factory.mktemp("templates"), 3) as made:
        made.found(1, 1)
        yield made


@contextmanager
def stranger(hosts: Hosts, log: Path, *words: str) -> Iterator[subprocess.Popen[bytes]]:
    """Run a command at the agent, where every user is a stranger."""
    variables = environment(hosts.folder, ARGOSY_ENDPOINT=f"http://127.0.0.1:{hosts.port(2)}")
    command = [argosy_command(), "kv", *words]
    with log.open("w") as file, subprocess.Popen(command, env=variables, stdout=file, stderr=file) as process:
        try:
            yield process
        finally:
            process.kill()


def name_key(hosts: Hosts, name: str) -> None:
    path = hosts.folder / f"{name}.service"
    path.write_text(f"[Service]\nExecStart=/bin/true\n[X-Argosy]\nKeys=/{name} read\n")
    hosts.ok("unit", "submit", str(path))


def test_a_template_follows_its_keys_when_a_key_between_them_is_named(hosts: Hosts, tmp_path: Path) -> None:
    template = tmp_path / "template"
    template.write_text("{{ get('/a', '-') }}{{ get('/c', '-') }}")
    out = tmp_path / "out"
    log = tmp_path / "log"
    with stranger(hosts, log, "render", str(template), str(out)) as process:
        wait_until("the file", out.exists)
        name_key(hosts, "b")
        for key, value, text in (("/a", "1", "1-"), ("/c", "2", "12"), ("/a", "3", "32")):
            hosts.ok("kv", "put", key, value)
            wait_until("the new text", lambda text=text: out.read_text() == text or process.poll() is not None)
            assert process.poll() is None, log.read_text()
    assert "closed" not in log.read_text()


@pytest.mark.parametrize("command", ["render", "watch-exec"])
def test_a_command_says_once_that_its_key_has_closed_and_goes_on_when_it_opens(
    hosts: Hosts, tmp_path: Path, command: str
) -> None:
    key = f"/{command}"
    template = tmp_path / "template"
    template.write_text(f"{{{{ get('{key}') }}}}\n")
    out = tmp_path / "out"
    out.touch()
    log = tmp_path / "log"
    revision = hosts.json("kv", "put", key, "first")["revision"]
    arguments = {
        "render": (str(template), str(out)),
        "watch-exec": (f"--revision={revision}", key, "--", "sh", "-c", f"echo $ETCD_WATCH_VALUE > {out}"),
    }
    with stranger(hosts, log, command, *arguments[command]) as process:
        wait_until("the first value", lambda: out.read_text() == "first\n")
        name_key(hosts, command)
        wait_until("the refusal", lambda: "a unit names it" in log.read_text() or process.poll() is not None)
        assert process.poll() is None, log.read_text()
        hosts.ok("kv", "put", key, "second")
        hosts.ok("unit", "destroy", command)
        wait_until("the second value", lambda: out.read_text() == "second\n")
    assert log.read_text().count("a unit names it") == 1
