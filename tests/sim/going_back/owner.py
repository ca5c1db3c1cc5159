"""The owner of the journeys' shop, who types the commands that a test has chosen."""

from __future__ import annotations

import re
import shlex
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

from ..journeys import backups, project
from ..journeys.site import DAY_S, Setting, Site, open_site
from ..journeys.visitors import ELSEWHERE, OFFICES, Visitor, password_hash

REPOSITORY = backups.ADDRESS
OFFICE = OFFICES[0]
PROTECT = f"--route web=shop.test,allow={OFFICE}"
ADOPT = f"--adopt-path {project.HOST_PATH}"


class Owner(ExitStack):
    """Has a cluster of one machine with replicated storage."""

    def __init__(self, folder: Path, has_storage: bool = True) -> None:
        super().__init__()
        self.folder = folder
        self._setting = Setting(1, has_storage=has_storage)
        self._version = 0
        self.site: Site = self.enter_context(open_site(folder, self._setting))
        self.site.fleet.data["m1"][project.HOST_PATH] = b"original"
        self.site.publish(project.DATABASE)
        self.site.publish(project.image_of(0))
        self.site.ask("secret.set", {"name": "restic-password", "value": b"made-up"})
        project.write_neighbour(folder)

    def run(self, line: str, status: int = 0) -> str:
        result = self.site.run(*shlex.split(line), cwd=self.folder)
        assert result.exit_code == status, result.output
        self.site.world.run(2)
        return result.output

    def deploy(self, options: str = "", flaw: str = "", web: str = "web", routes: Sequence[str] = ()) -> str:
        """Deploy a new image."""
        self._version += 1
        image = project.image_of(self._version, flaw)
        self.site.publish(image)
        project.write_shop(self.folder, image, web, routes)
        return self.run(f"app deploy shop {options}", status=int(bool(flaw)))

    def back_up(self, options: str = "") -> str:
        """Make a backup, and return its short ID."""
        self.run(f"app backup shop {REPOSITORY} {options}")
        return self.site.backups.ids("shop")[-1]

    def back_up_cluster(self) -> None:
        (self.folder / "key").write_text(self.site.ok("secret", "recovery-key"))
        (self.folder / "password").write_text("made-up")
        self.run(f"cluster backup {REPOSITORY}")

    def lose_cluster(self) -> None:
        self.close()
        self.site = self.enter_context(open_site(self.folder, self._setting, self.site))

    def rebuild(self) -> str:
        options = "--recovery-key key --password-file password --old-machines-are-off"
        return self.run(f"cluster rebuild {REPOSITORY} {options}")

    def follow(self, advice: str, beginning: str) -> str:
        """Run the last command in a text that begins like this."""
        line = re.findall(rf"'argosy ({beginning}[^']*)'", advice)[-1]
        return "".join(map(self.run, line.split(" && argosy ")))

    def set_password(self, number: int) -> None:
        self.site.ask("secret.set", {"name": "shop.staff", "value": f"staff:{password_hash(number)}".encode()})

    def wait_days(self, days: int) -> None:
        self.site.skip(days * DAY_S)
        self.site.world.run(700)

    def visit(self, network: str = ELSEWHERE, password: int = 0, url: str = "shop.test") -> int:
        (response,) = self.site.visit(url, [Visitor(network, password)]).values()
        return response.status

    def watch_strangers(self) -> None:
        """From now on, fail as soon as a stranger gets an answer from the shop."""
        assert not self.site.answers_on(project.PORT)
        assert all(answer.application != "shop" for answer in self.site.visit("shop.test", [Visitor()]).values())
        self.site.world.call_later(0.2, self.watch_strangers)

    def services(self) -> set[str]:
        return {container.service for container in self.site.containers.running("shop")}

    def write(self, text: str) -> None:
        assert self.site.containers.write("shop", text)

    def rows(self) -> str:
        return self.site.containers.read("shop")[project.ROWS].decode().split()[1]
