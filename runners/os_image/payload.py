"""What a system image has besides Debian's packages: the files of ``tree/``, and Argosy as it is installed here."""

from __future__ import annotations

import re
import sys
import tarfile
from collections.abc import Iterator
from importlib import metadata
from pathlib import Path

#: Where Argosy's virtual environment is in the image.
HOME = "usr/lib/argosy"
#: Argosy's packages, for an installation that refers to a source tree.
PACKAGES = ("actors", "argosy", "brain", "cli", "fleet", "gateway", "host", "kernel", "metrics", "runners", "transport")
#: Dependencies that only a workstation needs, to assemble the Debian package; they take 100 MB.
DOWNLOADERS = frozenset({"pip", "py-rattler"})
#: Files of an installed package that only make sense where it is installed.
_LEFT_OUT = {"..", "__pycache__", ".pth", "direct_url.json", "RECORD", "REQUESTED"}
#: Of these packages Argosy needs only the files that match, and not what they require.
_PARTLY = {"plotly": re.compile(r"plotly/(__init__\.py|package_data/plotly\.min\.js)$|plotly-[^/]*\.dist-info/")}
#: What Terraform leaves among the examples of a source tree; it may contain secrets.
_TERRAFORM_STATE = re.compile(r"/\.terraform|\.tfstate|\.tfvars")
#: A requirement of a package: its name, and the condition under which it is needed.
_REQUIREMENT = re.compile(r"([\w.-]+)[^;]*(?:;\s*(.*))?")


def write(path: Path, epoch: int) -> None:
    """Write the payload as a reproducible tar archive; ``epoch`` is the time of all of them."""
    files = dict(_files_below(Path(__file__).parent / "tree", ""))
    packages = f"{HOME}/lib/python{sys.version_info.major}.{sys.version_info.minor}/site-packages/"
    for name, source in _installed_files("argosy"):
        files[packages + name] = source
    _archive(path, files, epoch)


def write_folder(path: Path, folder: Path, epoch: int) -> None:
    """Write a tar archive of an operator's own files."""
    _archive(path, dict(_files_below(folder, "")), epoch)


def _archive(path: Path, files: dict[str, Path], epoch: int) -> None:
    with tarfile.open(path, "w", format=tarfile.GNU_FORMAT, dereference=True) as archive:
        for name, source in sorted(files.items()):
            entry = archive.gettarinfo(source, name)
            entry.uid = entry.gid = 0
            entry.uname = entry.gname = ""
            entry.mtime = epoch
            entry.mode = 0o755 if entry.mode & 0o100 else 0o644
            with open(source, "rb") as file:
                archive.addfile(entry, file)


def _files_below(folder: Path, prefix: str) -> Iterator[tuple[str, Path]]:
    for path in folder.rglob("*"):
        if path.is_file() and "__pycache__" not in path.parts:
            yield prefix + str(path.relative_to(folder)), path


def own_files() -> Iterator[tuple[str, Path]]:
    """Argosy's files without its dependencies, with their names in ``site-packages``."""
    return _installed_files("argosy", is_alone=True)


def _installed_files(package: str, is_alone: bool = False) -> Iterator[tuple[str, Path]]:
    """The files of a package and of all that it requires, with their names in ``site-packages``."""
    left, seen = [package], set(DOWNLOADERS)
    while left:
        name = left.pop()
        if name in seen:
            continue
        seen.add(name)
        found = metadata.distribution(name)
        for file in found.files or []:
            if not _LEFT_OUT & {*file.parts, file.suffix} and (name not in _PARTLY or _PARTLY[name].match(str(file))):
                yield str(file), Path(str(found.locate_file(file)))
        left += () if is_alone or name in _PARTLY else _requirements(found)
    if re.search(r'"editable": ?true', metadata.distribution(package).read_text("direct_url.json") or ""):
        root = Path(__file__).parents[2]
        for name in PACKAGES:
            yield from _files_below(root / name, f"{name}/")
        examples = _files_below(root / "examples", "cli/example_files/")  # where a wheel has them
        yield from ((name, path) for name, path in examples if not _TERRAFORM_STATE.search(name))
        yield from _files_below(root / "deploy/debian", "cli/deploy_files/debian/")
        yield "cli/deploy_files/argosy.service", root / "deploy/argosy.service"
        yield from ((path.name, path) for path in root.glob("argosy__mypyc.*.so"))  # if the tree is compiled


def _requirements(package: metadata.Distribution) -> Iterator[str]:
    """What a package needs here: without extras, and without what is only for other systems."""
    for text in package.requires or []:
        match = _REQUIREMENT.match(text)
        assert match is not None, text
        name, condition = match[1], match[2]
        if condition and ("extra" in condition or not _is_installed(name)):
            continue
        yield name


def _is_installed(name: str) -> bool:
    try:
        metadata.distribution(name)
    except metadata.PackageNotFoundError:
        return False
    return True
