"""Assembles Argosy's Debian package for an architecture, on any workstation and without running any program."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path

import click
from click import shell_completion

from argosy.drivers.os_image.payload import own_files
from argosy_core.rules.cluster.user_data import RECOMMENDED_PACKAGES
from argosy_core.rules.version import VERSION

from . import deb, downloads, runtime
from .deb import File, Tree
from .deb import PackageError as PackageError  # noqa: PLC0414 - callers need only this module

#: Debian's names of the supported architectures, and the kernel's.
ARCHITECTURES = {"amd64": "x86_64", "arm64": "aarch64"}
#: The minor version of the oldest supported C library, which Ubuntu 22.04 has.
GLIBC_MINOR = 35
#: Assembled packages that stay in the cache.
_KEPT = 8
#: Where a wheel has the files of ``deploy/``.
_DEPLOY = "argosy/cli/deploy_files"
_COMMANDS = {"argosy": "argosy", "argosy-boot": "boot", "etcd": "etcd"}
_COMPLETIONS = {
    "usr/share/bash-completion/completions/argosy": shell_completion.BashComplete,
    "usr/share/zsh/vendor-completions/_argosy": shell_completion.ZshComplete,
    "usr/share/fish/vendor_completions.d/argosy.fish": shell_completion.FishComplete,
}
#: What a user may have put beside an example, and what differs between installers.
_PRIVATE = re.compile(r"/\.env(\.|$)|\.dist-info/(?!METADATA$|entry_points\.txt$)")


@dataclass(frozen=True, slots=True)
class Description:
    """What a package says about itself."""

    version: str
    architecture: str
    build: str  # a digest that tells packages of one version apart; empty before 0.4.0
    is_compiled: bool = False  # unknown before 0.4.0


def describe(path: Path) -> Description:
    """Read any package of Argosy; raises :class:`PackageError` for other files."""
    fields = deb.fields(path)
    if fields.get("Package") != "argosy":
        raise PackageError(f"{path} is a package of {fields.get('Package')}, not of Argosy")
    build = fields.get("Argosy-Build", "")
    is_compiled = fields.get("Argosy-Compiled") == "yes"
    return Description(fields.get("Version", ""), fields.get("Architecture", ""), build, is_compiled)


def package_for(architecture: str, report: Callable[[str], None]) -> Path:
    """The package of the program that is running, from the cache if possible; raises :class:`PackageError`."""
    if architecture not in ARCHITECTURES:
        raise PackageError(f"there is no package for {architecture}, only for {' and '.join(ARCHITECTURES)}")
    try:
        program = runnable(own_program(), architecture)
        folder = downloads.cache_folder() / "packages"
        path = folder / f"argosy_{VERSION}_{_digest(program)}_{architecture}.deb"
        if not path.exists():
            downloads.keep(path, assemble(program, architecture, report))
        path.touch()
        for old in sorted(folder.glob("*.deb"), key=lambda one: one.stat().st_mtime)[:-_KEPT]:
            old.unlink(missing_ok=True)
    except OSError as error:
        raise PackageError(f"the package cannot be assembled in {downloads.cache_folder()}: {error}") from None
    return path


def own_program() -> Tree:
    """This installation of Argosy, laid out like its wheel."""
    return {
        name: File(path.read_bytes(), 0o755 if path.stat().st_mode & 0o100 else 0o644) for name, path in own_files()
    }


def runnable(program: Tree, architecture: str) -> Tree:
    """What belongs on a machine.  Modules that were compiled for another platform give way to their source."""
    suffix = f".{runtime.TAG}-{ARCHITECTURES[architecture]}-linux-gnu.so"
    fitting = (name for name in program if name.endswith(suffix) or not name.endswith(".so"))
    return {name: _with_unix_lines(name, program[name]) for name in fitting if not _PRIVATE.search(name)}


def _with_unix_lines(name: str, file: File) -> File:
    """A clone that is older than ``.gitattributes`` keeps its carriage returns, with which dpkg can run no script."""
    return replace(file, content=file.content.replace(b"\r\n", b"\n")) if name.startswith(_DEPLOY) else file


def sources_of(program: Tree, architecture: str) -> list[downloads.Source]:
    """The programs and the libraries that a program has pinned."""
    return downloads.pinned(program[f"{_DEPLOY}/debian/sources.lock"].content.decode(), architecture)


def assemble(
    program: Tree, architecture: str, report: Callable[[str], None], extra: Tree | None = None, may_compile: bool = True
) -> bytes:
    """The package of a :func:`runnable` program, with ``extra`` files by their path from the root."""
    sources = sources_of(program, architecture)
    downloads.fetch(sources, report)
    report(f"assembling the package for {architecture}")
    home = runtime.ADDITIONS | runtime.installed(program) | {"build": File(f"{_digest(program)}\n".encode())}
    for source in sources:
        home |= runtime.files_of(source.path)
    for name, function in _COMMANDS.items():
        script = f"#!{runtime.HOME}/bin/python3\nfrom argosy._commands import {function}\n\n{function}()\n"
        home[f"bin/{name}"] = File(script.encode(), 0o755)
    if may_compile and runtime.can_compile():  # otherwise postinst does it
        home |= runtime.byte_code(home) | {"has-byte-code": File()}
    data = {f"{runtime.HOME[1:]}/{name}": file for name, file in home.items()} | _system_files(program) | (extra or {})
    return deb.pack(_control_files(program, architecture, data), data)


def _system_files(program: Tree) -> Tree:
    files = {
        "etc/argosy/host.toml": File(program[f"{_DEPLOY}/debian/host.toml"].content, 0o600),
        "etc/needrestart/conf.d/argosy.conf": program[f"{_DEPLOY}/debian/needrestart.conf"],
        "lib/systemd/system/argosy.service": program[f"{_DEPLOY}/argosy.service"],
        "lib/systemd/system/system.slice.d/10-argosy.conf": program[f"{_DEPLOY}/debian/system-slice.conf"],
        "usr/bin/argosy": File(link=f"{runtime.HOME}/bin/argosy"),
        "usr/share/doc/argosy/examples/hello@.service": program["argosy/cli/example_files/hello/hello@.service"],
    }
    for path, shell in _COMPLETIONS.items():
        completion = shell(click.Command("argosy"), {}, "argosy", "_ARGOSY_COMPLETE")
        files[path] = File(shell_completion.ShellComplete.source(completion).encode())  # asks no shell for its version
    return files


def _control_files(program: Tree, architecture: str, data: Tree) -> Tree:
    compiled = b"".join(file.content for name, file in program.items() if name.endswith(".so"))
    template = program[f"{_DEPLOY}/debian/control"].content.decode()
    control = template.format(
        version=VERSION,
        architecture=architecture,
        build=_digest(program),
        is_compiled="yes" if compiled else "no",
        size=sum(len(file.content) // 1024 + 1 for file in data.values()),
        glibc=max([GLIBC_MINOR, *map(int, re.findall(rb"GLIBC_2\.(\d+)", compiled))]),
        recommends=", ".join(sorted(RECOMMENDED_PACKAGES)),
    )
    scripts = {
        name: File(program[f"{_DEPLOY}/debian/{name}"].content, 0o755) for name in ("postinst", "prerm", "postrm")
    }
    return {"control": File(control.encode()), "conffiles": File(b"/etc/argosy/host.toml\n"), **scripts}


def _digest(program: Tree) -> str:
    """The program contains its pins and this code, so it determines the package."""
    digest = hashlib.sha256()
    for name, file in sorted(program.items()):
        digest.update(f"{name}\0{len(file.content)}\0".encode() + file.content)
    return digest.hexdigest()[:16]
