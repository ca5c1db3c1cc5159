"""The pages of a user's first month, in order, with the tutorial's Compose file and a simulated cluster."""

from __future__ import annotations

import os
import re
import shlex
import subprocess
from pathlib import Path

import pytest

from ... import docker_compose
from ...manual import PAGES, ROOT, Command, commands
from ..journeys import backups, project
from ..journeys.site import Setting, Site, open_site

THIS_FILE = str(Path(__file__).relative_to(ROOT))
TUTORIAL = ROOT / "docs/start/tutorial.md"
EVERYDAY, BACKUPS, THREE_SERVERS = (
    ROOT / f"docs/guides/{name}.md" for name in ("everyday", "backups", "three-servers")
)
#: Real tests take their commands from the README. The pages repeat some of them.
READ_THE_README = ("tests/real/stock/test_rented_server.py", "tests/real/ingress/test_provider.py")
IMAGES = ("registry.example.com/shop:1", "registry.example.com/shop:2", "postgres:17")
FILES = {".env": "TITLE=Shop\nDB_PASSWORD=made-up\n", "password": "made-up\n", "s3-id": "id", "s3-secret": "key"}
EDITOR = "sed -i -e s/=Shop/=Store/ -e s/shop:1/shop:2/"


@pytest.fixture
def shop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("ARGOSY_COMPOSE", str(docker_compose.program()))
    monkeypatch.setattr(project, "cache_compose", lambda _: None)  # The cache would hide the changes of .env.
    folder = tmp_path / "shop"
    folder.mkdir()
    (compose,) = re.findall(r"^```yaml\n(.*?)^```", TUTORIAL.read_text(), re.M | re.S)
    for name, text in (FILES | {"compose.yaml": compose}).items():
        (folder / name).write_text(text)
    return folder


def own_commands(page: Path) -> list[Command]:
    return [command for command in commands(page) if command.tested_by == THIS_FILE]


def comparable(text: str) -> str:
    """Return the text without what differs between runs: times, IDs, the machine's name and the widths of columns."""
    text = re.sub(r"\b[A-Z][a-z]{2} \d\d \d\d:\d\d:\d\d|\b[0-9a-f]{8}\b", "*", text)
    return re.sub(r"\s+", " ", text.replace("alpha", "m1"))


def shown_after(page: Path, command: Command) -> list[str]:
    """Return the lines of output that the page shows for a command."""
    rest = "\n".join(page.read_text().splitlines()[command.line - 1 :]).replace("\\\n", "")
    return [line for line in re.split(r"\n(?:\$ |```)", rest)[0].splitlines()[1:] if line != "..."]


def follow(site: Site, shop: Path, page: Path, command: Command) -> str:
    """Run a command, and compare its exit status and its output with the page."""
    if not command.text.startswith("argosy "):
        subprocess.run(["sh", "-c", command.text], cwd=shop, env=os.environ | {"EDITOR": EDITOR}, check=True)
        return ""
    words = shlex.split(command.text.replace("s3:https://s3.example.com/BUCKET", backups.ADDRESS), comments=True)[1:]
    redirection = ""
    if words[-2:-1] in (["<"], [">"]):
        *words, redirection, file = words
    result = site.run(*words, cwd=shop, stdin=(shop / file).read_bytes() if redirection == "<" else None)
    print(f"$ {command.text}\n{result.output}")
    assert result.exit_code == command.status
    if redirection == ">":
        (shop / file).write_text(result.stdout)
    assert not [line for line in shown_after(page, command) if comparable(line) not in comparable(result.output)]
    site.world.run(25)
    return result.output


def test_one_server_is_used_backed_up_and_rebuilt(tmp_path: Path, shop: Path) -> None:
    pages = TUTORIAL, EVERYDAY, BACKUPS
    deploy, *steps, rebuild = [(page, command) for page in pages for command in own_commands(page)]
    with open_site(tmp_path, Setting(1)) as old:
        for image in IMAGES:
            old.publish(image)
        follow(old, shop, *deploy)
        old.fleet.data["m1"]["shop.data"] = b"rows"
        for step in steps:
            follow(old, shop, *step)
    with open_site(tmp_path, Setting(1), old) as new:
        assert "at the new machines" in follow(new, shop, *rebuild), "this cluster has no floating address"
        assert "https://shop.example.com/" in new.ok("app", "status", "shop")


def test_three_servers_replicate_the_volume(tmp_path: Path, shop: Path) -> None:
    with open_site(tmp_path, Setting(1, machines=3)) as site:
        for image in IMAGES:
            site.publish(image)
        follow(site, shop, TUTORIAL, own_commands(TUTORIAL)[0])
        for command in own_commands(THREE_SERVERS):
            follow(site, shop, THREE_SERVERS, command)
        assert "Survives the loss of any one machine: yes" in site.ok("app", "status", "shop")


def test_every_page_that_names_this_file_is_run() -> None:
    assert {page for page in PAGES if own_commands(page)} == {TUTORIAL, EVERYDAY, BACKUPS, THREE_SERVERS}


def test_the_commands_that_need_real_machines_are_those_of_the_readme() -> None:
    tested = {(command.text, command.tested_by) for command in commands(ROOT / "README.md")}
    repeated = {(command.text, command.tested_by) for page in (TUTORIAL, THREE_SERVERS) for command in commands(page)}
    assert {(text, test) for text, test in repeated if test in READ_THE_README} <= tested
