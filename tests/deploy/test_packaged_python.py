"""The Python in the Debian package has everything that the source takes from the standard library.

It is built for an old C library, so it lacks some functions and constants of the Python that runs the tests.
"""

from __future__ import annotations

import ast
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from argosy.cli.provision import downloads, package, runtime
from argosy.drivers.restic import process
from argosy_core.rules.programs import OWN_RESTIC

from ..real.stock.packages import CACHE_HOME

#: Uses that have a fallback, which their own tests cover.
OPTIONAL = {"argosy/drivers/shim/foreign.py os pidfd_open", "argosy/drivers/units/probes.py os pidfd_open"}
#: The libraries of the packages on which that of Argosy depends.
OF_THE_SYSTEM = re.compile(r"ld-linux|lib(c|m|dl|rt|util|pthread|gcc_s|stdc\+\+)\.so")
PRINT_MISSING = """
import sys
for line in sys.stdin:
    _, module, name = line.split()
    try:
        exec(f"from {module} import {name}", {})
    except ImportError:
        print(line, end="")
"""


def uses(source: bytes) -> Iterator[tuple[str, str]]:
    """Modules, each with a name that is taken from it."""
    nodes = list(ast.walk(ast.parse(source)))
    imported = {alias.name for node in nodes if isinstance(node, ast.Import) for alias in node.names}
    for node in nodes:
        if isinstance(node, ast.Attribute) and isinstance(node.value, ast.Name) and node.value.id in imported:
            yield node.value.id, node.attr
        elif isinstance(node, ast.ImportFrom) and not node.level:
            yield from ((node.module, alias.name) for alias in node.names)


def unpack_python(sources: list[downloads.Source], folder: Path) -> Path:
    downloads.fetch(sources, print)
    for source in sources:
        for name, file in runtime.conda_files(source.path).items():
            (path := folder / name).parent.mkdir(parents=True, exist_ok=True)
            if file.link:
                path.symlink_to(file.link)
            else:
                path.write_bytes(file.content)
                os.chmod(path, 0o755)
    return folder / f"bin/python{runtime.PYTHON}"


def test_it_lacks_nothing_that_the_source_uses(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(CACHE_HOME))
    program, architecture = package.own_program(), subprocess.getoutput("dpkg --print-architecture")
    sources = [one for one in package.sources_of(program, architecture) if one.path.suffix == ".conda"]
    used = {
        f"{path} {module} {name}\n"
        for path, file in program.items()
        if path.endswith(".py")
        for module, name in uses(file.content)
        if module.partition(".")[0] in sys.stdlib_module_names
    }

    def missing(python: Path | str) -> set[str]:
        return set(subprocess.check_output([python, "-Ic", PRINT_MISSING], input="".join(used), text=True).splitlines())

    assert missing(unpack_python(sources, tmp_path)) - missing(sys.executable) - OPTIONAL == set()


def _symbols(path, selection):
    listed = subprocess.check_output(["readelf", "--wide", "--dyn-syms", path], text=True)
    rows = (row for row in map(str.split, listed.splitlines()) if len(row) > 7 and row[4] == "GLOBAL")
    return {row[7].partition("@")[0] for row in rows if selection(row[6])}


@pytest.mark.parametrize("architecture", package.ARCHITECTURES)
def test_its_modules_find_their_libraries(architecture, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(CACHE_HOME))
    sources = [one for one in package.sources_of(package.own_program(), architecture) if one.path.suffix == ".conda"]
    python = unpack_python(sources, tmp_path)
    dynamic = subprocess.check_output(["readelf", "--dynamic", python, *tmp_path.rglob("*.so*")], text=True)
    needed = set(re.findall(r"\(NEEDED\).*\[(.+)\]", dynamic))
    assert "libzstd.so.1" in needed
    assert {
        name for name in needed if not (tmp_path / "lib" / name).exists() and not OF_THE_SYSTEM.match(name)
    } == set()

    (module,) = tmp_path.rglob("_sqlite3.*.so")
    called = {name for name in _symbols(module, lambda section: section == "UND") if name.startswith("sqlite3")}
    assert called and called <= _symbols(tmp_path / "lib/libsqlite3.so.0", lambda section: section != "UND")


@pytest.mark.parametrize(("architecture", "processor"), [("amd64", "X86-64"), ("arm64", "AArch64")])
def test_hosts_use_the_restic_of_their_package(architecture, processor, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(CACHE_HOME))
    (source,) = (one for one in package.sources_of(package.own_program(), architecture) if "restic" in one.name)
    downloads.fetch([source], print)
    files = runtime.files_of(source.path)
    assert any(name.startswith("share/licenses/restic") for name in files)
    monkeypatch.setattr(sys, "prefix", str(tmp_path))
    assert process.program() == "restic", "as after a downgrade"
    downloads.keep(path := tmp_path / OWN_RESTIC, files[OWN_RESTIC].content)
    path.chmod(files[OWN_RESTIC].mode)
    assert process.require_restic() == str(path)
    about = subprocess.check_output(["readelf", "--file-header", "--dynamic", path], text=True)
    assert processor in about and all(map(OF_THE_SYSTEM.match, re.findall(r"\(NEEDED\).*\[(.+)\]", about)))
    assert max(map(int, re.findall(rb"GLIBC_2\.(\d+)", files[OWN_RESTIC].content)), default=0) <= package.GLIBC_MINOR
    if architecture == subprocess.getoutput("dpkg --print-architecture"):
        assert subprocess.check_output([process.program(), "version"], text=True).startswith("restic 0.18.")
