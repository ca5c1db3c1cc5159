"""The entry point of ``argosy``: finds the command, and imports only that one."""

from __future__ import annotations

import os
import sys

import click

from argosy.drivers.machine import garbage_collector
from argosy_core.rules.version import VERSION
from transport.client import ClientTimeout, UnreachableError

from .output.terminal import protect
from .session import TIMED_OUT, UNREACHABLE, USAGE, ClientSession, ExpiredContext, die, with_context
from .usage.durations import Duration
from .usage.help import Group
from .usage.loading import Loaders, on_demand
from .usage.rewriting import rewrite
lazy from .commands.access import access
lazy from .commands.actor import actor
lazy from .commands.apps.app import app
lazy from .commands.clusters.cluster import cluster
lazy from .commands.clusters.machine import machine
lazy from .commands.console import console
lazy from .commands.demo import demo, demo_update
lazy from .commands.doctor import doctor
lazy from .commands.events import events
lazy from .commands.host import check_config, start
lazy from .commands.image import image
lazy from .commands.kv import kv
lazy from .commands.local import down, local, up
lazy from .commands.notify import notify
lazy from .commands.overview import top
lazy from .commands.secret import registry, secret
lazy from .commands.storage import storage
lazy from .commands.traffic.certificate import certificate
lazy from .commands.traffic.ingress import ingress
lazy from .commands.traffic.network import network
lazy from .commands.traffic.service import service
lazy from .commands.unit import unit
lazy from .commands.updates.lock import lock
lazy from .commands.updates.os_image import os_group
lazy from .commands.updates.release import release_group
lazy from .commands.version import version
lazy from .commands.volume import volume
lazy from .examples import examples
lazy from .shell_completion import prepare

COMMANDS: Loaders = {
    "up": lambda: up,
    "down": lambda: down,
    "local": lambda: local,
    "start": lambda: start,
    "check-config": lambda: check_config,
    "version": lambda: version,
    "demo": lambda: demo,
    "demo-update": lambda: demo_update,
    "examples": lambda: examples,
    "cluster": lambda: cluster,
    "machine": lambda: machine,
    "app": lambda: app,
    "unit": lambda: unit,
    "service": lambda: service,
    "kv": lambda: kv,
    "lock": lambda: lock,
    "actor": lambda: actor,
    "volume": lambda: volume,
    "storage": lambda: storage,
    "image": lambda: image,
    "network": lambda: network,
    "secret": lambda: secret,
    "registry": lambda: registry,
    "certificate": lambda: certificate,
    "ingress": lambda: ingress,
    "access": lambda: access,
    "events": lambda: events,
    "console": lambda: console,
    "doctor": lambda: doctor,
    "top": lambda: top,
    "notify": lambda: notify,
    "release": lambda: release_group,
    "os": lambda: os_group,
}
#: The same, as the help lists them.
SECTIONS = {
    "Everyday commands": "app doctor console machine",
    "Data and traffic": "volume storage secret image registry ingress certificate network service",
    "Operate the cluster": "cluster top events notify access",
    "Try it on this machine": "up down local demo demo-update examples",
    "Unit files, the store and the system image": "unit kv lock actor release os",
    "Run a host": "start check-config version",
}


class RootGroup(Group):
    """The command ``argosy`` itself."""

    has_stored_summaries = True

    def list_commands(self, ctx: click.Context) -> list[str]:
        """The names of all commands, in the order of the help."""
        return " ".join(SECTIONS.values()).split()

    def sections(self, ctx: click.Context) -> dict[str, str]:
        """Return :data:`SECTIONS`."""
        return SECTIONS

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Accept familiar names, and global options after the command."""
        return super().parse_args(ctx, rewrite(ctx, args))


#: ``color``: what is printed into a file or pipe stays as it is, escape sequences included.
_SETTINGS = {"help_option_names": ["-h", "--help"], "color": True}


@click.group(
    cls=RootGroup,
    commands=on_demand(COMMANDS),
    context_settings=_SETTINGS,
    epilog="New here? With servers, run 'argosy machine add', 'argosy app deploy' and 'argosy doctor'. "
    "Without, run 'argosy up --detach' and 'argosy top'.",
)
@click.option(
    "--context",
    envvar="ARGOSY_CONTEXT",
    default="",
    help="The file with a cluster's endpoints and your credentials, or NAME for ~/.config/argosy/NAME.toml.",
)
@click.option(
    "--endpoint",
    envvar="ARGOSY_ENDPOINT",
    default="",
    help="HOST:PORT[,HOST:PORT...] or unix://SOCKET, instead of those in the context.",
)
@click.option(
    "--timeout",
    default=60.0,
    show_default=True,
    type=Duration(0.1, 86400),
    help="How long a command may take. Every duration takes units, as in 90s or 5m; a bare number means seconds.",
)
@click.version_option(VERSION, prog_name="argosy")
@click.pass_context
def cli(invocation: click.Context, context: str, endpoint: str, timeout: float) -> None:
    """Argosy runs your Docker Compose projects on one Linux server or many, and moves them when a server fails."""
    invocation.obj = ClientSession(context, endpoint, timeout)


def main() -> None:
    """Entry point."""
    garbage_collector.relax()
    protect()
    if os.environ.get("_ARGOSY_COMPLETE"):
        prepare()
    try:
        cli(prog_name="argosy", standalone_mode=False)
    except click.exceptions.Abort:
        raise SystemExit(130) from None
    except click.ClickException as error:
        error.show()
        raise SystemExit(USAGE) from None
    except ExpiredContext as error:
        die(str(error), UNREACHABLE)
    except UnreachableError as error:  # from an optional request, whose caller expects only refusals
        die(f"the cluster is not reachable: {with_context(error)}", UNREACHABLE)
    except ClientTimeout as error:
        die(str(error), TIMED_OUT)
    except BrokenPipeError:
        raise SystemExit(0) from None
    except UnicodeEncodeError as error:
        if not any("\udc80" <= char <= "\udcff" for char in error.object[error.start : error.end]):
            raise
        die(f"{_not_unicode(error.object)} is not valid UTF-8, so it cannot be sent; convert it, as with iconv", USAGE)


def _not_unicode(text: str) -> str:
    """Where Python has got bytes that it could not decode.  They are not shown, since they may be a password."""
    odd = [(number, word) for number, word in enumerate(sys.argv) if not word.isascii()]
    places = (number for number, word in odd if word in text or text in word)
    return next((f"argument {number}" for number in places), "a file name or a variable")


if __name__ == "__main__":
    main()
