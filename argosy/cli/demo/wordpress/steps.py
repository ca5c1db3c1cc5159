"""The steps of the demo.  They run in the workstation's network namespace."""

from __future__ import annotations

import re
import secrets
import shlex
import shutil
import ssl
import subprocess
import time
from collections.abc import Mapping
from contextlib import closing
from functools import partial
from pathlib import Path

import msgspec

from actors.operator.verbs import cluster as cluster_verbs
from actors.operator.verbs import identity as identity_verbs
from actors.operator.verbs import machine as machine_verbs
from actors.operator.verbs import storage as storage_verbs
from actors.operator.verbs.apps import app as app_verbs
from actors.operator.verbs.traffic import certificate as certificate_verbs
from actors.operator.verbs.traffic import ingress as ingress_verbs

from ..lab.cluster import FLOATING_ADDRESS, NAMES, Cluster
from ..stage import STEP_S, DemoFailed, Stage
from .blog import HOST, Blog, Post
from .readers import Readers

APP = "blog"
SERVICES = ("db", "wordpress", "web")
WEB_SERVERS = 2
#: Answers that each version of the web servers must give under load.
ANSWERS_MIN = 50
#: The size of each machine's file for the replicated storage.
STORAGE_BYTES = 2 * 1024**3
#: Seconds that one question to the cluster may take, while the demo polls.
_POLL_S = 5.0
_BAD_MIGRATION = "ALTER TABLE wp_posts DROP post_content; ALTER TABLE wp_posts ADD UNIQUE (post_author)"


def packages_of(service: Path) -> list[str]:
    """The Debian packages that the Dockerfile in a folder names."""
    (line,) = re.findall(r'^ARG PACKAGES="(.*)"$', (service / "Dockerfile").read_text(), re.M)
    return str(line).split()


def _requests(readers: Readers) -> str:
    """How many requests were made; raises :class:`DemoFailed` if one has failed."""
    count = readers.answers.total() + len(readers.failures)
    if readers.failures:
        raise DemoFailed(f"{len(readers.failures)} of {count} requests failed; the first: {readers.failures[0]}")
    return f"{count} requests, 0 failed"


class Steps:
    """Each method is a step, and raises :class:`DemoFailed` if it does not hold."""

    def __init__(self, stage: Stage, cluster: Cluster) -> None:
        self.project = cluster.folder / "wordpress"
        self.password = secrets.token_hex(8)
        self.command_line = cluster.command_line(DOMAIN=HOST, DB_PASSWORD=secrets.token_hex(8))
        self.alive = list(NAMES)
        self.authority = ""
        self._stage = stage
        self._session = stage.session
        self._cluster = cluster

    def found_cluster(self) -> None:
        """Start the hosts and the ingress."""
        first, *others = NAMES
        self._cluster.start_host(first, "--bootstrap")
        self._stage.await_("the first host", lambda: self._cluster.context.exists() and self._ready() == [first])
        for name in others:
            token = self._session.call(identity_verbs.TOKEN(role="voter"))["token"]
            self._cluster.start_host(name, f"--join={self._cluster.transport(first)}", f"--token={token}")
        self._stage.await_("three voters", lambda: self._ready() == self.alive and self._tolerates_a_loss())
        enable = ingress_verbs.ENABLE(floating_addresses=[FLOATING_ADDRESS], within=STEP_S)
        for row in self._session.call(enable, STEP_S + 10):
            if row["problem"]:
                raise DemoFailed(f"the ingress does not start on {row['machine']}: {row['problem']}")
        self.authority = self._session.call(certificate_verbs.AUTHORITY())["certificate"]
        self._stage.say(f"{', '.join(NAMES)} form a cluster, with an ingress at {FLOATING_ADDRESS}")

    def enable_storage(self) -> None:
        """From now on, new volumes are replicated."""
        self._stage.say("$ argosy storage enable")
        self._session.call(storage_verbs.ENABLE(size=STORAGE_BYTES, within=STEP_S), STEP_S + 10)
        self._stage.say("new volumes now have a copy on each machine")

    def prepare(self, example: Path, bases: Mapping[str, Path]) -> None:
        """Copy the example, and let its builds start from the local base images."""
        shutil.copytree(example, self.project, copy_function=shutil.copyfile)
        with closing(self._cluster.workstation.engine()) as engine:
            for service, archive in bases.items():
                engine.import_image_from_file(str(archive), repository=f"localhost/base/{service}")
        services = {service: {"build": {"args": {"BASE": f"localhost/base/{service}"}}} for service in bases}
        (self.project / "compose.override.yaml").write_bytes(msgspec.json.encode({"services": services}))

    def deploy(self, *options: str, status: int = 0) -> str:
        """Run the one command, which must exit with ``status``; shows and returns what it prints."""
        self._stage.say(f"$ argosy app deploy {shlex.join([self.project.name, *options])}")
        command = [*self.command_line, "app", "deploy", str(self.project), *options]
        process = subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
        )
        assert process.stdout is not None
        said = []
        with process.stdout as lines:
            for line in lines:
                said.append(line)
                self._stage.say(f"    {line.rstrip()}")
        if process.wait() != status:
            raise DemoFailed(f"the deployment: {''.join(said[-1:]).strip()}")
        return "".join(said)

    def write_post(self) -> Post:
        """Install WordPress, and publish a post."""
        blogs = self._blogs()
        self._stage.await_("the route", lambda: all(blog.request("/wp-admin/install.php") for blog in blogs))
        blogs[0].install(self.password)
        post = blogs[1].write(self.password)
        self._stage.say(f"wrote a post with a picture: https://{HOST}{post.page}")
        return post

    def rehearse_bad_update(self, post: Post) -> None:
        """Under load, try a migration that works on empty tables, and stops halfway on the real ones."""
        override = self.project / "compose.override.yaml"
        original = override.read_bytes()
        services = msgspec.json.decode(original)["services"]
        services["migrate"] = {
            "build": {"context": "db", **services["db"]["build"]},
            "environment": {"MYSQL_PWD": "${DB_PASSWORD}"},
            "command": ["mariadb", "--no-defaults", "-h", "db", "-u", "wordpress", "-e", _BAD_MIGRATION, "wordpress"],
            "depends_on": {"db": {"condition": "service_healthy"}},
        }
        services["wordpress"]["depends_on"] = {"migrate": {"condition": "service_completed_successfully"}}
        override.write_bytes(msgspec.json.encode({"services": services}))
        self._stage.say(f"added a bad migration, while readers load the site: {_BAD_MIGRATION}")
        with Readers(self._blogs(), post) as readers:
            said = self.deploy("--rehearse", status=1)
        override.write_bytes(original)
        if "Duplicate entry" not in said or len(self._session.call(app_verbs.RELEASES(APP))) != 1:
            raise DemoFailed("the rehearsal did not stop the migration for its duplicate rows")
        self._visitor().read_page(post)
        self._stage.say(f"the bad update broke only the clone: {_requests(readers)}")

    def roll_out(self, post: Post) -> None:
        """Change the web servers' image under load, after a rehearsal."""
        settings = self.project / "web" / "nginx.conf"
        settings.write_text(settings.read_text().replace("X-Web-Version 1", "X-Web-Version 2"))
        self._stage.say(
            "removed the migration, and changed web/nginx.conf; readers load the site through all three machines"
        )
        with Readers(self._blogs(), post) as readers:
            self._stage.await_("version 1", lambda: readers.answers["1"] >= ANSWERS_MIN or readers.failures)
            self.deploy(
                "--rehearse", "--test", "web", f"busybox wget -qO- http://127.0.0.1:8080{post.picture} | grep -q PNG"
            )
            self._stage.await_("version 2", lambda: readers.answers["2"] >= ANSWERS_MIN or readers.failures)
        self._stage.say(f"both web servers have version 2: {_requests(readers)}")

    def lose_each_machine(self, post: Post) -> None:
        """Each machine loses power once, the database's first.  Meanwhile all posts are read, and one is added."""
        posts = [post]
        spared = list(NAMES)
        while spared:
            database = self._stage.await_("the database", partial(self._machines_of, "db"))
            victim = max(spared, key=database.count)
            spared.remove(victim)
            self.cut_power(victim)
            for earlier in posts:
                self.read_back(earlier)
            posts.append(self._stage.await_("another post", lambda: self._visitor().write(self.password)))
            self._stage.say(f"wrote another post without {victim}: {posts[-1].page}")
            self.restore_power(victim)
        self.read_back(posts[-1])

    def cut_power(self, victim: str = "") -> None:
        """Switch off a machine, by default that of the database, and wait until the others run all services."""
        self._stage.await_("three current copies", self._is_whole)
        places = {name: self._stage.await_(name, partial(self._machines_of, name)) for name in SERVICES}
        victim = victim or places["db"][0]
        hit = ", ".join(name for name in SERVICES if victim in places[name]) or "no service"
        self._stage.say(f"cutting the power of {victim}, which runs {hit}")
        begun = time.monotonic()
        self._cluster.cut_power(victim)
        self.alive.remove(victim)

        def has_recovered() -> bool:
            counts = [sum(map(self._machines_of(name).count, self.alive)) for name in SERVICES]
            return self._ready() == self.alive and counts == [1, 1, WEB_SERVERS]

        self._stage.await_("all services", has_recovered)
        self._stage.say(f"{victim} is lost; all services are healthy after {time.monotonic() - begun:.1f} s")

    def restore_power(self, name: str) -> None:
        """Switch a machine on again, and wait until its copies are current."""
        self._cluster.restore_power(name)
        self.alive = sorted([*self.alive, name])
        self._stage.await_(f"the return of {name}", self._is_whole)
        self._stage.say(f"{name} is back, and its copies are current")

    def read_back(self, post: Post) -> None:
        """Get the post from the database and the picture from the volume."""
        blog = self._visitor(_POLL_S * 4)

        def versions() -> set[str]:
            return {blog.read_picture(post, f"?{secrets.token_hex(4)}"), blog.read_page(post)}

        self._stage.await_("the post and its picture", lambda: versions() == {"2"})
        self._stage.say(f"read the post and its picture back: {post.page} at {FLOATING_ADDRESS}")

    def _visitor(self, seconds: float = STEP_S) -> Blog:
        """Somebody who knows only the floating address."""
        return Blog(FLOATING_ADDRESS, ssl.create_default_context(cadata=self.authority), seconds)

    def _blogs(self, seconds: float = STEP_S) -> list[Blog]:
        trust = ssl.create_default_context(cadata=self.authority)
        return [Blog(self._cluster.machines[name].address, trust, seconds) for name in self.alive]

    def _ready(self) -> list[str]:
        rows = self._session.try_call(machine_verbs.LIST(), _POLL_S)
        return sorted(row["name"] for row in rows if row["state"] == "ready")

    def _is_whole(self) -> bool:
        is_current = self._session.try_call(storage_verbs.STATUS(), _POLL_S)["state"] == "healthy"
        return is_current and self._ready() == self.alive and self._tolerates_a_loss()

    def _tolerates_a_loss(self) -> bool:
        return bool(self._session.try_call(cluster_verbs.STATUS(), _POLL_S)["quorum_margin"] > 0)

    def _machines_of(self, service: str) -> list[str]:
        """The machine of each healthy instance."""
        rows = self._session.try_call(app_verbs.STATUS(APP), _POLL_S)["instances"]
        own = (row for row in rows if re.match(rf"{APP}-{service}[@.]", row["unit"]))
        return [row["machine"] for row in own if row["health"] == "passing"]
