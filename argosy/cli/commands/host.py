"""Commands that run this machine's host process, or check its configuration."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import fields
from typing import Any

import click

from argosy.drivers.machine import garbage_collector, lean_imports
from argosy.host.config import KEYS, ConfigError, HostConfig, load, parse_metadata

from ..session import FAILED, USAGE, die, warn


def host_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """A flag for each setting of a host."""
    for setting in reversed(fields(HostConfig)):
        name = setting.name.replace("_", "-")
        kind = KEYS[setting.name.replace("_", "-")]
        flag = f"--{name}/--no-{name}" if setting.default in (True, None) else f"--{name}"
        more = {"is_flag": True, "default": None} if kind is bool else {"multiple": kind is not str}
        command = click.option(flag, help=setting.metadata["help"], **more)(command)  # type: ignore[arg-type]
    return command


@click.command()
@click.option("--config", "path", type=click.Path(dir_okay=False), help="A configuration file (TOML).")
@host_options
def start(path: str | None, **flags: Any) -> None:
    """Run the Argosy daemon (the host) in the foreground.

    You can also set every option in the configuration file, or as an environment variable: --data-dir is
    ARGOSY_DATA_DIR.
    """
    lean_imports.drop_annotations()
    with garbage_collector.importing():
        from argosy.host.membership import HostError  # noqa: PLC0415
        from argosy.host.process import run  # noqa: PLC0415

        from ..output.host_log import log_to_stderr  # noqa: PLC0415

    problems: list[str] = []
    flags["metadata"] = parse_metadata(flags["metadata"], problems)
    flags["join"] = [part for text in flags["join"] for part in text.split(",") if part]
    flags = {key.replace("_", "-"): value for key, value in flags.items()}
    try:
        config = load(path, flags, warn)
        if problems:
            raise ConfigError(problems)
    except ConfigError as error:
        die(str(error), USAGE)
    log_to_stderr()
    try:
        raise SystemExit(run(config))
    except HostError as error:
        die(str(error), FAILED)


@click.command("check-config")
@click.argument("file")
def check_config(file: str) -> None:
    """Check a host's configuration file."""
    try:
        config = load(file, {}, warn)
    except ConfigError as error:
        die(str(error), USAGE)
    click.echo(f"{file}: host {config.name}, transport {config.transport}, HTTP {config.listeners}")
