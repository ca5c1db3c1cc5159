"""The everyday commands about the services of an application, with the options of Docker Compose."""

from __future__ import annotations

import os
import re
import socket
from collections.abc import Callable, Mapping
from functools import partial
from typing import IO, Any
lazy import shlex

import click

from actors.operator.verbs.apps import service as verbs
from argosy_core.rules.sessions import Execute, RunOptions
lazy from actors.operator.verbs import access as access_verbs
lazy from argosy_core.rules.unitfile.environment import read

from ...apps.containers import exchange_with, first_running, nearest, one_off, running
from ...session import FAILED, USAGE, ClientSession, die, warn
from ...units.exec import attend, ending_cleanly, terminal_size
from ...usage.durations import Duration
from ...usage.rewriting import value_counts, values_after
from .. import complete
from ..options import answers, no_block_option, pass_session
from ..own_application import Effect, ProjectCommand, application_argument, preview_option
lazy from ...apps import forwarding
lazy from ...apps.copying import Copier
lazy from ...following import has_default_timeout
lazy from ...output import show
lazy from ...output.show import Answer, Table
lazy from ..site_outages import warn_of_outages

_REMOTE_PATH = re.compile(r"(\w[\w.-]*):(.+)", re.DOTALL)
_service = click.argument("service", shell_complete=complete.services)
_services = click.argument("services", metavar="[SERVICE]...", nargs=-1, shell_complete=complete.services)
_index = click.option("--index", default=0, type=click.IntRange(0), help="The index of the replica to use.")


class _WithCommand(ProjectCommand):
    """Takes options until the first word after APP and SERVICE: from there on they are the command's."""

    def mark_rest(self, args: list[str]) -> list[str]:
        counts = value_counts(self)
        at = names = 0
        while at < len(args) and (word := args[at]) != "--":
            if word.startswith("-"):
                at += values_after(word, counts)
            elif (names := names + 1) > 2:
                return [*args[:at], "--", *args[at:]]
            at += 1
        return args


def _variables(_: click.Context, __: click.Parameter, given: tuple[str, ...]) -> tuple[str, ...]:
    """A name alone stands for this process's variable, if that is set."""
    return tuple(one if "=" in one else f"{one}={os.environ[one]}" for one in given if "=" in one or one in os.environ)


def _from_files(_: click.Context, __: click.Parameter, files: tuple[IO[bytes], ...]) -> list[str]:
    found = []
    for file in files:
        try:
            values, warnings = read(file.read())
        except ValueError as error:
            raise click.BadParameter(f"{file.name}: {error}") from None
        for warning in warnings:
            warn(f"{file.name}: {warning}")
        found += [f"{name}={value}" for name, value in values.items()]
    return found


def _words(_: click.Context, __: click.Parameter, given: str | None) -> tuple[str, ...] | None:
    try:
        return None if given is None else tuple(shlex.split(given))
    except ValueError as error:
        raise click.BadParameter(str(error)) from None


def _process_options(command: Callable[..., Any]) -> Callable[..., Any]:
    for decorate in (
        click.argument("command", nargs=-1),
        _service,
        preview_option,
        application_argument,
        click.option(
            "--privileged",
            "is_privileged",
            is_flag=True,
            help="Give the command all capabilities; administrators only.",
        ),
        click.option("--workdir", "-w", default="", metavar="PATH", help="The working directory."),
        click.option("--user", "-u", default="", metavar="USER[:GROUP]", help="Run as this user."),
        click.option(
            "--env",
            "-e",
            "environment",
            multiple=True,
            callback=_variables,
            metavar="NAME[=VALUE]",
            help="Set an environment variable.",
        ),
        click.option("--detach", "-d", "is_detached", is_flag=True, help="Run the command in the background."),
        click.option("--interactive/--no-interactive", "-i", default=True, help="Attach standard input (default)."),
        click.option(
            "--tty/--no-tty", "-t/-T", default=None, help="Allocate a pseudo-TTY; default: only when run in a terminal."
        ),
    ):
        command = decorate(command)
    return command


def _size(tty: bool | None, is_detached: bool) -> tuple[int, int] | None:
    is_wanted = os.isatty(0) and os.isatty(1) if tty is None else tty
    return terminal_size() if is_wanted and not is_detached else None


@click.command("exec", cls=_WithCommand)
@_process_options
@_index
@pass_session
def app_exec(
    session: ClientSession, /, name: str, service: str, command: tuple[str, ...], index: int, **given: Any
) -> None:
    """Run a command or a shell in a service's running container.

    Exits with the status of the command.
    """
    size = _size(given.pop("tty"), given["is_detached"])
    has_input = given.pop("interactive")
    options = Execute(**given)
    replica = first_running(session, name, service, index)
    with ending_cleanly():
        opened = session.fetch(verbs.EXEC.query(replica.unit, replica.machine, size, command or ("/bin/sh",), options))
        about = exchange_with(replica, opened)
        raise SystemExit(attend(session, about, size is not None, has_input and not options.is_detached))


@click.command("run", cls=_WithCommand)
@_process_options
@click.option(
    "--env-from-file",
    multiple=True,
    type=click.File("rb"),
    callback=_from_files,
    help="Read environment variables from a local file, without interpolation.",
)
@click.option("--entrypoint", callback=_words, help="Replace the image's entrypoint.")
@click.option(
    "--volume",
    "-v",
    "mounts",
    multiple=True,
    metavar="SOURCE:PATH[:ro]",
    help="Mount one of the application's volumes, or a host path.",
)
@click.option(
    "--publish", "-p", "ports", multiple=True, metavar="PORT:PORT", help="Publish a port on the container's machine."
)
@click.option("--service-ports", "-P", "has_service_ports", is_flag=True, help="Publish the service's ports.")
@click.option("--label", "-l", "labels", multiple=True, metavar="NAME=VALUE", help="Add a label.")
@click.option("--cap-add", multiple=True, help="Add a capability; administrators only.")
@click.option("--cap-drop", multiple=True, help="Drop a capability.")
@click.option("--name", "container", default="", help="The container's name; it is prefixed with 'APP.'.")
@click.option("--no-deps", is_flag=True, help="Do not start the services that it depends on.")
@click.option("--rm", is_flag=True, expose_value=False, help="Has no effect: the container is always removed.")
@pass_session
def app_run(
    session: ClientSession, /, name: str, service: str, command: tuple[str, ...], no_deps: bool, **given: Any
) -> None:
    """Run a command in a new container of a service.

    The container has the live release's image, variables, secrets, networks and volumes, and gets none of the service's
    traffic.  Exits with the status of the command.
    """
    size = _size(given.pop("tty"), given["is_detached"])
    has_input = given.pop("interactive")
    given["name"], given["volumes"] = given.pop("container"), given.pop("mounts")
    given["environment"] = (*given.pop("env_from_file"), *given["environment"])
    options = RunOptions(command, has_terminal=size is not None, **given)
    arguments = verbs.RunArguments(name, service, options, no_deps, session.timeout)
    with ending_cleanly(), one_off(session, arguments) as replica:
        about = exchange_with(replica, session.fetch(verbs.ATTACH.query(replica.unit, replica.machine, size)))
        if code := attend(session, about, size is not None, has_input and not options.is_detached):
            raise SystemExit(code)
    if options.is_detached:
        click.echo(replica.unit)


@click.command("stop", cls=ProjectCommand)
@application_argument
@preview_option
@_services
@click.option(
    "--timeout",
    "-t",
    "grace",
    type=Duration(0, 86_400, is_whole=True),
    help="How long to wait before killing containers.",
)
@no_block_option
@answers
@pass_session
def app_stop(session: ClientSession, name: str, services: tuple[str, ...], no_block: bool, grace: int | None) -> Answer:
    """Stop some or all services and scheduled jobs.

    They stay stopped until `start` or the next deployment.
    """
    warn_of_outages(session, app=name, services=services)
    within = session.timeout + (grace or 0)
    rows = session.fetch_reply(verbs.STOP.query(name, within, no_block, services, grace), within + 5).plain
    return Answer(rows, Table(rows, show.UNIT_COLUMNS))


@click.command("start", cls=ProjectCommand)
@application_argument
@preview_option
@_services
@no_block_option
@answers
@pass_session
def app_start(session: ClientSession, name: str, services: tuple[str, ...], no_block: bool) -> Answer:
    """Start stopped services and their dependencies.

    Completed jobs are not run again.
    """
    query = verbs.START.query(name, session.timeout, no_block, services, awaits_starts=has_default_timeout())
    rows = session.fetch_reply(query, session.timeout + 5).plain
    return Answer(rows, Table(rows, show.UNIT_COLUMNS))


@click.command("scale", cls=ProjectCommand)
@application_argument
@preview_option
@click.argument("counts", metavar="SERVICE=N...", nargs=-1, required=True, shell_complete=complete.services)
@no_block_option
@answers
@pass_session
def app_scale(session: ClientSession, name: str, counts: tuple[str, ...], no_block: bool) -> Answer:
    """Set the number of replicas, until the next deployment."""
    replicas = {}
    for count in counts:
        if not (found := re.fullmatch(r"([^=]+)=([0-9]{1,9})", count)):
            die(f"{count}: expected SERVICE=N, like web=3", USAGE)
        replicas[found[1]] = int(found[2])
    stopping = [service for service, wanted in replicas.items() if not wanted]
    if stopping:
        warn_of_outages(session, app=name, services=stopping)
    reply = session.fetch_reply(verbs.SCALE.query(name, session.timeout, no_block, replicas), session.timeout + 5)
    for warning in reply.value.warnings:
        warn(warning)
    return Answer(reply.plain, Table(reply.plain["instances"], show.UNIT_COLUMNS))


def _effect_of_copy(given: Mapping[str, Any]) -> Effect:
    return Effect.DESTROYS if _REMOTE_PATH.fullmatch(given["destination"]) else Effect.CHANGES


@click.command("cp", cls=ProjectCommand, effect=_effect_of_copy)
@application_argument
@preview_option
@click.argument("source", metavar="SRC", type=click.Path(readable=False))
@click.argument("destination", metavar="DEST", type=click.Path(readable=False))
@_index
@click.option("--archive", "-a", is_flag=True, help="Preserve user and group IDs.")
@click.option("--follow-link", "-L", is_flag=True, help="If SRC is a symbolic link, copy its target.")
@pass_session
def app_cp(
    session: ClientSession, name: str, source: str, destination: str, index: int, archive: bool, follow_link: bool
) -> None:
    """Copy files to or from a service.

    One of SRC and DEST is SERVICE:PATH; the other is a local path, or - for a tar archive. Uploads go to all replicas,
    and downloads come from the first. You can also copy to and from the volumes of a stopped service.
    """
    origin, target = (_REMOTE_PATH.fullmatch(path) for path in (source, destination))
    if (remote := origin or target) is None or (origin and target):
        die("exactly one of SRC and DEST must be SERVICE:PATH; write a local name with a colon as ./NAME", USAGE)
    if target and source != "-" and not os.path.lexists(source):
        die(f"{source}: no such file or folder", USAGE)
    service, path = remote.groups()
    replicas = running(session, name, service, index)[: 1 if origin else None]
    if source == "-" and len(replicas) > 1:
        die(f"standard input can be read only once; choose a replica of {service} with --index", USAGE)

    def copy(replica: verbs.Replica) -> None:
        copier = Copier(nearest(session, replica), replica, follow_link, archive, is_stand_in=not replicas)
        copier.download(path, destination) if origin else copier.upload(source, path)

    with ending_cleanly():
        for replica in replicas:
            copy(replica)
        if not replicas:
            never_started = verbs.RunArguments(name, service, RunOptions(("true",)), no_deps=True)
            with one_off(session, never_started) as replica:
                copy(replica)


@click.command("forward", cls=ProjectCommand)
@application_argument
@preview_option
@_service
@click.argument("ports", metavar="[LOCAL:]PORT")
@_index
@pass_session
def app_forward(session: ClientSession, name: str, service: str, ports: str, index: int) -> None:
    """Forward a local port on 127.0.0.1 to a service, until Ctrl-C.

    The service does not have to publish PORT. LOCAL defaults to PORT; 0 picks a free port.
    """
    found = re.fullmatch(r"(?:([0-9]{1,5}):)?([0-9]{1,5})", ports)
    local, port = (int(found[1] or found[2]), int(found[2])) if found else (0, 0)
    if not port or max(local, port) > 65_535:
        die(f"{ports}: expected PORT or LOCAL:PORT, like 15432:5432, with ports up to 65535", USAGE)
    locate = partial(first_running, name=name, service=service, index=index)
    replica = locate(session)
    wish = verbs.FORWARD(replica.unit, replica.machine, port)
    if refusal := session.fetch(access_verbs.CHECK.query([access_verbs.Intent(wish.verb, wish.args)]))[0]:
        die(refusal, FAILED)
    try:
        listener = socket.create_server(("127.0.0.1", local))
    except OSError as error:
        die(f"cannot listen on port {local} ({os.strerror(error.errno or 0)}); 0:{port} chooses a free one", FAILED)
    with ending_cleanly(), listener:
        click.echo(f"forwarding 127.0.0.1:{listener.getsockname()[1]} to port {port} of {service}")
        forwarding.serve(nearest(session, replica), listener, locate, port)
