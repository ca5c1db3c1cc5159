"""The command that configures and lists the previews of an application."""

from __future__ import annotations

import click

from actors.operator.verbs.apps import preview as verbs
from argosy_core.rules.apps.clones.records import PREVIEW_LIMIT, PREVIEW_TTL_S, PREVIEWS_MAX
from argosy_core.rules.unitfile import syntax

from ...output import show
from ...output.show import Answer, ColumnsOf, Table
from ...session import USAGE, ClientSession, die
from ..options import lists, pass_session
from ..own_application import Effect, ProjectCommand, application_argument, by_options

_COLUMNS: ColumnsOf[verbs.PreviewRow] = [
    ("PREVIEW", lambda row: row.preview),
    ("URL", lambda row: row.url),
    ("APP", lambda row: row.app),
    ("STATE", lambda row: row.state),
    ("BY", lambda row: row.who),
    ("EXPIRES", lambda row: show.stamp(row.expires)),
]


@click.command("previews", cls=ProjectCommand, effect=by_options(Effect.READS, "limit ttl", destroying="route off"))
@application_argument
@click.option(
    "--route",
    metavar="SERVICE=*.DOMAIN,OPTIONS",
    help="Turn previews on, with this route. It needs allow=, password-secret= or auth=.",
)
@click.option(
    "--limit", type=click.IntRange(1, PREVIEWS_MAX), help=f"The most previews at a time; initially {PREVIEW_LIMIT}."
)
@click.option(
    "--ttl",
    metavar="TIME",
    help=f"Delete a preview this long after its last deployment; initially {PREVIEW_TTL_S / 86400:g}d.",
)
@click.option("--off", is_flag=True, help="Turn previews off, and delete those that exist.")
@lists
@pass_session
def app_previews(
    session: ClientSession, name: str, route: str | None, limit: int | None, ttl: str | None, off: bool
) -> Answer:
    """List the previews of an application, or set them up.

    A preview is a sealed clone with a protected URL, which 'app deploy --preview NAME' creates. Only administrators
    can change the settings. A new route deletes the existing previews.
    """
    changes_settings = any(option is not None for option in (route, limit, ttl))
    if route == "" or (off and changes_settings):
        die("--route needs a value" if route == "" else "--off excludes the other options", USAGE)
    try:
        seconds = syntax.duration(ttl) if ttl is not None else None
    except ValueError:
        die(f"--ttl {ttl!r}: expected a duration, such as 12h or 3d", USAGE)
    change = verbs.CONFIGURE.query(name, "" if off else route, limit, seconds)
    reply = session.fetch_reply(change if changes_settings or off else verbs.LIST.query(name))
    found = reply.value
    parts: list[str | Table] = [Table.of(found.previews, _COLUMNS)] if found.previews else []
    if (settings := found.settings) is None:
        parts.append(f"the previews of {name} are off")
    else:
        lifetime = show.age(settings.ttl)
        parts.append(show.cell(f"up to {settings.limit} previews, for {lifetime} each, at {settings.route}"))
    return Answer(reply.plain["previews"], *parts, warnings=[show.cell(f"warning: {text}") for text in found.warnings])


def remove_preview(session: ClientSession, name: str, preview: str, no_block: bool) -> Answer:
    """Carry out ``app remove --preview``."""
    existed = session.fetch(verbs.REMOVE.query(name, preview, session.timeout, no_block), session.timeout + 5)
    outcome = "is being removed" if no_block else "is removed"
    text = f"the preview {preview} of {name} {outcome if existed else 'does not exist'}"
    return Answer({"app": name, "preview": preview, "removed": existed}, text)
