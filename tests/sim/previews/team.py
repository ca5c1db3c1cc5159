"""An administrator who has deployed the shop and turned previews on, and the jobs that CI runs for it."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from actors.operator.command import Command
from argosy.control.access import FromToken
from argosy_core.rules.apps.clones.records import CLONES, ClonePhase, CloneRecord
from argosy_core.rules.records import key_of

from ..journeys.project import ROWS, SERVER, image_of
from ..journeys.site import Site
from ..journeys.visitors import ELSEWHERE, OFFICES, Visitor, password_hash

ROUTE = "web=*.previews.example,password-secret=reviewers"
PREVIEW = "shop--pr-7"
HOST = "pr-7.previews.example"
REVIEWER = Visitor(ELSEWHERE, password=1)


class Team:
    def __init__(self, site: Site, folder: Path) -> None:
        self.site = site
        self.folder = folder
        for version in (1, 2):
            site.publish(image_of(version))
        self.write(1)
        self.app("deploy", "shop", "--route=web=shop.test", f"--route=web=shop.test/admin,allow={OFFICES[0]}")
        site.containers.write("shop", "of production")
        site.ask("secret.set", {"name": "shop.reviewers", "value": f"ann:{password_hash(1)}".encode()})
        self.warnings = self.app("previews", "shop", "--route", ROUTE)
        self._token = site.ask("access.grant", {"name": "pr", "role": "operator", "previews": ["shop"]})["token"]

    def write(self, version: int, top: dict[str, Any] | None = None, **web: object) -> None:
        """Check out a version of the project."""
        service = {"image": image_of(version), "volumes": [f"rows:{ROWS}"], **SERVER, **web}
        (self.folder / "shop").mkdir(exist_ok=True)
        project = {"services": {"web": service}, "volumes": {"rows": {}}, **(top or {})}
        (self.folder / "shop/compose.yaml").write_text(json.dumps(project))

    def app(self, *words: str, status: int = 0) -> str:
        done = self.site.run("app", *words, cwd=self.folder)
        assert done.exit_code == status, done.output
        return done.stdout if "--json" in words else done.output

    @contextmanager
    def in_pull_request(self) -> Iterator[None]:
        with self.site.with_token(self._token):
            yield

    def preview(self, name: str = "pr-7", *options: str, status: int = 0) -> str:
        """Run the job of a pull request."""
        with self.in_pull_request():
            return self.app("deploy", "shop", "--preview", name, *options, status=status)

    def ask(self, verb: str, token: str = "", /, **args: object) -> Any:
        """Send a command, by default with the grant for previews."""
        return self.site.send(FromToken(token or self._token, "here", Command(verb, args)))

    def start(self, verb: str, **args: object) -> Any:
        """Send a command with the grant for previews, and return its future."""
        return self.site.fleet.leader().host.control.ask(
            FromToken(self._token, "here", Command(verb, args)), block=False
        )

    def answers(self, url: str = HOST, visitor: Visitor = REVIEWER) -> str | int:
        """Return the application that answers a visitor, or else the status."""
        self.site.world.run(1)
        (response,) = self.site.visit(url, [visitor]).values()
        return response.application or response.status

    @property
    def live(self) -> Any:
        return self.site.fleet.leader().host.raft.view.store.live

    def record(self, name: str = PREVIEW) -> CloneRecord:
        return CloneRecord.load(self.live[key_of(CLONES, name)].value)

    def await_end(self, name: str = PREVIEW) -> str:
        """Wait until the cluster has removed a preview, and return why."""
        self.site.wait(lambda: self.record(name).phase is ClonePhase.ENDED)
        return self.record(name).reason
