"""Commands and servers import little, and without collecting garbage. That decides how soon they answer."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest

LISTING = "import atexit, sys; atexit.register(lambda: print('\\nMODULES', *sys.modules)); "


def run(program, *words, **variables):
    """Return what a program prints, and the modules that it has imported."""
    command = [sys.executable, "-c", LISTING + program, *words]
    output = subprocess.check_output(command, env=os.environ | variables, text=True)
    printed, _, modules = output.partition("\nMODULES")
    return printed, set(modules.split())


def argosy(*words, **variables):
    return run("from argosy.cli.main import main; main()", *words, **variables)


def commands_among(modules):
    return {name for name in modules if name.startswith("argosy.cli.commands.")}


def test_the_help_imports_no_command():
    printed, modules = argosy("--help")
    assert "Deploy applications, and roll them back." in printed
    assert not commands_among(modules)


@pytest.mark.parametrize("shell", ["bash", "fish", "zsh"])
def test_the_name_of_a_command_is_completed_without_importing_it(shell):
    position = "de" if shell == "fish" else "2"
    printed, modules = argosy(_ARGOSY_COMPLETE=f"{shell}_complete", COMP_WORDS="argosy app de", COMP_CWORD=position)
    assert "deploy" in printed
    assert "status" not in printed
    assert not commands_among(modules)


def test_a_deployment_imports_nothing_that_runs_units():
    _, modules = run(
        "import argosy.cli.main, argosy.cli.commands.apps.app, argosy.cli.commands.apps.output, argosy.cli.apps.deploying.preparation"
    )
    heavy = {
        "argosy_core.rules.service_types",
        "argosy_core.rules.container.arguments",
        "kernel.actor",
        "asyncio",
        "cryptography",
        "rich",
    }
    assert not heavy & modules
    assert len(modules) < 530


_COUNTS_COLLECTIONS = """
import gc
from argosy.cli.main import main

phases = []
gc.collect()
gc.callbacks.append(lambda phase, _: phases.append(phase))
try:
    main()
except SystemExit:
    print(f"collections: {phases.count('start')}, enabled: {gc.isenabled()}, frozen: {gc.get_freeze_count() > 0}")
"""


def test_a_host_collects_no_garbage_among_its_modules(tmp_path):
    printed, modules = run(_COUNTS_COLLECTIONS, "start", "--config", str(tmp_path / "missing.toml"))
    assert printed == "collections: 0, enabled: True, frozen: True\n"
    assert "argosy.host.host_actors" in modules
    assert not {"argosy.cli.window", "argosy.cli.failover"} & modules, "only clients need them"
    assert len(modules) < 2300


_OPENS_PORTS = """
import asyncio, pathlib, argosy.cli.etcd
from argosy.host.store_ports import StorePorts
from argosy.host.config import HostConfig

async def open_ports():
    StorePorts(HostConfig(), pathlib.Path({folder!r})).for_store(None, None)

asyncio.run(open_ports())
"""


def test_etcd_starts_without_the_fleet(tmp_path):
    _, modules = run(_OPENS_PORTS.format(folder=str(tmp_path)))
    heavy = {
        "actors.machine",
        "argosy.control.table",
        "argosy_core.rules.unitfile.spec",
        "cryptography",
        "prometheus_client",
    }
    assert not heavy & modules
    assert len(modules) < 800
