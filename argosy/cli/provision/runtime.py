"""The content of ``/opt/argosy``: Python and restic from pinned packages, wheels, and their byte code."""

from __future__ import annotations

import json
import py_compile
import re
import sys
import tempfile
import warnings
import zipfile
from dataclasses import replace
from pathlib import Path

from argosy_core.rules.programs import OWN_RESTIC

from .deb import File, PackageError, Tree, unpack, unpack_tar

HOME = "/opt/argosy"
#: The version of Python on every machine, and its mark in the names of byte code and compiled modules.
PYTHON = "3.15"
TAG = "cpython-315"
SITE = f"lib/python{PYTHON}/site-packages"
#: Of conda's packages, a host needs the interpreter, its modules, shared libraries and restic.
_NEEDED = re.compile(
    rf"bin/python{PYTHON}$|lib/python{PYTHON}/|lib/[^/]+\.so\.|lib/ossl-modules/|ssl/openssl\.cnf$|{OWN_RESTIC}$"
)
_UNUSED = re.compile(
    r"__pycache__|\.orig$|^lib/libpython"
    rf"|^lib/python{PYTHON}/(config-|ensurepip|idlelib|pydoc_data|site-packages|test/|tkinter|turtle)"
    r"|/lib-dynload/(_ctypes_test|_curses|_test|_tkinter|_xx|readline|xx)"
)
_UNUSED_IN_WHEELS = re.compile(r"[^/]+\.data/")
#: Python trusts the machine's authorities, follows its time zones, and ignores the packages of users.
ADDITIONS: Tree = {
    "bin/python": File(link=f"python{PYTHON}"),
    "bin/python3": File(link=f"python{PYTHON}"),
    "pyvenv.cfg": File(b"include-system-site-packages = false\n"),
    "share/zoneinfo": File(link="/usr/share/zoneinfo"),
    "ssl/cert.pem": File(link="/etc/ssl/certs/ca-certificates.crt"),
    "ssl/certs": File(link="/etc/ssl/certs"),
}


def files_of(path: Path) -> Tree:
    """What a host needs of a pinned file."""
    if path.suffix == ".deb":  # restic, where conda-forge has none
        files = unpack(path, "data")
        licence = files["usr/share/doc/restic/copyright"]
        return {OWN_RESTIC: files["usr/bin/restic"], f"share/licenses/{path.stem}/copyright": licence}
    return conda_files(path) if path.suffix == ".conda" else installed(wheel_files(path))


def conda_files(path: Path) -> Tree:
    """What a host needs of a conda package, and its licences."""
    files: Tree = {}
    with zipfile.ZipFile(path) as archive:
        for name in archive.namelist():
            if name.endswith(".tar.zst"):
                files |= unpack_tar(archive.read(name))
    kept = {name: file for name, file in files.items() if _NEEDED.match(name) and not _UNUSED.search(name)}
    for entry in json.loads(files["info/paths.json"].content)["paths"]:
        if (file := kept.get(entry["_path"])) and (prefix := entry.get("prefix_placeholder")):
            content = relocate(file.content, prefix.encode(), is_binary=entry.get("file_mode") == "binary")
            kept[entry["_path"]] = replace(file, content=content)
    licences = (name for name in files if name.startswith("info/licenses/"))
    return kept | {name.replace("info/licenses", f"share/licenses/{path.stem}"): files[name] for name in licences}


def relocate(content: bytes, prefix: bytes, *, is_binary: bool) -> bytes:
    """Replace the long folder for which conda has built a file; the strings of a program keep their offsets."""
    if not is_binary:
        return content.replace(prefix, HOME.encode())
    strings = re.compile(re.escape(prefix) + rb"[^\0]*")
    return strings.sub(lambda found: found[0].replace(prefix, HOME.encode()).ljust(len(found[0]), b"\0"), content)


def wheel_files(path: Path) -> Tree:
    """What a host needs of a wheel, by its path in ``site-packages``."""
    with zipfile.ZipFile(path) as archive:
        return {
            entry.filename: File(archive.read(entry), 0o755 if entry.external_attr >> 16 & 0o100 else 0o644)
            for entry in archive.infolist()
            if not entry.is_dir() and not _UNUSED_IN_WHEELS.match(entry.filename)
        }


def installed(files: Tree) -> Tree:
    """The files of one distribution in ``site-packages``, with a true list of them for ``importlib.metadata``."""
    (folder,) = {name.partition("/")[0] for name in files if re.match(r"[^/]+\.dist-info/", name)}
    record = File("".join(f'"{name}",,\n' for name in sorted(files)).encode())
    return {f"{SITE}/{name}": file for name, file in (files | {f"{folder}/RECORD": record}).items()}


def can_compile() -> bool:
    """Whether this Python makes the byte code of the machines' Python."""
    return sys.implementation.cache_tag == TAG


def byte_code(files: Tree) -> Tree:
    """The byte code of all modules; see :func:`can_compile`."""
    compiled = {}
    unchecked = py_compile.PycInvalidationMode.UNCHECKED_HASH
    with tempfile.TemporaryDirectory() as scratch, warnings.catch_warnings(action="ignore"):
        source = Path(scratch, "source")
        target = Path(scratch, "target")
        for name in (name for name in files if name.endswith(".py") and not files[name].link):
            source.write_bytes(files[name].content)
            try:
                py_compile.compile(
                    str(source), str(target), f"{HOME}/{name}", doraise=True, optimize=0, invalidation_mode=unchecked
                )
            except py_compile.PyCompileError as error:
                raise PackageError(f"a module does not compile: {error.msg.strip()}") from None
            folder, _, module = name.removesuffix(".py").rpartition("/")
            compiled[f"{folder}/__pycache__/{module}.{TAG}.pyc"] = File(target.read_bytes())
            for path in source, target:
                path.unlink()  # ext4 writes a file that replaces another to the disk at once
    return compiled
