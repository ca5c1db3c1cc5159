"""Write ``sources.lock``: the machines' newest Python and restic, and the wheels of ``constraints.txt``."""

from __future__ import annotations

import json
import subprocess
import sys
import tempfile
import time
import tomllib
from email import message_from_bytes
from pathlib import Path

from argosy.cli.provision.package import ARCHITECTURES, GLIBC_MINOR
from argosy.cli.provision.runtime import PYTHON
from argosy.drivers.os_image.payload import DOWNLOADERS

ROOT = Path(__file__).resolve().parents[2]
PLATFORMS = {"amd64": "linux-64", "arm64": "linux-aarch64"}
#: Python, and the libraries of the modules that ``argosy/cli/provision/runtime.py`` keeps.
CONDA = {"python", "bzip2", "libexpat", "libffi", "liblzma", "libmpdec", "libuuid", "libzlib", "openssl", "zstd"}
RESTIC = "0.18"
#: The release of Debian that has this restic for arm64, which conda-forge lacks.
DEBIAN = "http://deb.debian.org/debian trixie main"
#: Local folders of wheels are not available to others.
ONLY_PYPI = ("PIP_CONFIG_FILE=/dev/null", "PIP_FIND_LINKS=", "PIP_EXTRA_INDEX_URL=")


def python(architecture: str, scratch: str) -> set[tuple[str, str]]:
    """The names and digests of conda's packages."""
    # Some builds of SQLite need ICU, which is as large as Python. The newest one without it may be older than Python
    # asks for, so tests/deploy/test_packaged_python.py checks that it has all that Python calls.
    found = [one for one in _solve(architecture, scratch, f"python={PYTHON}") if one["name"] in CONDA]
    found += [one for one in _solve(architecture, scratch, "libsqlite", "icu <0") if one["name"] == "libsqlite"]
    return {(f"conda-forge/{PLATFORMS[architecture]}/{Path(one['url']).name}", one["sha256"]) for one in found}


def restic(architecture: str, scratch: str) -> set[tuple[str, str]]:
    """The name and digest of its package.  conda-forge is preferred, because it never removes a file."""
    if architecture == "amd64":
        (one,) = (one for one in _solve(architecture, scratch, f"restic={RESTIC}") if one["name"] == "restic")
        return {(f"conda-forge/{PLATFORMS[architecture]}/{Path(one['url']).name}", one["sha256"])}
    Path(scratch, "lists/partial").mkdir(parents=True)
    Path(scratch, "list").write_text(f"deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] {DEBIAN}\n")
    options = [f"-oDir::Etc::SourceList={scratch}/list", "-oDir::Etc::SourceParts=-", f"-oDir::Cache={scratch}"]
    options += [f"-oDir::State::Lists={scratch}/lists", "-oDir::State::status=/dev/null", "-oAcquire::Languages=none"]
    options += [f"-oAPT::Architecture={architecture}", f"-oAPT::Architectures={architecture}"]
    subprocess.run(["apt-get", *options, "update", "--quiet=2", "--error-on=any"], check=True)
    fields = message_from_bytes(subprocess.check_output(["apt-cache", *options, "show", "restic"]))
    if not fields["Version"].startswith(f"{RESTIC}."):
        sys.exit(f"{DEBIAN} has restic {fields['Version']}, not {RESTIC}")
    return {(f"debian/{time.strftime('%Y%m%dT%H%M%SZ', time.gmtime())}/{fields['Filename']}", fields["SHA256"])}


def _solve(architecture: str, scratch: str, wanted: str, *pins: str) -> list[dict[str, str]]:
    settings = Path(scratch, "mambarc.yaml")
    settings.write_text(f"pinned_packages: {json.dumps(pins)}")
    command = ["env", f"CONDA_OVERRIDE_GLIBC=2.{GLIBC_MINOR}", "micromamba", "create", "--dry-run", "--json", "--yes"]
    command += [f"--prefix={scratch}/python", f"--platform={PLATFORMS[architecture]}", f"--rc-file={settings}"]
    plan = json.loads(subprocess.check_output([*command, "--override-channels", "--channel=conda-forge", wanted]))
    return plan["actions"]["LINK"]


def wheels(architecture: str, scratch: str) -> set[tuple[str, str]]:
    """The names and digests of the dependencies' wheels."""
    wanted = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["dependencies"]
    wanted = [text for text in wanted if text.partition(">")[0] not in DOWNLOADERS]
    tags = ["2014", *(f"_2_{minor}" for minor in range(17, GLIBC_MINOR + 1))]
    command = [sys.executable, "-m", "pip", "install", "--quiet", "--dry-run", "--report=-", f"--target={scratch}"]
    command += ["--only-binary=:all:", f"--python-version={PYTHON}", f"--constraint={ROOT}/constraints.txt"]
    command += [f"--platform=manylinux{tag}_{ARCHITECTURES[architecture]}" for tag in tags]
    plan = json.loads(subprocess.check_output(["env", *ONLY_PYPI, *command, *wanted]))
    found = (one["download_info"] for one in plan["install"])
    return {(Path(one["url"]).name, one["archive_info"]["hashes"]["sha256"]) for one in found}


def main() -> None:
    """Resolve both architectures."""
    with tempfile.TemporaryDirectory() as scratch:
        pins = {name: python(name, scratch) | restic(name, scratch) | wheels(name, scratch) for name in ARCHITECTURES}
    common = set.intersection(*pins.values())
    lines = ["# What the package contains besides Argosy: architecture, SHA-256, file.  `make lock` writes it."]
    for name, files in {"all": common, **{name: own - common for name, own in pins.items()}}.items():
        lines += [f"{name} {digest} {file}" for file, digest in sorted(files, key=lambda pin: Path(pin[0]).name)]
    Path(__file__).with_name("sources.lock").write_text("\n".join(lines) + "\n")


if __name__ == "__main__":
    main()
