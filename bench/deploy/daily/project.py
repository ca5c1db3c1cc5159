"""The project: a page that asks PostgreSQL, in the Compose file of the README and in some variants of it."""

from __future__ import annotations

import shutil
from dataclasses import dataclass, field
from enum import Enum
from pathlib import Path
from typing import Any

from . import images

PORT = 8080
#: A check without any timing, so that Docker's defaults apply.
CHECK = {"test": ["CMD", "curl", "--fail", "--silent", f"http://127.0.0.1:{PORT}/"]}
#: With ``--preload``, gunicorn listens only once the application has been imported.
_SERVER = f'["python3", "-m", "gunicorn", "--preload", "--workers=2", "--bind=:{PORT}", "shop"]'
_CODE = """\
from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.db import connection
from django.http import HttpResponse
from django.urls import path

DATABASE = dict(ENGINE="django.db.backends.postgresql", HOST="db", NAME="postgres", USER="postgres", PASSWORD="bench")
settings.configure(
    ALLOWED_HOSTS=["*"],
    DATABASES=dict(default=dict(DATABASE, CONN_MAX_AGE=None)),
    INSTALLED_APPS=["django.contrib.auth", "django.contrib.contenttypes", "django.contrib.sessions"],
    ROOT_URLCONF=__name__,
    SECRET_KEY="bench",
)
application = get_wsgi_application()


def home(request):
    with connection.cursor() as cursor:
        cursor.execute("select now()")
    return HttpResponse(VERSION, status=STATUS)


urlpatterns = [path("", home)]
"""


class Release(Enum):
    """The kinds of releases, each with its last line of code."""

    GOOD = "STATUS = 200"
    EXITING = "import a_missing_module"
    UNHEALTHY = "STATUS = 500"


@dataclass(frozen=True, slots=True)
class Project:
    """``web`` and ``db``: further keys of these services.  With ``is_static``, BusyBox serves the version as a file."""

    name: str
    web: dict[str, Any] = field(default_factory=dict)
    db: dict[str, Any] = field(default_factory=dict)
    base: str = images.LARGE
    is_static: bool = False

    def write(self, folder: Path, version: str, release: Release) -> None:
        """Write the context of the build, in which one line differs between versions."""
        if not (folder / "app").exists():
            shutil.copytree(images.dependencies() / "django/contrib/admin/static", folder / "app/static")
        command = f'["busybox", "httpd", "-f", "-p", "{PORT}"]' if self.is_static else _SERVER
        (folder / "Dockerfile").write_text(f"FROM {self.base}\nWORKDIR /app\nCMD {command}\nCOPY app .\n")
        if self.is_static:
            (folder / "app/index.html").write_text(version)
        else:
            (folder / "app/shop.py").write_text(f"{_CODE}VERSION = {version!r}\n{release.value}\n")

    def compose_file(self, own_keys: dict[str, Any]) -> dict[str, Any]:
        """The Compose file, with the keys of ``web`` that one system needs."""
        deploy = self.web.get("deploy", {}) | own_keys.get("deploy", {})
        web = {"init": True, "restart": "always", **self.web, **own_keys, "deploy": deploy}
        db = {
            "image": images.POSTGRES,
            "restart": "always",
            "environment": {"POSTGRES_PASSWORD": "bench"},
            "volumes": ["data:/var/lib/postgresql/data"],
            **self.db,
        }
        services = {"web": web} if self.is_static else {"web": web, "db": db}
        mounts = [mount for service in services.values() for mount in service.get("volumes", ())]
        return {"services": services, "volumes": {mount.partition(":")[0]: {} for mount in mounts}}
