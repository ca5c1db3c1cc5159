"""The application of which a generated fleet has many: a web service with a route, a secret and a pushed image."""

from __future__ import annotations

import hashlib
import json
from functools import cache

import msgspec

from actors.operator.arguments import UnitFile
from argosy.cli.apps.projects.folder import Units, units_of
from argosy.cli.files.parts import with_lines
from argosy_core.rules.apps.parts import contents_of
from argosy_core.rules.apps.project import scoped
from argosy_core.rules.apps.records import Contents
from argosy_core.rules.compose.source import Source
from argosy_core.rules.compose.translation import translate
from argosy_core.rules.images import names
from argosy_core.rules.unitfile import dialect, parser
from argosy_core.rules.unitfile.directives.files import SECRET_VERSION_KEY
from argosy_core.rules.unitfile.names import parse

from ..fleets.hollow_apps import BACKEND, FRONTEND, route_of

PASSWORD = b"the password of a generated application"
BACKEND_IMAGE = "registry.test/db:1"
_MODEL = "model-application"
_MODEL_VERSION = f"{scoped(_MODEL, 'password')}@{'0' * 32}"


def secret_of(application: str) -> str:
    """Return the name of an application's secret."""
    return scoped(application, "password")


def tag_of(application: str) -> str:
    """Return the tag with which an application's image was pushed."""
    return f"localhost/{application}/{FRONTEND}:latest"


def digest_of(text: str) -> str:
    """Return an invented digest, such as that of an application's image."""
    return f"sha256:{hashlib.sha256(text.encode()).hexdigest()}"


def image_of(application: str) -> str:
    """Return the name by which units fix an application's image."""
    return names.pinned(tag_of(application), digest_of(application))


def _units(name: str, containers: int, secret_version: str) -> Units:
    common = {
        "restart": "always",
        "healthcheck": {"test": ["CMD", "/bin/check"], "interval": "5s"},
        "networks": {"default": None},
        "secrets": [{"source": "password"}],
    }
    web = {
        "image": image_of(name),
        "deploy": {"replicas": containers - 1},
        "x-argosy": {"route": f"{route_of(name)},port=80,tls=none"},
    }
    config = {
        "name": name,
        "services": {FRONTEND: common | web, BACKEND: common | {"image": BACKEND_IMAGE}},
        "networks": {"default": {"name": f"{name}_default"}},
        "secrets": {"password": {"name": f"{name}_password", "environment": "PASSWORD"}},
    }
    variables = {"PASSWORD": PASSWORD.decode()}
    source = Source("compose.yaml", f"/srv/{name}", json.dumps(config).encode(), None, variables=variables)
    units = units_of(translate(source, name))

    def pinned(file: UnitFile) -> UnitFile:
        return with_lines(file, "secrets", lambda _: [f"{SECRET_VERSION_KEY}={secret_version}"])

    return units._replace(files=list(map(pinned, units.files)))


def deploy_arguments(name: str, containers: int, secret_version: str) -> dict[str, object]:
    """Return what ``argosy app deploy`` sends, once it has stored the secret and pushed the image."""
    units = _units(name, containers, secret_version)
    return {"name": name, "files": msgspec.to_builtins(units.files), "replicas": units.replicas}


@cache
def _model(containers: int) -> str:
    units = _units(_MODEL, containers, _MODEL_VERSION)
    texts = {parse(file.name).full: dialect.marked(file.merged()[0]) for file in units.files}
    specs = {unit: parser.load_shared(unit, text) for unit, text in texts.items()}
    return contents_of(texts, specs, {}, units.replicas).dump().decode()


def release_of(name: str, containers: int, secret_version: str) -> Contents:
    """Return the stored release. It renames a model, because translating each application would take minutes."""
    text = _model(containers).replace(_MODEL_VERSION, secret_version).replace(digest_of(_MODEL), digest_of(name))
    release = Contents.load(text.replace(_MODEL, name).encode())
    for unit, part in release.parts.items():
        content = dialect.marked(part.content)
        release.parts[unit] = msgspec.structs.replace(part, content=content, hash=parser.content_hash(content))
    return release
