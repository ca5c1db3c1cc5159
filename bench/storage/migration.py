"""MediaWiki's upgrade in a maintenance window under a client that writes, and the way back with its data."""

from __future__ import annotations

import json
import threading
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException, HTTPMessage
from itertools import count
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urlencode

from urllib3 import encode_multipart_formdata

from argosy.cli.demo.lab.network import in_network
from argosy_core.rules.ingress.maintenance_page import DEFAULT_HTML
from tests.real.apps.project import Project
from tests.real.network.site import Site
from tests.real.storage.site import load_images

from ..lab import Lab
from ..table import Row
from ..waiting import until
from . import wiki_images
from .sites import MARIADB, site_for_storage
from .wiki_images import NEW, OLD

#: Seconds between two requests of the client, that one request may take, and for a phase to get its writes.
_PAUSE_S = 1.0
_REQUEST_S = 120.0
_PHASE_S = 300.0
#: The writes that each release must acknowledge before the next step.
_WRITES = 10
#: MediaWiki's token for anonymous users.
_TOKEN = "+\\"


class _Write(NamedTuple):
    """An edit of a page, or an upload if the name ends with ``.dat``.  The name is also the content."""

    name: str
    began: float
    version: str = ""  # of the release that has acknowledged it
    failure: str = ""  # any answer other than that, or the maintenance page

    @property
    def got_page(self) -> bool:
        return not (self.version or self.failure)


class _Wiki:
    """A client that uses the ingresses in turn, and repeats no request."""

    def __init__(self, site: Site) -> None:
        self._site = site
        self._numbers = count(1)
        self.writes: list[_Write] = []

    def _request(
        self, turn: int, path: str, body: bytes | None = None, kind: str = ""
    ) -> tuple[int, HTTPMessage, bytes]:
        machines = list(self._site.machines.values())
        with closing(HTTPConnection(machines[turn % len(machines)].address, timeout=_REQUEST_S)) as connection:
            with in_network(self._site.client.process):
                connection.connect()
            headers = {"Host": "wiki.test", "Content-Type": kind or "text/plain"}
            connection.request("GET" if body is None else "POST", path, body, headers)
            answer = connection.getresponse()
            return answer.status, answer.headers, answer.read()

    def write(self) -> _Write:
        """Create a page, or every fourth time upload a file."""
        number, began = next(self._numbers), time.monotonic()
        name = f"Page{number}" if number % 4 else f"File{number}.dat"
        action = "edit" if number % 4 else "upload"
        own = {"title": name, "text": name} if number % 4 else {"filename": name, "file": (name, name.encode())}
        form = encode_multipart_formdata({"action": action, "format": "json", **own, "token": _TOKEN})
        try:
            status, headers, content = self._request(number, "/api.php", *form)
            if status == HTTPStatus.SERVICE_UNAVAILABLE and content == DEFAULT_HTML.encode() and headers["Retry-After"]:
                write = _Write(name, began)
            elif status == HTTPStatus.OK and json.loads(content).get(action, {}).get("result") == "Success":
                write = _Write(name, began, version=headers["X-Wiki-Version"].rpartition(".")[0])
            else:
                write = _Write(name, began, failure=f"status {status}: {content[:300]!r}")
        except (OSError, HTTPException, ValueError) as error:
            write = _Write(name, began, failure=repr(error))
        self.writes.append(write)
        return write

    @contextmanager
    def writing(self) -> Iterator[None]:
        is_over = threading.Event()

        def keep_writing() -> None:
            while not is_over.wait(_PAUSE_S):
                self.write()

        writer = threading.Thread(target=keep_writing)
        writer.start()
        try:
            yield
        finally:
            is_over.set()
            writer.join()

    def acknowledged(self, *versions: str) -> list[str]:
        return [write.name for write in self.writes if write.version in versions]

    def await_writes(self, version: str) -> None:
        def has_enough() -> bool:
            return len(self.acknowledged(version)) >= _WRITES or len(self.failures()) >= _WRITES

        until(f"writes to MediaWiki {version}", has_enough, _PHASE_S, 0.5)

    def failures(self) -> list[str]:
        return [write.failure for write in self.writes if write.failure]

    def lost(self, names: list[str]) -> list[str]:
        """Those that do not have their content, in the database and for an upload on the volume too."""
        return [name for turn, name in enumerate(names) if not self._has(turn, name)]

    def _has(self, turn: int, name: str) -> bool:
        is_upload = name.endswith(".dat")
        query = {"action": "query", "prop": "revisions", "rvprop": "content", "rvslots": "main", "formatversion": 2}
        query |= {"format": "json", "titles": f"File:{name}" if is_upload else name}
        (page,) = json.loads(self._request(turn, f"/api.php?{urlencode(query)}")[2])["query"]["pages"]
        if "revisions" not in page:
            return False
        if is_upload:
            return self._request(turn, f"/images/{name}")[2] == name.encode()
        return bool(page["revisions"][0]["slots"]["main"]["content"] == name)


def mediawiki(lab: Lab) -> list[Row]:
    """MediaWiki from Debian 12 to 13 with ``--rehearse --maintenance``, and ``rollback --data``."""
    with site_for_storage(lab, has_own_disks=False) as site, wiki_images.served(site) as registry:
        site.ok("network", "enable", "--mode", "routes")
        site.ok("storage", "enable", "--size", "3G")
        site.ok("--timeout", "150", "ingress", "enable")
        load_images(site, MARIADB)
        project = Project(site, str(Path(__file__).with_name("wiki")), "wiki", REGISTRY=registry, WIKI_VERSION=OLD)
        lab.say(project.deploy())
        wiki = _Wiki(site)
        upgrade = _upgrade(lab, project, wiki)
        lab.say(f"{upgrade.argosy}; {upgrade.note}")
        return [upgrade, _roll_back(lab, project, wiki)]


def _upgrade(lab: Lab, project: Project, wiki: _Wiki) -> Row:
    with wiki.writing():
        wiki.await_writes(OLD)
        if failures := wiki.failures():
            raise RuntimeError(f"the wiki does not work before its upgrade: {failures[0]}")
        lab.say(project.deploy("--rehearse", "--maintenance", WIKI_VERSION=NEW))
        wiki.await_writes(NEW)
    pages = [write.began for write in wiki.writes if write.got_page]
    acknowledged, failures = wiki.acknowledged(OLD, NEW), wiki.failures()
    lost, window_s = wiki.lost(acknowledged), max(pages, default=0.0) - min(pages, default=0.0)
    return Row(
        f"MediaWiki {OLD} to {NEW} with --rehearse --maintenance",
        f"{len(failures)} of {len(wiki.writes)} requests failed; {len(lost)} of {len(acknowledged)} writes lost",
        goal="none fails, none lost",
        met=bool(pages) and not failures and not lost,
        note=f"{len(pages)} requests got the maintenance page, during {window_s:.0f} s",
        data={"failures": failures[:5], "lost": lost, "window s": window_s},
    )


def _roll_back(lab: Lab, project: Project, wiki: _Wiki) -> Row:
    """Each ingress must follow ``app maintenance`` as soon as that command has returned."""
    before, later, ingresses = wiki.acknowledged(OLD), wiki.acknowledged(NEW), project.site.machines
    project.site.ok("app", "maintenance", "on", project.name)
    is_closed = all(wiki.write().got_page for _ in ingresses)
    lab.say(project.run(0, "rollback", "--data"))
    project.site.ok("app", "maintenance", "off", project.name)
    is_back = all(wiki.write().version == OLD for _ in ingresses)
    lost, undone = wiki.lost(before), wiki.lost(later)
    return Row(
        f"app rollback --data to MediaWiki {OLD}",
        f"{len(lost)} of {len(before)} writes from before the window lost",
        goal="none lost",
        met=not lost and undone == later and is_closed and is_back,
        note=f"{len(undone)} of the {len(later)} writes to {NEW} were undone",
        data={"lost": lost, "closed at once": is_closed, "the old release accepts writes": is_back},
    )
