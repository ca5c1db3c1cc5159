"""Real apt and unattended-upgrades install the versions that have soaked, also after their source has dropped them.

The test runs itself in a mount namespace in which apt and dpkg have empty folders, and the only source is local.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import pytest

from argosy.drivers.machine import distribution
from argosy_core.rules.records.way_back import WayBack
from argosy_core.rules.troubles.infrastructure.unpatched import way_back

from ...test_tidy import ROOT
from ...waiting import wait_until
from ..network.current_engine import unpacked

_SOURCE = Path("/var/cache/source")
_PRIVATE = """for folder in /etc/apt /var/cache /var/lib/apt /var/lib/dpkg /var/log /run; do mount -t tmpfs none $folder; done
mkdir -p /etc/apt/apt.conf.d /etc/apt/preferences.d /var/cache/apt/archives/partial /var/cache/source /run/lock
mkdir -p /var/lib/apt/lists/partial /var/lib/dpkg/info /var/lib/dpkg/updates /var/log/apt /var/log/unattended-upgrades
touch /var/lib/dpkg/status
echo 'deb [trusted=yes] file:/var/cache/source ./' >/etc/apt/sources.list
echo 'Unattended-Upgrade { Origins-Pattern { "origin=Test"; }; OnlyOnACPower "false"; };' >/etc/apt/apt.conf.d/50test
echo 'Unattended-Upgrade::Skip-Updates-On-Metered-Connections "false";' >>/etc/apt/apt.conf.d/50test
exec "$@"
"""
_BUILD = """mkdir -p tree/DEBIAN; rm -f $0_*.deb
printf 'Package: %s\\nVersion: %s\\nDepends: %s\\nArchitecture: all\\nMaintainer: none\\nDescription: none\\n' "$0" "$1" "$2" |
    grep -v '^Depends: $' >tree/DEBIAN/control
dpkg-deb -Znone --build tree .
sum() { sha256sum <$1 | cut -c-64; }
for file in *.deb; do
    dpkg-deb --field $file
    printf 'Filename: ./%s\\nSize: %s\\nSHA256: %s\\n\\n' $file $(wc -c <$file) $(sum $file)
done >Packages
printf 'Origin: Test\\nSuite: stable\\nDate: %s\\nSHA256:\\n %s %s Packages\\n' "$(date -Ru)" $(sum Packages) $(wc -c <Packages) >Release
rm -f /var/lib/apt/lists/_*
"""
_OWN_ORIGINS = '#clear Unattended-Upgrade::Origins-Pattern;\nUnattended-Upgrade::Origins-Pattern { "origin=Test"; };\n'
_OTHER_DAY = f'Unattended-Upgrade::Update-Days {{ "{(int(time.strftime("%w")) + 3) % 7}"; }};\n'
_PINS = "Package: *\nPin: release a=stable\nPin-Priority: 900\n\nPackage: *\nPin: release o=*\nPin-Priority: -10\n"
#: Files below /etc/apt that administrators commonly have.
_SETTINGS = {
    "none": {},
    "own cache": {"apt.conf.d/52cache": 'Dir::Cache::Archives "/var/cache/apt/archives/";\n'},
    "own origins": {"apt.conf.d/52local": _OWN_ORIGINS + 'APT::Default-Release "stable";\n' + _OTHER_DAY},
    "pins": {"preferences.d/stable": _PINS},
}
_FURTHER = pytest.mark.thorough("further settings")
#: Debian's Python finds the unpacked libraries, although it is started with ``-I``.
_LIBRARIES = "import sys; sys.path.append({!r})\n"


@pytest.mark.skipif(os.geteuid() != 0 or not shutil.which("apt-get"), reason="it needs root and apt")
@pytest.mark.parametrize(
    "settings", [name if name == "own origins" else pytest.param(name, marks=_FURTHER) for name in _SETTINGS]
)
def test_soaked_versions_are_installed_from_a_source_that_has_moved_on(settings: str) -> None:
    suite = subprocess.check_output(["sh", "-c", ". /etc/os-release; echo $VERSION_CODENAME"], text=True).strip()
    root = unpacked(f"unattended-{suite}", "unattended-upgrades", "python3-apt", "python3-distro-info", suite=suite)
    command = ["unshare", "--mount", "--net", "sh", "-ec", _PRIVATE, "-", sys.executable, "-m", __name__, str(root)]
    done = subprocess.run([*command, settings], cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def _run(*command: str, limit_s: int = 0) -> subprocess.CompletedProcess[str]:
    """Run a program as the host would, but without systemd."""
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    print(done.stdout)
    return done


def _publish(package: str, version: str, depends: str = "") -> None:
    subprocess.run(["sh", "-ec", _BUILD, package, version, depends], cwd=_SOURCE, check=True, capture_output=True)


def _installed() -> dict[str, str]:
    return dict(line.split()[1:] for line in distribution._installed())


def _scenario() -> None:
    for package in ("kernel", "library"):
        _publish(package, "1")
    _run("sh", "-ec", f"dpkg --install {_SOURCE}/*.deb").check_returncode()
    _publish("kernel-2", "2")
    _publish("kernel", "1:2", "kernel-2")
    system = distribution.HostDistribution(lambda: None, may_install=True)
    system.manage(True)
    system.search()
    soaked = system.state()
    assert (soaked.packages, soaked.oldest_missing, soaked.problem) == (("kernel 1:2",), "kernel", "")

    wait_until("the next second", lambda: time.time() > soaked.missing_since + 1)  # The state has whole seconds.
    _publish("kernel-2", "3")
    system.search()
    (_SOURCE / "kernel-2_3_all.deb").unlink()
    _publish("kernel", "1:3")
    _publish("library", "2")
    with Path("/etc/apt/sources.list").open("a") as sources:
        sources.write("deb [trusted=yes] file:/var/cache/broken ./\n")
    system = distribution.HostDistribution(lambda: None, may_install=True)
    with pytest.raises(OSError, match="apt-get update"):
        system.search()
    assert system.state().packages == ("kernel 1:3", "library 2")
    assert system.state().missing_since == soaked.missing_since

    veto = Path("/etc/apt/preferences.d/0-veto")
    veto.write_text("Package: kernel\nPin: version 1:2\nPin-Priority: -1\n")
    assert not system.select(soaked.packages).versions
    veto.unlink()
    for index in system._kept.folder.glob("*/kernel*2/indexes"):  # 0.9.0 has not stored them.
        index.unlink()
    selection = system.select(soaked.packages)
    assert selection == ({"kernel": "1:2"}, WayBack(lost={"kernel": "1"}))
    system.install()
    assert _installed() == {"kernel": "1:2", "kernel-2": "2", "library": "1"}
    assert _run("apt-mark", "showauto").stdout.split() == ["kernel-2"]
    assert system.state().missing_since > soaked.missing_since

    system.select(None)
    system.install()
    assert _installed()["kernel"] == "1:3" and _installed()["library"] == "2"
    assert not system.state().missing_since
    assert not system.state().undone
    assert not list(system._kept.folder.glob("*/*/package.deb"))

    _publish("library", "1")
    _run("apt-get", "update")
    printed = way_back("m1", WayBack({"library": "1"})).partition(": ")[2].removesuffix(" . ")
    subprocess.run(["sh", "-ec", printed], input=b"y\n", check=True)
    assert _installed()["library"] == "1"
    assert _run("apt-mark", "showhold").stdout.split() == ["library"]
    assert distribution.HostDistribution(lambda: None, may_install=True).state().undone == ("library 2",)


def _main(root: Path, settings: str) -> None:
    for name, text in _SETTINGS[settings].items():
        Path("/etc/apt", name).write_text(text)
    libraries = root / "usr/lib/python3/dist-packages"
    with tempfile.TemporaryDirectory() as programs, pytest.MonkeyPatch.context() as patch:
        Path(programs, "needrestart").symlink_to("/bin/true")
        patch.setenv("PATH", f"{programs}:{root}/usr/bin:/usr/sbin:/usr/bin:/sbin:/bin")
        patch.setenv("PYTHONPATH", str(libraries))
        patch.setenv("LC_ALL", "C.UTF-8")
        patch.setattr(distribution, "_LIST_UPDATES", _LIBRARIES.format(str(libraries)) + distribution._LIST_UPDATES)
        patch.setattr(distribution, "_run", _run)
        patch.setattr(distribution, "PROGRAMS", ())
        _scenario()


if __name__ == "__main__":
    _main(Path(sys.argv[1]), sys.argv[2])
