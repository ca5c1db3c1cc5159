"""Two servers with the guestbook, and the guide for the loss of the first.  The benchmark uses them too."""

from __future__ import annotations

import re
import shlex
from pathlib import Path

from ...manual import ROOT
from ...waiting import wait_until
from ..apps.project import RELEASE_S, Project
from ..cluster import argosy_command
from .guestbook import GUIDE, NEVER, Guestbook, Servers

SECTION = "The first of two servers"
COMMANDS_MAX = 6
#: What ``cluster recover`` says before it changes anything.
BACKUP_AGE = re.compile(r"latest backup of application guestbook: .* \((.+) ago\)")


def install_on_pair(site: Servers, safe: Path) -> Guestbook:
    """Deploy the application on h1, let h2 join, and make a backup."""
    book = Guestbook(site, safe)
    site.prepare(1, 2)
    site.found(1)
    book.argosy("network", "enable", "--mode", "routes")
    book.argosy("ingress", "enable")
    (safe / "password").write_text("made-up")
    book.argosy("secret", "set", "restic-password", "--file", str(safe / "password"))
    Project(site, "guestbook").deploy("--route=web=book.test,port=8000,tls=none", PASSWORD="made-up-too")
    site.join(2)
    wait_until("the standby", lambda: len(site.ready()) == 2)
    book.write()
    book.argosy("app", "backup", "guestbook", book.repository, "--every", NEVER, "--check-days=0")
    return book


def final_status() -> int:
    """Return the exit status after which systemd does not restart a host."""
    (status,) = re.findall(r"^RestartPreventExitStatus=(.*)", (ROOT / "deploy/argosy.service").read_text(), re.M)
    return int(status)


def guide_commands() -> list[str]:
    """Return the commands that the guide runs on the second server."""
    text = GUIDE.read_text().partition(f"## {SECTION}\n")[2].partition("\n## ")[0]
    return re.findall(r"^bravo# (.*)", text, re.M)


def follow_guide(book: Guestbook) -> str:
    """Run the section's commands on h2, and return all that they print."""
    site = book.site
    own = {"bravo": "h2", "/var/lib/argosy": str(site.folder / "h2")}
    site.asked = 2
    output = ""
    for command in guide_commands():
        words = [own.get(word, word) for word in shlex.split(command)[1:]]
        if command == "systemctl stop argosy":
            site.stop_host(2)
        elif command == "systemctl start argosy":
            site.start(2)
            wait_until("the host", lambda: site.ready() == ["h2"])
        elif "--data-dir" in words:
            done = site[2].run("sh", "-c", '"$@" </dev/null 2>&1', "-", argosy_command(), *words, seconds=RELEASE_S)
            assert done.returncode == 0, done.stdout
            output += done.stdout
        else:
            output += book.argosy(*words)
    return output
