"""Commands that write the cluster's settings to a file, and apply such a file."""

from __future__ import annotations

import sys
from typing import BinaryIO

import click

from actors.operator.verbs import settings as settings_verbs
from actors.operator.verbs.settings import Risk, SettingsPlan
from argosy.control.seen import Seen, picked
from argosy_core.rules.settings.model import Settings
from kernel.util.text import TextError, decode

from ..confirmation import agrees, confirm
from ..output.show import Answer, cell
from ..session import FAILED, USAGE, ClientSession, die
from ..settings import applying, file
from .options import as_json_option, pass_session

_CONSEQUENCES = {
    Risk.RETENTION: "shorten a retention",
    Risk.CONVERSION: "convert a volume",
    Risk.TAKEOVER: "take over or give up an address or a DNS name",
}


@click.command("export")
@pass_session
def cluster_export(session: ClientSession) -> None:
    """Print the cluster's settings as YAML, to keep them in Git.

    These are the settings of the network, storage, ingress, notifications, system updates and backups, and each
    application's stored routes, replicated volumes, backups and updates. Secrets appear by name only.
    """
    click.echo(file.dump(applying.export_settings(session)).encode(), nl=False)


@click.command("apply")
@click.argument("source", metavar="FILE", type=click.File("rb"))
@click.option("--dry-run", is_flag=True, help="Only show the plan; exit with 1 if the cluster differs from the file.")
@click.option("--yes", "-y", is_flag=True, help="Do not ask for confirmation. This does not replace --allow.")
@click.option(
    "--allow",
    multiple=True,
    type=click.Choice([risk.value for risk in Risk]),
    help="Consent to steps that shorten a retention, convert a volume, or take over or give up an address or a DNS "
    "name; repeatable.",
)
@as_json_option
@pass_session
def cluster_apply(
    session: ClientSession, source: BinaryIO, dry_run: bool, yes: bool, allow: tuple[str, ...], as_json: bool
) -> None:
    """Give the cluster the settings in a file from `argosy cluster export`.

    The command checks the whole file, shows a plan, and asks in a terminal. What the file does not mention stays as it
    is. The settings of an application that is not deployed are reported as pending. It is safe to repeat the command.
    FILE may be - for standard input.
    """
    settings = read_settings_file(source)
    plan = applying.plan_settings(session, settings)
    applying.show_plan(plan, err=as_json)
    if plan.steps and not dry_run:
        asks = not yes and _is_terminal()
        _require_consent(plan, allow, asks)
        if asks:
            steps = [picked(step, "subject", "changes", "risk") for step in plan.steps]
            seen = Seen.of(settings_verbs.PLAN(settings), {"steps": steps})
            confirm(session, plan.steps[0].command.verb, seen, "nothing was changed", "Apply the plan?")
        applying.apply_steps(session, plan.steps)
    data = {
        "applied": not dry_run,
        "steps": [
            {"subject": step.subject, "changes": step.changes, "needs": step.risk, "warning": step.warning}
            for step in plan.steps
        ],
        "pending": [{"subject": row.subject, "reason": row.reason, "remedy": row.remedy} for row in plan.pending],
    }
    if plan.steps or plan.pending:
        summary = f"{len(plan.steps)} {'to apply' if dry_run else 'applied'}, {len(plan.pending)} pending"
        Answer(data, summary, status=FAILED if dry_run else 0).print(as_json)
    else:
        Answer(data, "nothing to change: the cluster has these settings").print(as_json)


def read_settings_file(source: BinaryIO) -> Settings:
    """Return the settings in a file, or exit with what is wrong with it."""
    name = cell(getattr(source, "name", "<stdin>"))
    data = source.read(file.FILE_BYTES_MAX + 1)
    if len(data) > file.FILE_BYTES_MAX:
        die(f"{name}: file_bytes_max: a file of settings has at most {file.FILE_BYTES_MAX} bytes", USAGE)
    try:
        return file.load(decode(data))
    except (TextError, file.SettingsFileError) as error:
        die(f"{name}: {cell(str(error))}", USAGE)


def _is_terminal() -> bool:
    return sys.stdin.isatty()


def _require_consent(plan: SettingsPlan, allowed: tuple[str, ...], asks: bool) -> None:
    """Exit unless the user agrees to each risk of the plan."""
    risks = [risk for risk in Risk if risk not in allowed and any(step.risk is risk for step in plan.steps)]
    if risks and not asks:
        options = " ".join(f"--allow {risk}" for risk in risks)
        consequences = ", and ".join(_CONSEQUENCES[risk] for risk in risks)
        die(f"nothing was changed, because the plan would {consequences}; to consent, add {options}", USAGE)
    questions = [f"The plan would {_CONSEQUENCES[risk]}. Allow that?" for risk in risks]
    if not all(map(agrees, questions)):
        die("nothing was changed", FAILED)
