"""Builds packages on a stock machine, and offers them to it as Debian's security updates."""

from __future__ import annotations

from .machine import StockMachine

_FOLDER = "mkdir -p /srv/security; cd /srv/security; rm -rf tree\n"
_BUILD = """mkdir -p tree/DEBIAN tree/etc
printf 'Package: %s\\nVersion: %s\\nArchitecture: all\\nMaintainer: none\\nDescription: none\\n' $0 $1 >tree/DEBIAN/control
echo /etc/$0.conf >tree/DEBIAN/conffiles
echo "default $1" >tree/etc/$0.conf
dpkg-deb --build tree $0.deb
"""
_REPACK = """dpkg-deb --raw-extract /srv/repository/$0_*.deb tree
sed -i "s/^Version: .*/&+$1/" tree/DEBIAN/control
(cd tree; eval "$2")
dpkg-deb -Znone --build tree $0.deb
"""
_PUBLISH = """sum() { sha256sum <$1 | cut -c-64; }
for file in *.deb; do
    dpkg-deb --field $file
    printf 'Filename: ./%s\\nSize: %s\\nSHA256: %s\\n\\n' $file $(wc -c <$file) $(sum $file)
done >Packages
. /etc/os-release
printf 'Origin: Debian\\nLabel: Debian-Security\\nCodename: %s-security\\nDate: %s\\nSHA256:\\n %s %s Packages\\n' \
    $VERSION_CODENAME "$(date -Ru)" $(sum Packages) $(wc -c <Packages) >Release
echo 'deb [trusted=yes] copy:/srv/security ./' >/etc/apt/sources.list.d/security.list
"""


def install(machine: StockMachine, package: str) -> None:
    """Install version 1 of a package that has only the file ``/etc/PACKAGE.conf``."""
    machine.ok("sh", "-ec", f"{_FOLDER}{_BUILD}dpkg --install $0.deb", package, "1")


def offer(machine: StockMachine, package: str, version: int) -> None:
    """Offer another version of such a package."""
    machine.ok("sh", "-ec", _FOLDER + _BUILD + _PUBLISH, package, str(version))


def offer_repacked(machine: StockMachine, package: str, suffix: str, change: str = "") -> None:
    """Offer one of Debian's packages with a suffix to its version.  The command ``change`` runs among its files."""
    machine.ok("sh", "-ec", _FOLDER + _REPACK + _PUBLISH, package, suffix, change)
