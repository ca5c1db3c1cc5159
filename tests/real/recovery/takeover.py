"""Two servers with the guestbook, and a takeover by hand."""

from __future__ import annotations

import re
from pathlib import Path

from ...manual import ROOT
from ...waiting import wait_until
from ..apps.project import RELEASE_S, Project
from ..cluster import argosy_command
from .guestbook import NEVER, Guestbook, Servers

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


def by_hand(book: Guestbook) -> str:
    """Take over on h2 with ``cluster recover``, and return all that the commands print."""
    site = book.site
    site.asked = 2
    site.stop_host(2)
    words = ("cluster", "recover", f"--data-dir={site.folder}/h2", "--confirm=h2", "--old-machines-are-off")
    done = site[2].run(argosy_command(), *words, seconds=RELEASE_S)
    assert done.returncode == 0, done.stderr
    site.start(2)
    wait_until("the host", lambda: site.ready() == ["h2"])
    return done.stderr + done.stdout + book.argosy("--endpoint", site.address(2), "app", "restore", "guestbook")
