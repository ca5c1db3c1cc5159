"""Commands about releases: they are built and signed locally, then published to the cluster and rolled out."""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import click
import msgspec

from actors.operator.command import Command
from actors.operator.verbs import release as release_verbs
from argosy.drivers.slots import artefact
from argosy_core.rules.unitfile import syntax
from argosy_core.rules.updates import ceph_change, release
from argosy_core.rules.updates.release import ReleaseError
from argosy_core.rules.wording import format_size

from ...output import show
from ...output.show import Answer, Table
from ...session import FAILED, USAGE, ClientSession, die
from ...usage.help import Group
from .. import complete
from ..options import answers, lists, pass_session
from .erased_paths import warn_of_erased_paths
from .release_versions import refuse_other_argosy

#: The number of chunks that are uploaded with one request.
PIECES = 16
#: Seconds that a rollout or a rollback may take to examine the machines.
_EXAMINE_S = 150.0
channel_option = click.option("--channel", default="stable", show_default=True)
_RELEASE_COLUMNS: show.Columns = [
    ("VERSION", "version"),
    ("SEQUENCE", "sequence"),
    ("FLOOR", "floor"),
    ("SIZE", lambda row: format_size(row["bytes"])),
    ("IMAGE", show.short("manifest")),
    ("UNTIL", lambda row: show.day(row["expires"])),
    ("ROLLOUT", "rollout"),
]
_MACHINE_COLUMNS: show.Columns = [
    ("MACHINE", "machine"),
    ("VERSION", "version"),
    ("SLOT", "slot"),
    ("STATE", "state"),
    ("FAILED", "failed"),
    ("WAITS FOR", "reason"),
]


@click.group("release", cls=Group)
def release_group() -> None:
    """Build, sign, publish and roll out system images.

    For the releases of an application, see `argosy app releases`.
    """


@contextmanager
def _file_checked(path: str) -> Iterator[None]:
    """Exit if a file cannot be read or written, or is not a release."""
    try:
        yield
    except OSError as error:
        die(f"{path}: {error.strerror}", USAGE)
    except ReleaseError as error:
        die(f"{error.code}: {error}", USAGE)


def _private(path: str) -> bytes:
    try:
        key = bytes.fromhex(Path(path).read_text().strip())
    except (OSError, ValueError) as error:
        die(f"--key {path}: {getattr(error, 'strerror', '') or 'not a key of `release keygen`'}", USAGE)
    if len(key) != 32:
        die(f"--key {path}: not a key of `release keygen`", USAGE)
    return key


@release_group.command("keygen")
@click.argument("file", type=click.Path(dir_okay=False))
@answers
def keygen(file: str) -> Answer:
    """Generate a key pair for signing releases.

    The private key is written to FILE; do not store it on the cluster's machines. The public key is printed.
    """
    private, public = artefact.make_key()
    with _file_checked(file):
        handle = os.open(file, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    with os.fdopen(handle, "w") as out:
        out.write(private.hex() + "\n")
    return Answer(
        {"key": public, "id": release.key_id(public)},
        public,
        hint=f"Next: argosy release trust --public {public} --key {file}",
    )


@release_group.command("trust")
@click.option("--public", "keys", multiple=True, help="A public key to trust from now on; repeatable.")
@click.option(
    "--threshold",
    default=1,
    show_default=True,
    type=click.IntRange(1, release.SIGNATURES_MAX),
    help="The number of signatures that a release needs.",
)
@click.option(
    "--key",
    "signers",
    multiple=True,
    type=click.Path(dir_okay=False),
    help="A private key to sign the change with; repeatable.",
)
@answers
@pass_session
def trust(session: ClientSession, keys: tuple[str, ...], threshold: int, signers: tuple[str, ...]) -> Answer:
    """Show or change the signing keys that machines trust.

    The initial set of keys is self-signed. Later changes need the signatures of the old keys, too.
    """
    known = session.call(release_verbs.TRUST())
    if keys:
        version = known["version"] + 1 if known else 1
        envelope = release.unsigned(release.Trust(version, threshold, keys))
        for signer in signers:
            envelope = release.sign(envelope, _private(signer))
        known = session.call(release_verbs.TRUST(envelope=envelope))
    if known is None:
        return Answer(None, error="no key is trusted yet: no machine accepts a release", status=FAILED)
    return Answer(
        known,
        f"version {known['version']}: {known['threshold']} of these must sign",
        *(f"  {key}  ({release.key_id(key)})" for key in known["keys"]),
    )


@release_group.command("build")
@click.argument("tree", type=click.Path(exists=True))
@click.argument("out", type=click.Path(dir_okay=False))
@click.option("--version", required=True)
@click.option("--sequence", required=True, type=click.IntRange(1), help="A number that grows with every release.")
@click.option(
    "--floor", default=0, show_default=True, help="The lowest sequence number that can update directly to this release."
)
@click.option("--product", default="argosy", show_default=True)
@click.option("--valid", default="90d", show_default=True, help="How long until the release expires.")
@answers
def build(tree: str, out: str, version: str, sequence: int, floor: int, product: str, valid: str) -> Answer:
    """Build the release OUT from TREE, a directory or a file system image."""
    now = int(time.time())
    try:
        expires = now + int(syntax.duration(valid))
        built = artefact.build(Path(tree), Path(out), product, version, sequence, floor, now, expires)
    except (OSError, ValueError, OverflowError) as error:
        die(f"{tree}: {error}", USAGE)
    return Answer(
        {**msgspec.to_builtins(built), "file": out},
        f"{out}: version {version}, sequence {sequence}, {format_size(built.size)}, image {built.manifest[:12]}",
        hint=f"Next: argosy release sign {out} --key FILE",
    )


@release_group.command("sign")
@click.argument("file", type=click.Path(exists=True, dir_okay=False))
@click.option("--key", required=True, type=click.Path(dir_okay=False), help="A private key from `release keygen`.")
@answers
def sign(file: str, key: str) -> Answer:
    """Add a signature to a release."""
    with _file_checked(file):
        signers = sorted(artefact.sign(Path(file), _private(key)).signatures)
    return Answer({"file": file, "signatures": signers}, f"{file}: signed by {', '.join(signers)}")


@release_group.command("publish")
@click.argument("file", type=click.Path(exists=True, dir_okay=False))
@channel_option
@answers
@pass_session
def publish(session: ClientSession, file: str, channel: str) -> Answer:
    """Upload a release, and offer it in a channel.  Machines install it once it is rolled out."""
    with _file_checked(file):
        built = artefact.Artefact(Path(file))
        sent = _send_missing(session, built)
    row = session.call(release_verbs.PUBLISH(channel=channel, envelope=built.envelope))
    return Answer(
        {**row, "sent_bytes": sent},
        f"version {row['version']} is offered in channel {row['channel']}; {format_size(sent)} were sent",
        hint=f"Next: argosy release rollout {row['version']}",
    )


def _send_missing(session: ClientSession, built: artefact.Artefact) -> int:
    """Upload the chunks that the host lacks; returns their bytes."""
    image = built.statement.manifest
    missing = set(session.call(release_verbs.MISSING(manifest=image)))
    if missing == {image}:
        session.call(release_verbs.PUT(pieces={image: built.manifest}))
        missing = set(session.call(release_verbs.MISSING(manifest=image)))
    sizes = artefact.chunk_sizes(built.entries)
    total = sum(sizes[name] for name in missing)
    with show.progress(f"version {built.statement.version}", total) as advance:
        batch: dict[str, bytes] = {}
        for name, data in built.chunks():
            if name not in missing:
                continue
            batch[name] = data
            missing.discard(name)
            if len(batch) == PIECES or not missing:
                session.call(release_verbs.PUT(pieces=batch))
                advance(sum(map(len, batch.values())))
                batch = {}
    return total


@release_group.command("list")
@channel_option
@lists
@pass_session
def list_(session: ClientSession, channel: str) -> Answer:
    """List the system images of a channel, the newest first.

    For the releases of an application, use `argosy app releases`.
    """
    rows = session.call(release_verbs.LIST(channel=channel))
    return Answer(rows, Table(rows, _RELEASE_COLUMNS))


@release_group.command("rollout")
@click.argument("version")
@channel_option
@click.option("--canaries", type=click.IntRange(0, 1000), help="The number of machines to update first; default: 1.")
@click.option("--waves", help="The cumulative percentage of machines in each wave, ending at 100; default: 10,50,100.")
@click.option("--soak", help="How long a wave must run before the next begins; default: 60s.")
@click.option("--failures", type=click.IntRange(1), help="Halt after this many failures; default: 1.")
@click.option(
    "--failure-percent",
    type=click.IntRange(1, 100),
    help="Halt if more than this percentage fails, once five machines have tried; default: 10.",
)
@click.option(
    "--upgrade-ceph",
    is_flag=True,
    help="Accept another major version of Ceph on the storage's members, which then cannot be rolled back.",
)
@click.option("--refuse-data-loss", is_flag=True, help="Exit with 1 unless the reboots are known to erase no data.")
@click.option("--yes", "-y", is_flag=True, help="In a terminal, do not count down if the reboots erase data.")
@answers
@pass_session
def rollout(
    session: ClientSession,
    version: str,
    channel: str,
    canaries: int | None,
    waves: str | None,
    soak: str | None,
    failures: int | None,
    failure_percent: int | None,
    upgrade_ceph: bool = False,
    refuse_data_loss: bool = False,
    yes: bool = False,
) -> Answer:
    """Install a published VERSION on the machines of a channel, wave after wave, one reboot at a time."""
    try:
        plan = {
            "canaries": canaries,
            "failures_max": failures or 1,
            "failure_percent": failure_percent,
            "waves": [int(part.strip().rstrip("%")) for part in waves.split(",")] if waves else None,
            "soak": syntax.duration(soak) if soak else None,
        }
    except ValueError as error:
        die(f"--waves or --soak: {error}", USAGE)
    if upgrade_ceph and failures not in (None, 1):
        die(ceph_change.HALTS_AT_ONCE, USAGE)
    refuse_other_argosy(session, channel, version)
    warn_of_erased_paths(session, channel, version, yes=yes, refuses=refuse_data_loss)
    command = release_verbs.ROLLOUT(channel=channel, version=version, plan=plan, upgrade_ceph=upgrade_ceph)
    answer = session.call(command, max(session.timeout, _EXAMINE_S))
    return Answer(
        answer,
        f"version {version} is being rolled out in channel {channel}",
        hint="Next: argosy release status --watch",
    )


@release_group.command("rollback")
@click.argument("machines", nargs=-1, shell_complete=complete.machines)
@click.option("--all", "is_all", is_flag=True, help="Choose the machines that run the channel's last rollout.")
@channel_option
@click.option("--force", is_flag=True, help="Accept an older Docker, and hidden files.")
@click.option("--cancel", is_flag=True, help="Withdraw the order from machines that have not rebooted yet.")
@answers
@pass_session
def rollback(
    session: ClientSession, machines: tuple[str, ...], is_all: bool, channel: str, force: bool, cancel: bool
) -> Answer:
    """Return MACHINES to the system in their other slot, under the reboot lock.

    Nothing changes if one of those systems would not read, or would hide, the present data. A machine does not
    install the release that it has left until you run `release forget`.
    """
    query = release_verbs.ROLLBACK.query(channel=channel, machines=machines, all=is_all, force=force, cancel=cancel)
    ordered = session.fetch(query, max(session.timeout, _EXAMINE_S))
    lines = [f"the rollout in channel {name} is halted" for name in ordered.halted]
    for name, version in sorted(ordered.machines.items()):
        lines.append(f"{name} keeps its system" if cancel else f"{name} will return to version {version}")
    return Answer(msgspec.to_builtins(ordered), *lines, hint="Next: argosy release status --watch")


@release_group.command("status")
@channel_option
@lists
@pass_session
def status(session: ClientSession, channel: str) -> Answer:
    """Show a channel's rollout, with each machine's version and what it is waiting for."""
    answer = session.call(release_verbs.STATUS(channel=channel))
    rolled = answer["rollout"]
    if rolled is None:
        text = f"channel {channel}: nothing is being rolled out"
    else:
        state = "halted" if answer.get("halted") else rolled["state"]
        text = f"channel {channel}: version {rolled['version']}, {state}: {answer.get('verdict') or rolled['reason']}"
    return Answer(answer, text, Table(answer["machines"], _MACHINE_COLUMNS))


def _state_command(make: Callable[[str, str], Command]) -> Callable[..., None]:
    @channel_option
    @click.option("--reason", default="", help="A reason to show in the status of every machine.")
    @answers
    @pass_session
    def command(session: ClientSession, channel: str, reason: str) -> Answer:
        answer = session.call(make(channel, reason))
        return Answer(answer, f"channel {channel}: version {answer['version']}: {answer['state']}")

    return command


for _name, _verb, _help in (
    ("pause", release_verbs.PAUSE, "Pause a rollout: machines that have started their update continue, others wait."),
    ("resume", release_verbs.RESUME, "Continue a rollout that was paused or halted."),
    ("halt", release_verbs.HALT, "Stop a rollout: machines that have not rebooted yet release their lock."),
):
    release_group.command(_name, help=_help)(_state_command(_verb))


@release_group.command("policy")
@click.option(
    "--window",
    "windows",
    multiple=True,
    help="An update window as 'CALENDAR for TIME', like 'Mon..Fri 22:00 Europe/Berlin for 4h'; repeatable. '' "
    "for none.",
)
@click.option(
    "--block-unit",
    "block_units",
    multiple=True,
    help="Do not reboot a machine while a matching unit runs on it; repeatable. '' for none.",
)
@click.option(
    "--block-command",
    "block_commands",
    multiple=True,
    help="Do not reboot a machine unless this command succeeds on it; repeatable. '' for none.",
)
@click.option(
    "--block-query",
    "block_queries",
    multiple=True,
    help="'URL EXPRESSION': do not reboot while this Prometheus query returns results; repeatable. '' for none.",
)
@click.option("--block-users/--no-block-users", default=None, help="Whether logged-in users block a machine's reboot.")
@click.option("--drain-limit", help="How long draining a machine may take.")
@click.option("--trial-limit", help="How long a new version may take to become healthy.")
@click.option("--commit-after", help="How long a new version must stay healthy before it is made permanent.")
@click.option("--rate", help="The download limit per machine in bytes per second, like 10M; 0 is unlimited.")
@answers
@pass_session
def policy(session: ClientSession, /, **given: Any) -> Answer:
    """Show or change when machines may reboot, and how long the steps of an update may take.

    Omitted rules are unchanged.
    """
    changes: dict[str, Any] = {"block_users": given["block_users"]}
    try:
        for name in ("windows", "block_units", "block_commands", "block_queries"):
            if given[name]:
                changes[name] = [text for text in given[name] if text]
        for name in ("drain_limit", "trial_limit", "commit_after"):
            if given[name]:
                changes[name] = syntax.duration(given[name])
        if given["rate"]:
            changes["rate"] = syntax.size(given["rate"])
    except ValueError as error:
        die(str(error), USAGE)
    known = session.call(
        release_verbs.POLICY(policy={name: value for name, value in changes.items() if value is not None})
    )
    return Answer(known, *(f"{name.replace('_', '-')}: {show.cell(value)}" for name, value in known.items()))


@release_group.command("forget")
@click.argument("machine", shell_complete=complete.machines)
@click.option("--image", default="", help="The system image to retry; default: all that failed.")
@pass_session
def forget(session: ClientSession, machine: str, image: str) -> None:
    """Allow MACHINE to retry system updates that failed on it, or that were rolled back."""
    session.call(release_verbs.FORGET(machine=machine, manifest=image))
