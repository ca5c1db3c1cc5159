"""The help, the shell's completion and the program ``etcd`` import little, which decides how soon they answer."""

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
    return run("from cli.main import main; main()", *words, **variables)


def commands_among(modules):
    return {name for name in modules if name.startswith("cli.commands.")}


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


_OPENS_PORTS = """
import asyncio, pathlib, cli.etcd
from host._store_ports import StorePorts
from host.config import HostConfig

async def open_ports():
    StorePorts(HostConfig(), pathlib.Path({folder!r})).for_store(None, None)

asyncio.run(open_ports())
"""


def test_etcd_starts_without_the_fleet(tmp_path):
    _, modules = run(_OPENS_PORTS.format(folder=str(tmp_path)))
    heavy = {"actors.machine", "actors.operator.table", "fleet.unitfile.spec", "cryptography", "prometheus_client"}
    assert not heavy & modules
    assert len(modules) < 800
