"""Keeps a project's keys and secrets private in its containers, without taking them from the services that read them.

An owner that somebody has chosen with ``chown`` is kept.  The owner of a checkout is an accident, so such a key goes to
the service's user.

Keeping a CI runner's id would lock the service out, and restart it whenever another computer deploys. Nothing tells to
which user an unknown entrypoint changes, so all users of such a container can read the key: a wrong guess could stop
the service.
"""

from __future__ import annotations

import posixpath
import re
import stat
from collections.abc import Iterator, Sequence

import msgspec

from ...apps.deployed import is_confined
from ...images import names
from ...wording import first_of
from ..context import Context, Unit
from ..model import Service
lazy from ...unitfile.container.private_keys import PRIVATE_KEYS_MAX, PrivateKey, keeps_capability
lazy from ..source import Access, Kind

_SINCE = "0.8.0"
_SECRETS_SINCE = "0.12.0"
_KEY = "PrivateKey"
_NAME = re.compile(r"(?i).*(keyfile|[._-]key|\.(p12|pfx|pk8|jks|keystore|keytab)|erlang[._-]cookie|pgpass)")
_CONTENT = re.compile(rb"-----BEGIN [A-Z ]*PRIVATE KEY")
#: The bytes of a file that are searched for a key, which may follow a chain of certificates.
_SEARCHED_BYTES = 64 * 1024
#: The most files that a message names.
_SHOWN_MAX = 5
_ROOT = "0"
#: Images that start as root, each with the user as which its server reads keys.
_READERS = {
    **dict.fromkeys(("postgres", "postgis", "pgvector", "timescaledb"), "postgres"),
    **dict.fromkeys(("mysql", "mariadb"), "mysql"),
    **dict.fromkeys(("nginx", "httpd", "caddy", "traefik", "haproxy", "registry"), _ROOT),
    "mongo": "mongodb",
    "redis": "redis",
    "valkey": "valkey",
    "rabbitmq": "rabbitmq",
    "eclipse-mosquitto": "mosquitto",
}
#: These read their keys as root, but other files in workers that run as another user.
_WITH_WORKERS = ("nginx", "httpd", "haproxy")


def protect(context: Context, unit: Unit, origin: str, path: str, target: str, is_writable: bool = False) -> None:
    """Protect the keys in a file or folder that a service gets at ``target``, and name what becomes public."""
    reader = _reader_of(unit.service)
    public: dict[str, list[str]] = {}  # by the condition and the remedy
    others = []
    for file, access in _private_entries(context, path):
        inside = posixpath.normpath(posixpath.join(target, posixpath.relpath(file, path)))
        mode = f"{access.mode & 0o777:04o}"
        if not _is_key(context, file, inside):
            if origin != "secrets" or not _protect_secret(context, unit, inside, mode):
                others.append(file)
            continue
        if _is_chosen(context, access):
            advice = _add(context, unit, origin, PrivateKey(inside, mode, access.uid, access.gid, reader))
        elif is_writable:
            advice = "; mount it with :ro, or chown it to the service's user"
        else:
            advice = _add(context, unit, origin, PrivateKey(inside, mode, reader=reader, fallback="all"))
            if not advice and not reader:
                advice = ", unless the image sets USER; set 'user' to the one that reads it, or chown it to that user"
        if advice:
            public.setdefault(advice, []).append(file)
    for advice, files in public.items():
        unit.text.warn(origin, f"all users of the container can read the key {_listed(context, files)}{advice}")
    if others:
        remedy = "to restrict a file, grant it under 'secrets' with 'uid' and 'mode'"
        if origin == "secrets":
            remedy = "if the image sets no USER, restrict it with 'user', or grant it with 'uid' and 'mode'"
        unit.text.note(origin, f"all users of the container can read the private {_listed(context, others)}; {remedy}")


def _protect_secret(context: Context, unit: Unit, target: str, mode: str) -> bool:
    """Keep the mode of a secret that is no key, and return whether it certainly has effect.

    If the service's user is not known here, the machine still protects the file for an image that sets ``USER``.
    """
    if not context.source.is_since(_SECRETS_SINCE):
        return False
    reader = _reader_of(unit.service)
    if reader == _ROOT and _image_name(unit.service) in _WITH_WORKERS:
        reader = ""
    obstacle = _add(context, unit, "secrets", PrivateKey(target, mode, reader=reader, fallback="all"))
    return bool(reader) and not obstacle


def keep_readable(context: Context, unit: Unit, origin: str, target: str) -> None:
    """Let the service read a key that ``File=`` gives its owner and mode."""
    _add(context, unit, origin, PrivateKey(posixpath.normpath(target), reader=_reader_of(unit.service)))


def check_imported(context: Context, unit: Unit, origin: str, folder: str) -> None:
    """Warn of keys that the service may be unable to read, in a folder that fills a volume with its owners intact."""
    user = _reader_of(unit.service).partition(":")[0]
    if user in ("", "root", _ROOT) or not context.can_ship(folder, (*unit.text.place, origin)):
        return
    keys = [
        file
        for file, access in _private_entries(context, folder)
        if str(access.uid) != user and not _is_chosen(context, access) and _is_key(context, file, file)
    ]
    if keys:
        remedy = "mount the folder with :ro, or chown the key to that user"
        unit.text.warn(origin, f"the user {user} may be unable to read the key {_listed(context, keys)}; {remedy}")


def write(context: Context, unit: Unit) -> None:
    """Add the lines for all keys of a service."""
    fixed = _fixed_keys(context, unit)
    if fixed is None:
        for key, origin in unit.private_keys.items():
            unit.text.add(origin, _KEY, msgspec.json.encode(key).decode())
        return
    for value in fixed:
        unit.text.add_verbatim("", _KEY, value)
    if len(unit.private_keys) > len(fixed):
        unit.text.warn("", "all users of the container can read its new private keys, until an administrator deploys")


def _fixed_keys(context: Context, unit: Unit) -> list[str] | None:
    """Return the deployed values of the key if the caller may not change them, whatever their checkout looks like."""
    deployed = context.source.deployed
    name = f"{context.application}-{unit.file.removesuffix('.container')}.service"
    if deployed is None or not deployed.is_restricted or name not in deployed.texts:
        return None
    if is_confined(context.application, name, deployed.texts):
        return None
    return re.findall(rf"^{_KEY}=(.*)", deployed.texts[name], re.MULTILINE)


def _add(context: Context, unit: Unit, origin: str, key: PrivateKey) -> str:
    """Give a unit a key, or return the end of a sentence about why it cannot have it."""
    if not context.source.is_since(_SINCE):
        return f"; deploy again as an administrator once all machines have Argosy {_SINCE}"
    if len(unit.private_keys) >= PRIVATE_KEYS_MAX:
        return f"; private_keys_max: {PRIVATE_KEYS_MAX} keys of a service are protected, so mount only those it needs"
    if not key.path.isprintable():
        return "; give it a name of printable characters"
    unit.private_keys[key] = origin
    return ""


def _reader_of(service: Service) -> str:
    """Return the ``USER[:GROUP]`` as which a service reads its keys; empty if only its image can tell."""
    if service.user.partition(":")[0] not in ("", "root", _ROOT):
        return service.user
    if not keeps_capability("SETUID", service.cap_add, service.cap_drop) and not service.privileged:
        return _ROOT
    known = _READERS.get(_image_name(service), "")
    if known and (known != _ROOT or not service.environment.get("PUID")):
        return known
    uid = service.environment.get("PUID") or ""  # Many images change to this user.
    if uid.isdecimal():
        return uid
    return _ROOT if service.user else ""


def _image_name(service: Service) -> str:
    return posixpath.basename(names.split(service.image)[0]) if service.image else ""


def _private_entries(context: Context, path: str) -> Iterator[tuple[str, Access]]:
    """Yield the files and folders at or below a path that other users cannot read."""
    disk = context.source.disk
    try:
        for entry in (path, *disk.below(path)):
            access = disk.access(entry)
            if not access.mode & stat.S_IROTH:
                yield entry, access
    except OSError:
        return  # The upload reports what is missing or unreadable.


def _is_key(context: Context, file: str, target: str) -> bool:
    disk = context.source.disk
    try:
        if disk.kind(file) is not Kind.FILE:
            return False
        return bool(
            _NAME.fullmatch(file) or _NAME.fullmatch(target) or _CONTENT.search(disk.read(file, _SEARCHED_BYTES))
        )
    except OSError:
        return False


def _is_chosen(context: Context, file: Access) -> bool:
    """Return whether a file was given to another user or group than a checkout would give it."""
    project = context.source.disk.access(context.source.directory)
    uid, gid = context.source.author
    if file.uid not in (0, project.uid, uid):
        return True
    return bool(file.mode & stat.S_IRGRP) and file.gid not in (0, project.gid, gid)


def _listed(context: Context, files: Sequence[str]) -> str:
    return first_of([*map(context.shown, files)], _SHOWN_MAX).encode(errors="replace").decode()
