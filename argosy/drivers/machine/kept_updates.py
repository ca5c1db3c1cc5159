"""Keeps the updates that a machine has downloaded, so that it can install them after their source has dropped them.

Each version has a folder with its package and its entry of apt's index. For an installation, apt gets a copy of its
indexes in which the sources offer only the chosen entries, and a cache that has their files. So each version keeps its
origin, and the machine's pins, holds, exclusions and default release apply as usual.
"""

from __future__ import annotations

import json
import re
import shutil
import time
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path

from argosy_core.rules.updates import backlog
from argosy_core.rules.updates.backlog import Backlog

FOLDER = Path("/var/cache/argosy-updates")
#: The folders of newer versions, and of the packages that those add.
_UPGRADES = "upgrades"
_ADDITIONS = "additions"
#: Seconds by which the files of a search may be older than its entries in the backlog.
_SEARCH_S = 3600.0
#: Stores the packages that are named in its arguments, with those that they add. This continues a script that has made
#: a ``cache`` of unattended-upgrades. ``fetch_binary`` checks the file that apt has downloaded, or else gets it.
KEEP = f"""
import os, pathlib, re, sys
os.umask(0o022)
folder, *names = sys.argv[1:]
for name in names:
    cache.adjust_candidate(cache[name])
    cache.mark_upgrade_adjusted(cache[name], from_user=False)
changes = [package for package in cache.get_changes() if not package.marked_delete]
additions = [one.name + "_" + one.candidate.version for one in changes if not one.is_installed]
for package in changes:
    new = package.candidate
    kind = {_UPGRADES!r} if package.is_installed else {_ADDITIONS!r}
    place = pathlib.Path(kind, (package.name + "_" + new.version).replace(":", "="))
    kept = folder / place
    kept.mkdir(parents=True, exist_ok=True)
    os.utime(kept)
    indexes = (os.path.basename(file.filename) for file, _ in new._cand.file_list if not file.not_source)
    (kept / "indexes").write_text("\\n".join(indexes))
    if not (kept / "entry").exists():
        (kept / "additions").write_text("\\n".join(additions).replace(":", "="))
        file = os.path.basename(new.filename)
        name = "_".join((package.shortname, new.version.replace(":", "%3a"), new.architecture)) + ".deb"
        downloaded = pathlib.Path(apt_pkg.config.find_dir("Dir::Cache::Archives"), name)
        if downloaded.exists():
            shutil.copyfile(downloaded, kept / file)
        new.fetch_binary(str(kept))
        shutil.copyfile(kept / file, kept / "package.deb")  # For a local source, it is only a link.
        os.unlink(kept / file)
        entry = re.sub("(?m)^Filename: .*$", "Filename: " + str(place / "package.deb"), str(new.record).strip())
        (kept / "entry.new").write_text(entry + "\\n\\n")
        os.rename(kept / "entry.new", kept / "entry")
"""
_SETTINGS = """Dir::State::Lists "{folder}/lists";
Dir::Cache::Archives "{folder}/archives";
Dir::Cache::pkgcache "";
Dir::Cache::srcpkgcache "";
"""
_RELEASE_FILE = re.compile(r".*Release(\.gpg)?")
#: The name of an index of packages, without the suffix of its compression.
_INDEX = re.compile(r"(.*Packages)(\.\w+)?")
_FIELD = re.compile(r"^(Package|Version|Architecture): (.*)$", re.MULTILINE)


class KeptUpdates:
    """The machine's backlog, and the files of its versions. Both outlast the host process."""

    def __init__(self, folder: Path = FOLDER) -> None:
        self.folder = folder
        self._offered: dict[str, Path] = {}  # the files of the last offer, by their names in apt's cache
        try:
            self.backlog: Backlog = json.loads((folder / "backlog.json").read_text())
        except OSError, ValueError:
            self.backlog = {}
        try:
            #: The last version of each package that a round has installed.
            self.updated: dict[str, str] = json.loads((folder / "updated.json").read_text())
        except OSError, ValueError:
            self.updated = {}

    def note_installed(self, versions: Mapping[str, str]) -> None:
        """Remember the versions that a round has installed."""
        self.updated.update(versions)
        self._store("updated", self.updated)

    def _store(self, name: str, content: object) -> None:
        self.folder.mkdir(parents=True, exist_ok=True)
        self.folder.chmod(0o755)  # apt reads its sources as another user.
        draft = self.folder / f"{name}.new"
        draft.write_text(json.dumps(content))
        draft.replace(self.folder / f"{name}.json")

    def note(self, pending: Mapping[str, str], installed: Mapping[str, str]) -> None:
        """Take the result of a search, and delete the files that are no longer needed."""
        self.backlog = backlog.after_search(self.backlog, pending, installed, time.time())
        self._store("backlog", self.backlog)
        wanted = {self._place(package, version) for package, seen in self.backlog.items() for version in seen}
        for place in set(self.folder.glob(f"{_UPGRADES}/*")) - wanted:
            shutil.rmtree(place)
        since, _ = backlog.oldest(self.backlog)
        for place in self.folder.glob(f"{_ADDITIONS}/*"):
            if not since or place.stat().st_mtime < since - _SEARCH_S:
                shutil.rmtree(place)

    def clear(self) -> None:
        """Forget and delete everything."""
        self.backlog = {}
        self.updated = {}
        shutil.rmtree(self.folder, ignore_errors=True)

    def versions(self) -> Iterator[tuple[str, str]]:
        """Yield each package with each of its kept versions, the oldest first."""
        for package, seen in self.backlog.items():
            yield from ((package, version) for version in seen if (self._place(package, version) / "entry").exists())

    def offer(self, versions: Mapping[str, str], lists: Path = Path("/var/lib/apt/lists")) -> Path:
        """Return the settings with which apt sees only these versions. ``lists`` has its real indexes."""
        for name in ("lists", "archives"):
            shutil.rmtree(self.folder / name, ignore_errors=True)
            (self.folder / name / "partial").mkdir(parents=True)
        indexes: dict[str, list[str]] = {}
        for file in sorted(lists.iterdir()):
            if _RELEASE_FILE.fullmatch(file.name) and file.exists():
                shutil.copy(file, self.folder / "lists")
            elif index := _INDEX.fullmatch(file.name):
                indexes[index[1]] = []
        chosen = [self._place(package, version) for package, version in versions.items()]
        usual = {name for place in chosen for name in self._indexes_of(place)}
        self._offered = {}
        for place in {place.name: place for place in (*self._additions_of(chosen), *chosen)}.values():
            # apt has checked the entry against its source's signature, and only root can write here.
            entry = (place / "entry").read_text()
            self._offered[_file_name(entry)] = place / "package.deb"
            for name in indexes.keys() & (self._indexes_of(place) or usual):
                indexes[name].append(entry)
        for name, entries in indexes.items():
            (self.folder / "lists" / name).write_text("".join(entries))
        (self.folder / "apt.conf").write_text(_SETTINGS.format(folder=self.folder))
        return self.folder / "apt.conf"

    def fill_cache(self, archives: Path) -> None:
        """Put the files of the offered versions into apt's cache, which the machine's settings may have moved."""
        for name, file in self._offered.items():
            (archives / name).unlink(missing_ok=True)
            try:
                (archives / name).hardlink_to(file)
            except OSError:  # It is on another file system.
                shutil.copyfile(file, archives / name)

    def _additions_of(self, chosen: Iterable[Path]) -> list[Path]:
        """Return the new packages as they were when these versions appeared. Later ones have not soaked."""
        kept = [entry.parent for entry in sorted(self.folder.glob(f"{_ADDITIONS}/*/entry"))]
        lists = [place / "additions" for place in chosen]
        if not all(map(Path.exists, lists)):  # 0.9.0 has not stored them.
            return kept
        names = {name for file in lists for name in file.read_text().splitlines()}
        return [place for place in kept if place.name in names]

    def _indexes_of(self, place: Path) -> set[str]:
        """Return the indexes that have offered a version. One that 0.9.0 has kept takes those of its successors."""
        package = place.name.partition("_")[0]
        files = [place / "indexes"] if (place / "indexes").exists() else place.parent.glob(f"{package}_*/indexes")
        names = (name for file in files for name in file.read_text().splitlines())
        return {index[1] for name in names if (index := _INDEX.fullmatch(name))}

    def _place(self, package: str, version: str) -> Path:
        return self.folder / _UPGRADES / f"{package}_{version}".replace(":", "=")


def _file_name(entry: str) -> str:
    """Return the name under which apt looks for the file of an entry in its cache."""
    fields = dict(_FIELD.findall(entry))
    return f"{fields['Package']}_{fields['Version'].replace(':', '%3a')}_{fields['Architecture']}.deb"
