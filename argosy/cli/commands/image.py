"""Commands about the container images that the cluster keeps."""

from __future__ import annotations

import time
from pathlib import Path

import click
import msgspec

from actors.operator.verbs import image as image_verbs
from argosy_core.rules.images import names
from argosy_core.rules.wording import format_size

from ..output import show
from ..output.show import Answer, Table
from ..session import FAILED, ClientSession, die
from ..usage.help import Group
from . import complete
from .options import answers, as_json_option, lists, pass_session
lazy from ..images import docker
lazy from ..images.archive import open_archive
lazy from ..images.push import push, push_from_engine

#: Seconds that the machines have to remove images.
PRUNE_S = 300.0
_COLUMNS: show.Columns = [
    ("IMAGE", "image"),
    ("DIGEST", lambda row: names.shortened(row["digest"])),
    ("SIZE", lambda row: format_size(row["size"])),
    ("AGE", lambda row: show.age(max(time.time() - row["pushed"], 0))),
    ("USED", "used"),
    ("STATE", "state"),
    ("MACHINES", "machines"),
]


@click.group(cls=Group)
def image() -> None:
    """Store container images in the cluster, without a registry."""


@image.command("push")
@click.argument("name", metavar="IMAGE")
@click.option("--as", "tag", default="", metavar="TAG", help="The image's name in the cluster; default: IMAGE.")
@click.option(
    "--input",
    "path",
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    help="Read the image from this `docker save` archive instead of the Docker Engine.",
)
@as_json_option
@pass_session
def image_push(session: ClientSession, name: str, tag: str, path: Path | None, as_json: bool) -> None:
    """Push an image from your Docker Engine to the cluster.

    Only the layers that the cluster lacks are sent.  Units that are submitted or updated afterwards with this tag in
    Image= run exactly this image.
    """
    try:
        if path is None:
            outcome = push_from_engine(session, docker.inspect(name), tag or name, False, not as_json)
        else:
            with open_archive(path, name) as archive:
                outcome = push(session, archive, tag or name, "", not as_json)
    except docker.ImageError as error:
        die(str(error), FAILED)
    line = (
        f"{outcome.image}: {names.shortened(outcome.digest)}, kept on {', '.join(outcome.machines)}; "
        f"sent {format_size(outcome.sent)} of {format_size(outcome.size)}"
    )
    hint = f"units with Image={tag or name} get it with 'argosy unit submit' or 'argosy unit update'"
    Answer(msgspec.to_builtins(outcome), line, hint=hint).print(as_json)


@image.command("list")
@click.option(
    "--app",
    "application",
    default="",
    metavar="NAME",
    help="Filter by application.",
    shell_complete=complete.applications,
)
@lists
@pass_session
def image_list(session: ClientSession, application: str) -> Answer:
    """List the pushed images, and the machines that store them."""
    rows = session.call(image_verbs.LIST(application))
    shown = [{**row, "image": row["tags"] or f"{row['image']}:<none>"} for row in rows]
    return Answer(rows, Table(shown, _COLUMNS))


@image.command("prune")
@click.option("--dry-run", is_flag=True, help="Only list the pushed images that would be removed.")
@answers
@pass_session
def image_prune(session: ClientSession, dry_run: bool) -> Answer:
    """Remove the images that no unit, stored version or release uses.

    This removes unused pushed images, even recent ones, and unused images that Argosy has pulled onto the machines.
    """
    answer = session.call(image_verbs.PRUNE(dry_run), max(session.timeout, PRUNE_S))
    verb = "would remove" if dry_run else "removed"
    lines = [f"{verb} {row['image']} ({names.shortened(row['digest'])})" for row in answer["images"]]
    machines = sorted(answer["machines"].items())
    for machine, cleaned in machines:
        lines += [f"{machine}: removed {show.cell(names.shortened(one))} from its engine" for one in cleaned["images"]]
        if cleaned["bytes"]:
            lines.append(f"{machine}: freed {format_size(cleaned['bytes'])} of layers")
    problems = [f"{machine}: {cleaned['problem']}" for machine, cleaned in machines if cleaned["problem"]]
    return Answer(answer, *(lines or ["no image is unused"]), warnings=problems, status=FAILED if problems else 0)
