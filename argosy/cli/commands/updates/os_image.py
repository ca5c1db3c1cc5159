"""Commands about the system image from which machines boot."""

from __future__ import annotations

import json
import secrets
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import BinaryIO

import click

from argosy.drivers.os_image import build as image
from argosy.drivers.os_image import installer, mirrors
from argosy.drivers.os_image.debian import Additions
from argosy.drivers.os_image.disk import Sizes
from argosy.drivers.os_image.tools import ImageError
from argosy.drivers.slots import verity
from argosy.host.config import name_problems
from argosy_core.rules.unitfile import syntax
from argosy_core.rules.wording import format_size

from ...output.show import Answer
from ...session import FAILED, USAGE, die, warn
from ...usage.help import Group
from ..options import answers

_system_size_option = click.option(
    "--system-size", default="1G", show_default=True, help="The size of each of the two system partitions."
)
_FILE = click.Path(exists=True, dir_okay=False, path_type=Path)


@click.group("os", cls=Group)
def os_group() -> None:
    """Build and install a bootable operating system image."""


@os_group.command("build")
@click.option("--out", required=True, type=click.Path(path_type=Path), help="The image to write.")
@click.option(
    "--format",
    "kind",
    type=click.Choice(["raw", "qcow2", "iso", "pxe"]),
    help="The image format; by default, it is inferred from the file name.",
)
@click.option(
    "--debian",
    type=click.Choice([str(release) for release in mirrors.SUITES]),
    help="The release of Debian; by default 12 if apt offers it on this machine, and otherwise 13.",
)
@click.option("--package", "packages", multiple=True, help="A Debian package to add; repeatable.")
@click.option(
    "--files",
    type=click.Path(exists=True, file_okay=False, path_type=Path),
    help="A directory whose files are copied to / of the system, readable by all users.",
)
@click.option("--system", type=_FILE, help="Use the .squashfs of an earlier build instead of building a system.")
@_system_size_option
@click.option("--data-size", default="2G", show_default=True, help="The initial size of the data partition.")
@answers
def os_build(
    out: Path,
    kind: str | None,
    packages: tuple[str, ...],
    files: Path | None,
    system: Path | None,
    system_size: str,
    data_size: str,
    debian: str | None = None,
) -> Answer:
    """Build a bootable image of Debian and this version of Argosy.

    The formats raw and qcow2 are disk images; iso and pxe boot an installer. The root file system is also written next
    to the image, as a .squashfs for `argosy release build`.
    """
    if system is not None and (packages or files):
        die("--system: a system that is already built takes neither --package nor --files", USAGE)
    if system is not None and debian:
        die("--system: a system that is already built keeps its release; leave out --debian", USAGE)
    source = system or Additions(packages, files, release=int(debian) if debian else None)
    sizes = Sizes(_size("--system-size", system_size), _size("--data-size", data_size))
    with _reported(out):
        system = image.build(out, kind or image.format_of(out), source, sizes, _report)
        tree = verity.read(system)
    return Answer(
        {"image": str(out), "system": str(system), "system_bytes": tree.end, "hash": tree.root},
        f"{out}: boots with UEFI",
        f"{system}: its system, {format_size(tree.end)}, hash {tree.root}",
        hint=f"Next: argosy release build {system} OUT",
    )


@os_group.command("install")
@click.argument("device", type=click.Path(path_type=Path))
@click.option(
    "--user-data",
    required=True,
    type=click.File("rb"),
    help="A file with the output of `argosy cluster user-data`; - for standard input.",
)
@click.option("--network-config", type=click.File("rb"), help="cloud-init's network configuration; default: DHCP.")
@click.option("--name", default="", help="The machine's name; default: a random one.")
@click.option("--system", type=_FILE, help="The .squashfs of `argosy os build`; default: the running system.")
@_system_size_option
@click.option("--wipe", is_flag=True, help="Overwrite a disk that contains data; this is not a secure erase.")
@answers
def os_install(
    device: Path,
    user_data: BinaryIO,
    network_config: BinaryIO | None,
    name: str,
    system: Path | None,
    system_size: str,
    wipe: bool,
) -> Answer:
    """Install the system on a disk, such as /dev/sda."""
    name = name or f"argosy-{secrets.token_hex(3)}"
    if problems := name_problems(name):
        die(problems[0], USAGE)
    if system is None and not installer.RUNNING_SYSTEM.exists():
        die("this machine does not run a system of Argosy: name one with --system FILE", USAGE)
    sizes = Sizes(_size("--system-size", system_size))
    seed = {
        "user-data": user_data.read(),
        "meta-data": json.dumps({"instance-id": name, "local-hostname": name}).encode(),
    }
    if not seed["user-data"].strip():
        die("--user-data is empty; 'argosy cluster user-data' prints it", USAGE)
    if network_config is not None:
        seed["network-config"] = network_config.read()
    hint = "Next: remove the installation medium, and reboot"
    if not installer.FIRMWARE.exists():
        warn(
            f"{device} will not boot on this machine as it is set up: the system needs UEFI, "
            f"and this machine was started without it ({installer.FIRMWARE} is missing)"
        )
        hint = "Next: switch the firmware to UEFI before you reboot, or move the disk to a machine that has it"
    _report(f"installing on {device}")
    with _reported(device):
        installer.install(device, system or installer.RUNNING_SYSTEM, sizes, seed, wipe)
    return Answer(
        {"device": str(device), "name": name},
        f"{device}: installed and verified; the machine's name is {name}",
        hint=hint,
    )


def _report(text: str) -> None:
    click.echo(text, err=True)


@contextmanager
def _reported(target: Path) -> Iterator[None]:
    """Exit with the reason if an image or a disk cannot be written."""
    try:
        yield
    except ImageError as error:
        die(str(error), FAILED)
    except OSError as error:
        die(f"{error.filename or target}: {error.strerror}", FAILED)


def _size(option: str, text: str) -> int:
    """Bytes, in whole MiB."""
    try:
        size = syntax.size(text)
    except ValueError as error:
        die(f"{option}: {error}", USAGE)
    if size < 64 * 1024**2 or size % 1024**2:
        die(f"{option}: {text!r} is not a whole number of MiB, at least 64M", USAGE)
    return size
