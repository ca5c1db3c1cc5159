"""The options that ``app convert``, ``app plan`` and ``app deploy`` share, and their conversion into typed values."""

from __future__ import annotations

from collections.abc import Callable
from functools import wraps
from pathlib import Path
from typing import Any

import click

from ...apps.options import ProjectOptions
from .. import complete
lazy from ...apps.projects.compose import FILE_NAMES
lazy from ...output import show

pull_option = click.option(
    "--pull", is_flag=True, help="Pull the latest image for each tag, and the base images of builds."
)


clone_option = click.option(
    "--clone",
    metavar="NAME",
    help="Use this sealed clone instead of the application; fails unless the clone exists.",
    shell_complete=complete.applications,
)


cluster_option = click.option(
    "--cluster",
    metavar="NAME",
    help="Fail unless the cluster has this name, instead of the one in the Compose file; 'any' accepts every cluster.",
)


accept_option = click.option(
    "--accept",
    "accepted",
    multiple=True,
    metavar="KIND[:SUBJECT]",
    help="Accept a harm that the plan names, for this deployment only; repeatable.",
)


def project_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """Add the argument PATH, and the options that select and adjust a project, to a command that reads one."""
    text = "The application's name; default: the project's name."
    command = click.option("--name", default="", help=text, shell_complete=complete.applications)(command)
    text = "Remove the services of this profile; a profile that is not named leaves them as they are."
    command = click.option("--no-profile", "ended_profiles", multiple=True, metavar="NAME", help=text)(command)
    command = click.option("--profile", "profiles", multiple=True, help="A Compose profile to enable.")(command)
    text = "Create routes from Traefik labels, or remove the routes that were created from them."
    command = click.option("--adopt-routes/--no-adopt-routes", default=None, help=text)(command)
    for flag, name, metavar, text in (
        ("--no-close-port", "opened_ports", "SERVICE=PORT", "Publish a port again that --close-port has closed."),
        (
            "--close-port",
            "closed_ports",
            "SERVICE=PORT",
            "Stop publishing a container's port, like db=5432 or media=1900/udp, in this and later deployments.",
        ),
        ("--no-keep-live", "released_mounts", "MOUNT", "Undo --keep-live for a mount."),
        (
            "--keep-live",
            "kept_mounts",
            "MOUNT",
            "Never let untracked local files change the live ones of a writable mount, like ./data.",
        ),
        ("--no-heal", "unhealed", "SERVICE", "Undo --heal for a service."),
        ("--heal", "healed", "SERVICE", "Replace a service's container when it becomes unhealthy, from now on."),
        ("--no-omit", "included", "SERVICE", "Run a service again that --omit has left out."),
        ("--omit", "omitted", "SERVICE", "Leave out a service, such as Traefik, in this and later deployments."),
        ("--no-route", "removed_routes", "ROUTE", "Remove a route that --route has stored."),
        (
            "--route",
            "routes",
            "SERVICE=ROUTE",
            "Give a service a route, like web=shop.example.com or db=tcp:5432, in this and later deployments.",
        ),
    ):
        command = click.option(flag, name, multiple=True, metavar=metavar, help=text)(command)
    for names, text in (
        (("--env-file", "env_files"), "Read the variables for the Compose file from this file instead of .env."),
        (
            ("--file", "-f", "files"),
            "A Compose file to merge into PATH; if PATH is a folder, it is read instead of the default files there.",
        ),
    ):
        file = click.Path(exists=True, dir_okay=False, path_type=Path)
        command = click.option(*names, multiple=True, type=file, help=text)(command)
    path = click.Path(exists=True, path_type=Path)
    return click.argument("path", type=path, required=False, callback=_path_or_here)(command)


def _path_or_here(context: click.Context, parameter: click.Parameter, path: Path | None) -> Path | None:
    """Return the argument PATH, which defaults to the current directory only in a terminal.

    A script whose variable is empty by mistake must not deploy whatever is in its working directory. A plan that
    pushes nothing does no harm, so it also has the default in a pipe.
    """
    if path is not None or context.resilient_parsing:
        return path
    only_reads = context.command.name == "plan" and context.params.get("push") is not True
    if not only_reads and not show.is_for_person():
        raise click.UsageError(
            "Missing argument 'PATH', which only a terminal may leave out; '.' is the current directory.", context
        )
    if not context.params.get("files") and not any(Path(name).is_file() for name in FILE_NAMES):
        raise click.UsageError(
            f"there is no {FILE_NAMES[0]} in the current directory; give the project's PATH", context
        )
    return Path()


def adopt_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """Add the options that control whether and from where a command copies data that the machines already have."""
    for option in (
        click.option("--no-adopt", is_flag=True, help="Do not copy data from existing Docker Compose volumes."),
        click.option("--adopt-project", default="", metavar="NAME", help="Copy the volumes of this Compose project."),
        click.option(
            "--adopt-from",
            multiple=True,
            metavar="MACHINE",
            shell_complete=complete.machines,
            help="Adopt existing data only from this machine; repeatable.",
        ),
        click.option(
            "--adopt-path",
            multiple=True,
            metavar="DIR",
            help="Copy this host path into a volume, and mount that in this and all later releases; repeatable.",
        ),
        click.option(
            "--adopt-again",
            is_flag=True,
            help="Copy existing data even if another volume has an earlier copy, with later writes.",
        ),
        click.option(
            "--allow-shared-data",
            is_flag=True,
            help="Deploy a database server even if another application runs one on the same data directory.",
        ),
    ):
        command = option(command)
    return command


def as_struct(options: type[ProjectOptions]) -> Callable[[Callable[..., None]], Callable[..., None]]:
    """Pass all the parameters of a command as one struct, whose fields have the parameters' names."""

    def decorate(command: Callable[..., None]) -> Callable[..., None]:
        @wraps(command)
        def with_struct(*leading: object, **values: Any) -> None:
            command(*leading, options(**values))

        return with_struct

    return decorate
