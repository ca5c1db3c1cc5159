"""Backups of volumes with restic(1): their repositories, and the units that make them.  Pure.

A backup is a unit like any other: a timer starts it, its log says what it did, and it follows the volume to another
machine. For the kinds of repositories that Argosy cannot reach, this module says what to use instead.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from msgspec.structs import replace

from kernel.ports.backups import AHEAD, Repository, Snapshot

from ..unitfile.dialect import Dialect, dialect_of, marked
from ..url_passwords import password_in, scrubbed
from . import policy as backup_policy
from . import timers as backup_timers
from .passwords import as_used
from .policy import Candidate, Policy

#: The prefix of the tag that marks a backup from the maintenance window of a failed release, with its number.
MIGRATION_TAG = "argosy-failed-migration="
#: The secret that encrypts all backups, and those with the credentials for S3.
PASSWORD = "restic-password"  # noqa: S105 - a secret's name
_S3_SECRETS = {"s3-access-key-id": "AWS_ACCESS_KEY_ID", "s3-secret-access-key": "AWS_SECRET_ACCESS_KEY"}
#: Among a repository's variables: create it in the format that restic before 0.14 reads, which has no compression.
FIRST_FORMAT = "ARGOSY_RESTIC_FIRST_FORMAT"
#: Among a repository's variables: nothing may be written to it, not even a lock.
READ_ONLY = "ARGOSY_RESTIC_READ_ONLY"
#: The default number of backups that are kept of a volume.
KEEP = backup_policy.KEEP
#: The tag with the owner and mode of the volume's own directory, which restic does not store.
ROOT_TAG = "argosy-root="
#: The tag of a backup that lacks files which could not be read.
INCOMPLETE_TAG = "argosy-incomplete"
#: The one reason for an unsafe backup that the operator has chosen.
PAUSES_OFF = "pauses are turned off"
#: The prefix of the name of a staging directory.
STAGING_PREFIX = ".argosy-staging-"
#: Seconds by which a backup may be dated ahead.  A wrong time zone accounts for less.
_AHEAD_S_MAX = 86400.0
#: The directory that receives a restored volume until it is complete.
_PART = ".argosy-restore"
#: Strings that need no escaping in a unit file, or between double quotes in a shell.
_LITERAL = r"[^\s\"'`%\\$]+"

_UNIT = """[Unit]
Description={description}
[Service]
Type=oneshot
WorkingDirectory={path}
Environment=RESTIC_REPOSITORY={repository} RESTIC_CACHE_DIR=/var/cache/restic
KillSignal=SIGINT
{commands}
[X-Argosy]
WithVolumes={volume}
{secrets}
"""

# The unit's user may have replaced a state directory by a link.  The one link that is followed is systemd's, for
# DynamicUser=.
_CHECK_PLACE = """\
lib=$(cd /var/lib && pwd -P);
case $(pwd -P) in "$lib/{name}" | "$lib/private/{name}") ;;
*) echo "/var/lib/{name} leads to $(pwd -P): links are not followed" >&2; exit 1 ;; esac"""

# `run` waits for locks: restic before 0.16 cannot.  `restic unlock` removes only stale ones, which are those of dead
# processes of this machine and all that are older than 30 minutes; 700 attempts take longer than that.
# Status 3 means that files were left out, which is no failure if they were deleted meanwhile.
# restic refuses an empty directory, which is no failure unless the volume has had data.
_BACK_UP = """\
run() {{ for try in $(seq 700); do
  {{ said=$(restic "$@" 2>&1 >&3); status=$?; }} 3>&1;
  case $said in *"already locked"*) ;; *) break ;; esac;
  [ $try != 2 ] || echo "waiting for a lock: $said" >&2;
  restic unlock --quiet; [ $try = 1 ] || sleep $((3 + $$ % 4));
done; [ -z "$said" ] || echo "$said" >&2; return $status; }};
flock --wait 60 "$(command -v restic)" sh -c "restic cat config --no-lock >/dev/null 2>&1 || restic init" || exit;
run backup --host "{volume}" --tag "{tag}$(stat -c %u:%g:%a .)" --exclude "$(pwd -P)/{staging}*" . ||
  [ $status = 3 ] || {{ [ -z "$(ls -A)" ] && [ "$(restic snapshots --no-lock --json --host "{volume}")" = "[]" ] &&
  echo "the volume has no data yet" && exit 0; exit $status; }};
if echo "$said" | grep -v "no such file or directory" | grep -q "^error"; then
  run tag --host "{volume}" --add {incomplete} latest; exit 3; fi;
run forget --host "{volume}" --group-by host --keep-last {keep} --prune"""

#: The series of the backups that a restore with ``--in-place`` makes of the data that it deletes.
BEFORE_RESTORE = "before-restore"


def check_repository(address: str) -> None:
    """Raise ``ValueError`` unless this is a directory or a restic repository address."""
    password = password_in(address)
    shown = scrubbed(address, address)
    ends_in_path = re.match(r"\d+/|[^/?#]*@[^/?#]*/", password)  # the last @ may be in the path
    if re.search(r"[\s\"'`%\\$]" if ends_in_path else r"[\s\"'`%\\$/?#]", password):
        raise ValueError(f"the password in {shown!r} cannot contain white space, quotes or one of / ? # % \\ $")
    if not re.fullmatch(rf"(/|[a-z0-9]+:){_LITERAL}", address):
        raise ValueError(f"{shown!r} is neither an absolute path nor an address like s3:https://HOST/BUCKET")


def check_snapshot(snapshot: str) -> None:
    """Raise ``ValueError`` unless this can name a backup."""
    if not re.fullmatch(r"[0-9a-f]{4,64}|latest", snapshot):
        raise ValueError(f"{snapshot!r} is not a snapshot: 'latest', or an id that 'argosy volume backups' shows")


def secrets_of(address: str) -> dict[str, str]:
    """The secrets with a repository's credentials, each with its variable."""
    return {PASSWORD: "RESTIC_PASSWORD", **(_S3_SECRETS if address.startswith("s3:") else {})}


def opened(address: str, secrets: Mapping[str, bytes]) -> Repository:
    """A repository with its credentials; ``secrets``: the values of those that :func:`secrets_of` names."""
    variables = secrets_of(address).items()
    return Repository(address, {variable: as_used(secrets[name]) for name, variable in variables})


def read_only(repository: Repository) -> Repository:
    """Return the same repository, marked with :data:`READ_ONLY`."""
    return Repository(repository.address, repository.variables | {READ_ONLY: "1"})


def with_dates_checked(snapshots: Sequence[Snapshot], now: float) -> list[Snapshot]:
    """Mark the backups that are dated in the future, which would otherwise pass for the latest until then."""
    return [
        replace(snapshot, unsafe=AHEAD) if snapshot.time > now + _AHEAD_S_MAX and not snapshot.is_damaged else snapshot
        for snapshot in snapshots
    ]


def preferred(snapshots: Sequence[Snapshot]) -> list[Snapshot]:
    """Those among which the latest is chosen: if this cluster has made any, none that another cluster has made."""
    has_own = any(one.is_own or one.is_inherited for one in snapshots)
    return [one for one in snapshots if not (has_own and one.is_foreign)]


def origin(cluster: str, is_own: bool) -> str:
    """Who made a backup, as the object of "made by"."""
    if not cluster:
        return "an earlier version of Argosy, in an unknown cluster"
    return "this cluster" if is_own else f"another cluster ({cluster[:8]})"


def _candidates_for_latest(snapshots: Sequence[Snapshot], volume: str) -> list[Snapshot]:
    """Leave out what a restore has saved, or its repetition would bring back the data that it was to replace."""
    of_volume = (one for one in snapshots if one.volume == volume and one.series != BEFORE_RESTORE)
    return preferred([one for one in of_volume if one.is_complete or one.is_unproved])


def choose(snapshots: Sequence[Snapshot], volume: str, wanted: str) -> Snapshot:
    """A volume's latest complete backup, or the one whose id begins with ``wanted``; raises ``ValueError``."""
    if wanted == "latest":
        found = _candidates_for_latest(snapshots, volume)[-1:]
    else:
        found = [snapshot for snapshot in snapshots if snapshot.id.startswith(wanted)]
    if wanted == "latest" and found and found[0].is_unproved:
        complete = [one for one in _candidates_for_latest(snapshots, volume) if one.is_complete and not one.dump]
        earlier = f", and --snapshot {complete[-1].id[:8]} the last complete one" if complete else ""
        raise ValueError(
            f"the latest backup of {volume} may lack files, because {found[0].unsafe}: "
            f"--snapshot {found[0].id[:8]} selects it anyway{earlier}"
        )
    if len(found) == 1:
        return found[0]
    if wanted == "latest":
        others = ", ".join(sorted({snapshot.volume for snapshot in snapshots} - {volume})[:10])
        raise ValueError(
            f"the repository has no complete backup of {volume}" + (f", only of {others}" if others else "")
        )
    problem = "several backups begin with" if found else "the repository has no backup"
    raise ValueError(f"{problem} {wanted}; 'argosy volume backups {volume}' lists them")


def choose_files(snapshots: Sequence[Snapshot], volume: str, wanted: str) -> Snapshot:
    """As :func:`choose`, for a restore.  The operator must decide between the latest backup and a safer one."""
    found = choose(snapshots, volume, wanted)
    own = _candidates_for_latest(snapshots, volume)
    if wanted == "latest" and found.dump:
        found = next((one for one in own if one.run == found.run and not one.dump), found)
    if found.dump:
        raise ValueError(
            f"backup {found.id[:8]} is a dump, which {found.dump} must load: "
            f"'argosy volume dump {volume} --snapshot {found.id[:8]}' prints it"
        )
    safe = [one for one in own if one.is_safe and not one.dump]
    if wanted == "latest" and found.unsafe not in ("", PAUSES_OFF) and safe:
        raise ValueError(
            f"the latest backup of {volume} is unsafe ({found.unsafe}): --snapshot {safe[-1].id[:8]} restores "
            f"the last safe one, and --snapshot {found.id[:8]} the latest"
        )
    return found


def choose_dump(snapshots: Sequence[Snapshot], volume: str, wanted: str) -> Snapshot:
    """As :func:`choose`, among the volume's complete dumps."""
    dumps = [one for one in snapshots if one.volume == volume and one.dump and one.is_complete]
    if not any(wanted == "latest" or one.id.startswith(wanted) for one in dumps):
        which = "" if wanted == "latest" else f" {wanted}"
        raise ValueError(f"{volume} has no complete dump{which}; 'argosy volume backups {volume}' lists its backups")
    return choose(dumps, volume, wanted)


def warning(snapshot: Snapshot) -> str:
    """What to tell whoever restores a backup; empty if it is safe, and not another cluster's."""
    found = [f"was made by {origin(snapshot.cluster, False)}"] if snapshot.is_foreign else []
    if snapshot.is_damaged:
        found.append("is damaged in the repository, so its restore will probably fail")
    elif snapshot.is_unproved:
        found.append(f"may lack files, because {snapshot.unsafe}")
    elif not snapshot.is_safe:
        reason = snapshot.unsafe if snapshot.is_complete else "some files could not be read"
        found.append(f"is unsafe ({reason}): a database in it may start with wrong data, so check it")
    if _is_marked(snapshot):
        found.append("was made after a failed migration, so its data may be half-migrated")
    return f"backup {snapshot.id[:8]} {' and '.join(found)}" if found else ""


def expired(snapshots: Sequence[Snapshot], keep: int | Policy) -> list[Snapshot]:
    """The backups that a policy does not keep, each kind counted separately; ``snapshots``: the newest last."""
    kinds: dict[tuple[str, str, str], list[Snapshot]] = {}
    for one in snapshots:
        kinds.setdefault((one.volume, one.series, one.dump), []).append(one)
    found: list[Snapshot] = []
    for kind in kinds.values():
        candidates = [_candidate(one) for one in kind]
        kept = backup_policy.kept(candidates, keep if isinstance(keep, Policy) else Policy(keep))
        found += [one for number, one in enumerate(kind) if number not in kept]
    return found


def takeover(snapshots: Sequence[Snapshot], volume: str, policy: Policy, now: float) -> backup_policy.Takeover:
    """What ``--take-over`` deletes of a volume's backups."""
    backups = [one for one in snapshots if one.volume == volume and not one.series and not one.dump]
    own = [_candidate(one) for one in backups if one.is_own]
    return backup_policy.takeover(own, [_candidate(one) for one in backups if not one.is_own], policy, now)


def _candidate(backup: Snapshot) -> Candidate:
    # An unproved backup may have lost only its note, so it does not expire early.
    is_usable = backup.is_unproved or (backup.is_complete and not backup.is_damaged)
    return Candidate(backup.time, is_usable, backup.is_safe, _is_marked(backup), backup.is_unproved)


def _is_marked(backup: Snapshot) -> bool:
    return any(tag.startswith(MIGRATION_TAG) for tag in backup.tags)


def unit_stem(volume: str) -> str:
    """The name of the service and the timer that back a volume up, without the suffix."""
    return f"backup-{volume.strip('/').replace('/', '-')}"


def repository_in(unit: str) -> str:
    """The repository that the file of a backup's service names; empty if it is another kind of file."""
    found = re.search(r"^Environment=RESTIC_REPOSITORY=(\S+)", unit, re.MULTILINE)
    return found[1] if found else ""


def relocated(unit: str, path: str) -> str:
    """The file of a backup's service, for a volume whose path has changed."""
    if not repository_in(unit) or not re.fullmatch(_LITERAL, path):
        return unit
    keys = r"^(WorkingDirectory=|AssertPathIsSymbolicLink=!).*"
    text = re.sub(keys, lambda found: found[1] + path, unit, flags=re.MULTILINE)
    return marked(text) if dialect_of(unit) is Dialect.CURRENT else text


@dataclass(frozen=True, slots=True)
class Backup:
    """Where a volume is, and where its backups go; raises ``ValueError``."""

    volume: str
    path: str  # of its data on the machine that has it
    repository: str  # a directory of that machine, or an address of restic's, such as s3:https://HOST/BUCKET

    def __post_init__(self) -> None:
        check_repository(self.repository)
        if not re.fullmatch(_LITERAL, self.volume + self.path):
            raise ValueError(f"{self.path!r} cannot be backed up: it has white space, quotes or one of % \\ $")

    @property
    def name(self) -> str:
        """The name of its service and timer, without the suffix."""
        return unit_stem(self.volume)

    def unit(self, keep: int = KEEP) -> str:
        """The file of the service that makes one backup, and deletes those beyond the last ``keep``.

        It reads live files, and is only for machines that cannot run those of ``jobs.py``.
        """
        script = _BACK_UP.format(
            volume=self.volume, tag=ROOT_TAG, incomplete=INCOMPLETE_TAG, staging=STAGING_PREFIX, keep=keep
        )
        return self._unit(f"Backup of volume {self.volume}", [_shell(script)])

    def timer(self, when: str, stored: str = "") -> str:
        """The file of its timer; ``when`` is a value of OnCalendar=, and ``stored`` the timer's present file."""
        return backup_timers.timer_file(f"Backups of volume {self.volume}", when, stored)

    def restoring(self, snapshot: str) -> str:
        """The file of a service that replaces the data with a backup; whoever runs it stops the volume's units.

        ``argosy volume restore`` does not use it: see ``argosy_core/rules/volumes/operations.py``.
        """
        check_snapshot(snapshot)
        commands = (
            f"/bin/rm -rf {_PART}",
            f"restic restore {snapshot} --host {self.volume} --target {self.path}/{_PART}",
            f"/usr/bin/find . -mindepth 1 -maxdepth 1 -not -name {_PART} -exec rm -rf {{}} +",
            f"/usr/bin/find {_PART} -mindepth 1 -maxdepth 1 -exec mv -t . {{}} +",
            f"/bin/rmdir {_PART}",
        )
        return self._unit(f"Volume {self.volume} from its backup", commands)

    def _unit(self, description: str, commands: Sequence[str]) -> str:
        if self.volume.startswith("/"):
            commands = [_shell(_CHECK_PLACE.format(name=self.volume.removeprefix("/var/lib/"))), *commands]
        secrets = secrets_of(self.repository).items()
        return _UNIT.format(
            description=description,
            path=self.path,
            repository=self.repository,
            volume=self.volume,
            commands="\n".join(f"ExecStart={command}" for command in commands),
            secrets="\n".join(f"Secret={name},type=env,target={variable}" for name, variable in secrets),
        )


def _shell(script: str) -> str:
    """The command line that runs a script, whose line breaks count as spaces."""
    lines = script.replace("$", "$$").replace("%", "%%").split("\n")
    return "/bin/sh -c '" + " \\\n".join(map(str.lstrip, lines)) + "'"  # the dialects differ about indentation


def about_missing_credentials(address: str) -> str:
    """Return what to use in place of a kind of repository whose credentials Argosy does not pass to restic."""
    kind, _, place = address.partition(":")
    if kind == "b2":
        return (
            f"Argosy reaches Backblaze B2 through its S3 endpoint: use s3:https://s3.REGION.backblazeb2.com/"
            f"{re.sub(':/?', '/', place, count=1)}, with the key's ID in the secret s3-access-key-id, and the "
            "application key in s3-secret-access-key"
        )
    if kind in ("azure", "gs", "swift"):
        return f"Argosy has no secrets for {kind}: addresses; use the provider's S3 endpoint, or an rclone: address"
    return ""
