"""Getting data into replicated volumes, and getting it back: bulk copies, rollbacks, and the snapshots for them."""

from __future__ import annotations

import json
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from argosy.drivers.volumes.listing import WRITE_S
from tests.real.network import images
from tests.real.network.machine import Machine
from tests.real.network.site import Site
from tests.real.storage.album import PHOTOS, ROWS, Album, argosy, prepare, write_archive
from tests.real.storage.site import ceph_config, missing, storage_site

from ..lab import Lab, MissingError, in_turns, median
from ..table import Row
from ..traffic.sites import rate_row
from ..waiting import until

SIZE, FILES = 2 << 30, 20_000
#: The goals: the share of the peer's rate, and the seconds that a rollback and the snapshots may add.
COPY_SHARE, ROLLBACK_S, SNAPSHOTS_S = 0.5, 20.0, 2.0
_PEER, _VOLUME = "cp -a and sync", "bulk.data"
_SIDE = """  side:
    image: {image}
    pull_policy: never
    stop_signal: SIGKILL
    command: probe serve 80 up
volumes:
"""


@contextmanager
def _site(lab: Lab, size: str) -> Iterator[Site]:
    lab.need("restic")
    if reason := missing():
        raise MissingError(reason)
    lab.say("starting three machines with replicated storage")
    with storage_site(Path(tempfile.mkdtemp(dir=lab.folder)), size=size, network="routes") as site:
        prepare(site)
        yield site


@contextmanager
def _album(lab: Lab) -> Iterator[Album]:
    with _site(lab, "13G") as site:
        album = Album(site, SIZE, FILES)
        album.write()
        album.compose("stop")
        album.project.deploy()
        yield album


def _timed(work: Callable[[], object]) -> float:
    begun = time.monotonic()
    work()
    return time.monotonic() - begun


class _Bulk:
    """An application with one volume, and the ways in which the archive gets into that.  Each returns its seconds."""

    def __init__(self, site: Site) -> None:
        self._site, self._folder = site, site.folder / "bulk"
        self._source, self._repository = self._folder / "files", str(site.folder / "repository")
        self._archive = write_archive(self._source, SIZE, FILES)
        self._has_backup = False

    def peer(self) -> float:
        self._deploy({"sync": False, "size": "4G"})
        return self._fill()

    def import_folder(self) -> float:
        return _timed(lambda: self._deploy({}, "./files"))

    def import_volume(self) -> float:
        machine = self._site[1]
        machine.ok("docker", "volume", "create", "bulk_data")
        folder = machine.ok("docker", "volume", "inspect", "--format={{.Mountpoint}}", "bulk_data").strip()
        machine.ok("sh", "-c", f"cp -al {self._source}/. {folder} || cp -a {self._source}/. {folder}; sync -f {folder}")
        try:
            return _timed(lambda: self._deploy({}))
        finally:
            machine.ok("docker", "volume", "rm", "bulk_data")

    def replicate(self) -> float:
        self._deploy({"storage": "local"})
        self._fill()
        filled = time.monotonic()
        if not self._has_backup:
            argosy(self._site, "app", "backup", "bulk", self._repository)
            self._has_backup = True
        time.sleep(max(0.0, filled + WRITE_S - time.monotonic()))  # files that were just written are read twice
        return _timed(lambda: argosy(self._site, "volume", "replicate", _VOLUME))

    def restore(self) -> float:
        """Into an empty volume, so that every file is written."""
        self._deploy({"size": "4G"})
        return _timed(lambda: argosy(self._site, "volume", "restore", _VOLUME, self._repository))

    def clear(self) -> None:
        """Check that the archive has arrived, and delete it."""
        machine, folder = self._mount()
        if (found := int(machine.ok("sh", "-c", f"find {folder}/archive -type f | wc -l"))) != FILES:
            raise RuntimeError(f"{found} of {FILES} files have arrived")
        argosy(self._site, "app", "remove", "bulk", "--volumes")
        listing = ("rbd", "--conf", str(ceph_config(self._site, 1)), "ls", "volumes")
        until("the volume's deletion", lambda: not self._site[1].ok(*listing).strip(), 300, 1.0)

    def _deploy(self, storage: dict[str, object], source: str = "data") -> None:
        box = {
            "image": images.MUSL,
            "pull_policy": "never",
            "command": "probe serve 80 up",
            "volumes": [f"{source}:/data"],
        }
        volumes = {"data": {"x-argosy": storage} if storage else {}} if source == "data" else {}
        (self._folder / "compose.yaml").write_text(json.dumps({"services": {"box": box}, "volumes": volumes}))
        argosy(self._site, "app", "deploy", str(self._folder))

    def _fill(self) -> float:
        machine, folder = self._mount()
        return _timed(
            lambda: machine.ok("sh", "-ec", f"cp -a {self._source}/. {folder}; sync -f {folder}", seconds=3600)
        )

    def _mount(self) -> tuple[Machine, str]:
        machine, container = self._site.container("bulk-box")
        mounts = json.loads(machine.ok("docker", "inspect", "--format={{json .Mounts}}", container))
        return machine, next(one["Source"] for one in mounts if one["Destination"] == "/data")


def copies(lab: Lab) -> list[Row]:
    """Imports, a restore and ``volume replicate`` of 2 GiB in 20,000 files, each as a whole command."""
    lab.unshare()
    with _site(lab, "7G") as site:
        bulk = _Bulk(site)
        ways = {
            "volume replicate": bulk.replicate,  # first, because it makes the backup
            "import of a Compose volume": bulk.import_volume,
            _PEER: bulk.peer,
            "volume restore": bulk.restore,
            "import of a folder": bulk.import_folder,
        }

        def rate(name: str) -> float:
            seconds = ways[name]()
            lab.say(f"{name}: {seconds:.1f} s")
            bulk.clear()
            return SIZE / 2**20 / seconds

        rates = in_turns(lab.effort.deployments, ways, rate)
    return [
        rate_row(
            f"{name}, 2 GiB in {FILES:,} files",
            {"argosy": rates[name], _PEER: rates[_PEER]},
            _PEER,
            COPY_SHARE,
            "{:.1f} MiB/s",
        )
        for name in ways
        if name != _PEER
    ]


def rollback(lab: Lab) -> list[Row]:
    """``app rollback --data`` with 2 GiB until the application answers, beside ``app stop`` and ``app start``."""
    album = lab.shared(_album)

    def answering_after(*commands: tuple[str, ...]) -> float:
        return _timed(
            lambda: ([argosy(album.site, "app", *words, "album") for words in commands], album.await_answer())
        )

    def seconds(name: str) -> float:
        if name != "argosy":
            return answering_after(("stop",), ("start",))
        _delete_snapshots(album.site)
        album.project.run(0, "deploy", VERSION="3")
        album.write()
        del album.acknowledged[-5:]
        taken = answering_after(("rollback", "--data"))
        album.check()
        return taken

    times = in_turns(lab.effort.starts, ("stop and start", "argosy"), seconds)
    ours, theirs = median(times["argosy"]), median(times["stop and start"])
    work, note = "app rollback --data with 2 GiB, until it answers", f"longest {max(times['argosy']):.1f} s"
    goal, met = f"<= {ROLLBACK_S:g} s more", ours - theirs <= ROLLBACK_S
    return [
        Row(
            work,
            f"{ours:.1f} s",
            f"stop and start {theirs:.1f} s",
            f"{ours - theirs:+.1f} s",
            goal,
            met,
            note,
            {"s": times},
        )
    ]


def snapshots(lab: Lab) -> list[Row]:
    """A release that changes the image of a third service, with and without snapshots, while a client writes."""
    album = lab.shared(_album)
    file, tags = album.project.folder / "compose.yaml", list(images.COMPILERS)
    original, waits = file.read_text(), {"argosy": list[float](), "--no-snapshot": list[float]()}

    def seconds(name: str) -> float:
        _delete_snapshots(album.site)
        tags.reverse()
        file.write_text(original.replace("\nvolumes:\n", "\n" + _SIDE.format(image=tags[0])))
        with _writing(album, waits[name]):
            options = [] if name == "argosy" else [name]
            album.project.deploy(*options)
        release = album.site.json("app", "releases", "album")[-1]
        if release["warning"] or (name == "argosy") != bool(album.site.json("volume", "snapshots", PHOTOS)):
            raise RuntimeError(f"release {release['release']} has other snapshots than it should: {release['warning']}")
        return float(release["ended"] - release["began"])

    try:
        seconds("--no-snapshot")  # it creates the service
        times = in_turns(lab.effort.few, waits, seconds)
    finally:
        file.write_text(original)
    ours, theirs = median(times["argosy"]), median(times["--no-snapshot"])
    failed, longest = waits["argosy"].count(float("inf")), {name: max(each) for name, each in waits.items()}
    note = (
        f"{failed} of {len(waits['argosy'])} requests failed; the longest took {longest['argosy']:.2f} s, and "
        f"{longest['--no-snapshot']:.2f} s without snapshots"
    )
    goal, met = f"<= {SNAPSHOTS_S:g} s more, no failed request", ours - theirs <= SNAPSHOTS_S and not failed
    work, peer = "release with snapshots of two volumes", f"--no-snapshot {theirs:.1f} s"
    return [Row(work, f"{ours:.1f} s", peer, f"{ours - theirs:+.1f} s", goal, met, note, {"s": times})]


@contextmanager
def _writing(album: Album, waits: list[float]) -> Iterator[None]:
    """Records the seconds of each request; infinity for one that fails."""
    is_over = threading.Event()

    def write() -> None:
        while not is_over.wait(0.05):
            begun, caption = time.monotonic(), f"{time.time_ns():x}"
            is_acknowledged = album.request("photos", "--data", caption)
            if is_acknowledged:
                album.acknowledged.append(caption)
            waits.append(time.monotonic() - begun if is_acknowledged else float("inf"))

    (writer := threading.Thread(target=write)).start()
    try:
        yield
    finally:
        is_over.set()
        writer.join()


def _delete_snapshots(site: Site) -> None:
    """The site has room for those of one round."""
    for volume in (ROWS, PHOTOS):
        for row in site.json("volume", "snapshots", volume):
            site.ok("volume", "snapshots", volume, "--delete", row["snapshot"])
