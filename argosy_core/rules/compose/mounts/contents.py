"""Secrets and configs: a config from a file is shipped, and all others are stored as secrets."""

from __future__ import annotations

import posixpath
import re

from ...apps.project import scoped
from ...files.archive import ARCHIVE_BYTES_MAX
from ...unitfile import secrets
from ...unitfile.directives.files import SYNCED, WRITABLE
from ...wording import format_size
from ..context import Context, Unit
from ..model import Content, Grant
from ..report import Place
from ..source import Kind
from . import private_keys
lazy from ...volumes.machine_paths import is_within

_OPTION = re.compile(r",\s*[A-Za-z]+=")
#: Files that programs refuse if others can read them: by their names, and by their first bytes.
_PRIVATE_NAME = re.compile(r"(?i).*keyfile|\.pgpass")
_PRIVATE_KEY = re.compile(rb"-----BEGIN [A-Z ]*PRIVATE KEY-----")


def load(context: Context) -> dict[tuple[str, str], str]:
    """Store what the services are granted; returns the names of the secrets, by section and key."""
    names: dict[tuple[str, str], str] = {}
    for section, declared in (("secrets", context.model.secrets), ("configs", context.model.configs)):
        used = {grant.source for unit in context.units.values() for grant in getattr(unit.service, section)}
        for key in sorted(used & declared.keys(), key=lambda key: (not declared[key].external, key)):
            place = (section, key)
            content = declared[key]
            if content.external:
                name = names[place] = content.name or key
                context.secret_names.reserve(place, name)
                stored = scoped(context.application, name)
                context.report.note(
                    place, f"is external: store it first with 'argosy secret set {stored}'", is_void_in_clone=True
                )
            elif section == "secrets" and _is_empty(context, place, content.file):
                context.report.warn(place, f"{context.shown(content.file)} is empty, so the services get an empty file")
            elif section == "secrets" or not content.file:
                names[place] = context.secret_names.of(place, key)
                context.secrets[names[place]] = _value(context, place, content)
            elif context.kind(content.file, place) is Kind.MISSING:
                context.report.refuse(place, f"the file {context.shown(content.file)} is missing")
    return names


def _is_empty(context: Context, place: Place, path: str) -> bool:
    """No secret can be empty; such a file is shipped."""
    return bool(path) and context.kind(path, place) is Kind.FILE and not context.start_of(path, place)


def _value(context: Context, place: Place, content: Content) -> bytes:
    value: bytes | None = content.content.encode()
    if content.file:
        value = _read(context, place, content.file)
    elif content.environment and (text := context.variable_of(*place)) is not None:
        value = text.encode()
    elif content.environment:
        context.report.refuse(place, f"the variable {content.environment} is not set")
        value = None
    if value is not None and not 0 < len(value) <= secrets.SECRET_BYTES_MAX:
        size = "too large" if value else "empty"
        context.report.refuse(place, f"is {size}: a secret must have 1 to {secrets.SECRET_BYTES_MAX} bytes")
    return value or b""


def _read(context: Context, place: Place, path: str) -> bytes | None:
    kind = context.kind(path, place)
    if kind is not Kind.FILE:
        problem = "is missing" if kind is Kind.MISSING else "is not a regular file"
        context.report.refuse(place, f"the file {context.shown(path)} {problem}")
        return None
    try:
        return context.source.disk.read(path, secrets.SECRET_BYTES_MAX + 1)
    except OSError as error:
        context.report.refuse(place, f"cannot read {context.shown(path)}: {error.strerror}")
        return None


def translate(context: Context, unit: Unit, names: dict[tuple[str, str], str]) -> None:
    """Give a service its secrets and configs."""
    for section, folder in (("secrets", secrets.FOLDER), ("configs", "/")):
        grant: Grant
        for grant in getattr(unit.service, section):
            target = posixpath.join(folder, grant.target or grant.source)
            options = {"uid": grant.uid, "gid": grant.gid, "mode": octal(grant.mode)}
            if name := names.get((section, grant.source)):
                given = _options({"target": target, **options})
                unit.text.add_words(section, "Secret", [",".join((name, *given))])
                if section == "configs" and not context.model.configs[grant.source].external:
                    _copy_in(context, unit, target)
                _explain_access(context, options)
                file = getattr(context.model, section)[grant.source].file
                if file and not any(options.values()):
                    private_keys.protect(context, unit, section, file, target)
            elif content := getattr(context.model, section).get(grant.source):
                ship(context, unit, section, content.file, target, **options)
            else:
                unit.text.refuse(section, f"{grant.source} is not among the project's {section}")


def _copy_in(context: Context, unit: Unit, target: str) -> None:
    """Compose writes an inline config into the container, where an entrypoint may edit it or change its owner."""
    if context.source.is_upgraded and context.source.is_since("0.8.0"):
        unit.text.add_words("configs", "CopySecret", [target])


def ship(context: Context, unit: Unit, origin: str, path: str, target: str, **options: str) -> None:
    """Let a file or a folder of the author's disk travel with a unit."""
    source = context.relative(path)
    mount = options.pop("mount", "")
    if _OPTION.search(f"{source} {target}"):
        unit.text.refuse(origin, f"{context.shown(path)} or its target has a part like ',name='; rename it")
    elif not context.can_ship(path, (*unit.text.place, origin)):
        limit = format_size(ARCHIVE_BYTES_MAX)
        remedy = "mount a folder that contains it, which becomes a volume"
        unit.text.refuse(origin, f"{context.shown(path)} is larger than the {limit} that can be shipped; {remedy}")
    else:
        if not any(options.values()):
            options = _protection(context, unit, origin, path)
            if options:
                private_keys.keep_readable(context, unit, origin, target)
            else:
                private_keys.protect(context, unit, origin, path, target, is_writable=mount == WRITABLE)
        given = _options({"target": target, **options, "mount": mount})
        unit.text.add(origin, "X-Argosy.File", ",".join((source, *given)))
        _explain_access(context, options)
        _warn_of_secrets(context, unit, origin, path)


def sync(context: Context, unit: Unit, origin: str, path: str, target: str) -> bool:
    """Let each release bring the edits in a folder into its volume; returns whether that can be written."""
    source = context.relative(path)
    is_plain = source.isprintable() and source == source.strip() and not _OPTION.search(f"{source} {target}")
    if can_sync := is_plain and context.source.is_upgraded:
        unit.text.add(origin, "X-Argosy.File", f"{source},target={target},mount={SYNCED}")
        _warn_of_secrets(context, unit, origin, path)
    return can_sync


def _explain_access(context: Context, options: dict[str, str]) -> None:
    if not any(options.values()):
        context.report.note((), "by default, shipped files and secrets belong to root, and all users can read them")


def _warn_of_secrets(context: Context, unit: Unit, origin: str, folder: str) -> None:
    for file in (secret.file for secret in context.model.secrets.values()):
        if file and file != folder and is_within(file, folder):
            risk = "the container gets it, and it is encrypted only if it is private (chmod 600)"
            unit.text.warn(origin, f"the secret {context.shown(file)} is shipped with {context.shown(folder)}: {risk}")


def _protection(context: Context, unit: Unit, origin: str, path: str) -> dict[str, str]:
    """The options with which a single key keeps its owner and mode, also on machines that lack ``PrivateKey=``."""
    place = (*unit.text.place, origin)
    if context.kind(path, place) is not Kind.FILE:
        return {}
    if not _PRIVATE_KEY.search(context.start_of(path, place)) and not _PRIVATE_NAME.fullmatch(posixpath.basename(path)):
        return {}
    access = context.source.disk.access(path)
    return {} if access.mode & 0o004 else {"uid": str(access.uid), "gid": str(access.gid), "mode": octal(access.mode)}


def _options(options: dict[str, str]) -> list[str]:
    return [f"{key}={value}" for key, value in options.items() if value]


def octal(mode: int | str | None) -> str:
    """A file's mode, which Compose prints as a number or in octal digits; empty for none."""
    return f"{mode:04o}" if isinstance(mode, int) else mode or ""
