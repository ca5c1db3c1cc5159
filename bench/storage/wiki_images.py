"""Images of MediaWiki from two releases of Debian, both on this machine's Apache and PHP."""

from __future__ import annotations

import io
import tarfile
from collections.abc import Iterator
from contextlib import contextmanager
from fnmatch import fnmatch
from pathlib import PurePosixPath

from argosy.cli.demo import base_images
from tests.real.network.current_engine import unpacked
from tests.real.network.registries import registry_on
from tests.real.network.site import Site
from tests.real.registry import Layer

#: The versions of MediaWiki in Debian 12 and in Debian 13.
OLD, NEW = "1.39", "1.43"
_SUITES = {OLD: "bookworm", NEW: "trixie"}
_PACKAGES = "apache2-bin libapache2-mod-php php-cli php-mysql php-mbstring php-xml php-intl".split()
_WWW_DATA = 33
#: Extensions and skins, which the API does not need.
_LEFT_OUT = (
    "usr/share/doc",
    "*/extensions-core",
    "var/lib/mediawiki/extensions/*",
    "*/mediawiki/skins/*",
    "var/*/LocalSettings.php",
    "var/lib/mediawiki/images/*",
)
_PHP_EXTENSIONS = (
    "mysqlnd mysqli mbstring xml dom xmlreader xmlwriter simplexml intl ctype fileinfo iconv posix tokenizer"
)
_PHP_SETTINGS = "zend_extension=opcache\n" + "".join(f"extension={name}\n" for name in _PHP_EXTENSIONS.split())
_APACHE = """\
ServerName wiki.test
Listen 8080
PidFile /tmp/apache.pid
ErrorLog "|/bin/cat"
LoadModule mpm_prefork_module /usr/lib/apache2/modules/mod_mpm_prefork.so
LoadModule authz_core_module /usr/lib/apache2/modules/mod_authz_core.so
LoadModule php_module /usr/lib/apache2/modules/libphp8.2.so
DefaultRuntimeDir /tmp
DocumentRoot /usr/share/mediawiki
<FilesMatch "\\.php$">
    SetHandler application/x-httpd-php
</FilesMatch>
"""
_FILES = {"etc/php.ini": _PHP_SETTINGS, "etc/wiki.conf": _APACHE, "usr/bin/php": '#!/bin/sh\nexec php8.2 "$@"\n'}
_SETTINGS: dict[str, object] = {
    "Env": ["PATH=/usr/sbin:/usr/bin", "PHPRC=/etc"],
    "WorkingDir": "/usr/share/mediawiki",
    "Cmd": ["apache2", "-f", "/etc/wiki.conf", "-DFOREGROUND"],
}


def _needed(member: tarfile.TarInfo) -> tarfile.TarInfo | None:
    path = PurePosixPath(member.name)
    is_translation = "i18n" in path.parts and path.suffix == ".json" and path.stem != "en"
    if is_translation or any(fnmatch(member.name, pattern) for pattern in _LEFT_OUT):
        return None
    if member.name == "var/lib/mediawiki/images":
        member.uid = member.gid = _WWW_DATA
        member.uname = member.gname = "www-data"
    return member


def _application(suite: str) -> bytes:
    """The archive of MediaWiki's files, and of the settings of its server."""
    root, data = unpacked(f"mediawiki-{suite}", "mediawiki", "mediawiki-classes", suite=suite), io.BytesIO()
    with tarfile.open(fileobj=data, mode="w") as tar:
        for folder in ("usr/share/mediawiki", "var/lib/mediawiki"):
            tar.add(root / folder, folder, filter=_needed)
        for name, text in _FILES.items():
            member = tarfile.TarInfo(name)
            member.size, member.mode = len(text), 0o755
            tar.addfile(member, io.BytesIO(text.encode()))
    return data.getvalue()


@contextmanager
def served(site: Site) -> Iterator[str]:
    """Serve both images at the same loopback address of every machine, and yield that address."""
    with registry_on(site) as registry:
        base = Layer(base_images.archive(_PACKAGES).read_bytes())
        for version, suite in _SUITES.items():
            registry.publish(f"mediawiki:{version}", [base, Layer(_application(suite))], _SETTINGS)
        yield registry.host
