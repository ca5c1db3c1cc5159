"""What a cluster lacks when machines are gone for good, as after ``cluster snapshot restore``, and its remedies."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from ...records import Access
from ...wording import counted
from ..report import Check, Problem
from ..trouble import Severity, Trouble, argosy, deploy_again


def volume_gone(unplaced: Trouble, volume: str, machine: str, has_repository: bool) -> Trouble:
    """The trouble of a unit whose volume is on a machine that has left the cluster."""
    repository = [] if has_repository else ["REPOSITORY"]
    return replace(
        unplaced,
        machine=machine,
        reason=f"its volume {volume} was on {machine}, which is no longer in the cluster",
        remedy=f"Restore the volume; without a backup, '{argosy('volume', 'forget', volume)}' starts the unit with an "
        "empty volume",
        fix=argosy("volume", "restore", volume, *repository, "--machine", "MACHINE"),
    )


def with_application(trouble: Trouble) -> Trouble:
    """The same for an application that has backups, and no data left that a restore would replace."""
    return replace(trouble, remedy="Restore the application", fix=argosy("app", "restore", trouble.app))


def image_gone(tag: str, digest: str, unit: str, app: str, is_restorable: bool) -> Problem:
    """No live machine keeps a pushed image that a unit names; ``is_restorable``: see :func:`with_application`."""
    remedy = "Push the image again; if it has changed, update the unit as well"
    fix = argosy("image", "push", tag)
    if is_restorable:
        remedy = "Restore the application; its backup includes its images"
        fix = argosy("app", "restore", app)
    elif app:
        remedy = "Push the image again, or redeploy the application if it builds the image"
        fix = deploy_again(app)
    return Problem(
        check=Check.UNITS,
        id=f"image-gone/{digest.removeprefix('sha256:')[:12]}",
        app=app,
        severity=Severity.CRITICAL,
        summary=f"no machine stores the image {tag}",
        reason=f"{unit} can start only on machines where Docker already has the image",
        remedy=remedy,
        fix=fix,
        details=argosy("image", "list"),
    )


def voided(access: Access) -> Access:
    """A grant in a cluster with a new authority: it admits nobody, and only tells what to grant again."""
    return replace(access, ends=0.0, certificate="", token="")


def void_grants(grants: Sequence[tuple[str, Access]], shows_names: bool) -> list[Problem]:
    """One problem for each of these grants; for a caller who may not list them, one for all."""
    problem = Problem(
        check=Check.CERTIFICATES,
        id="void-grant",
        summary=f"{counted(len(grants), 'grant')} of the old cluster must be renewed",
        reason="the cluster was restored from a snapshot, and accepts no earlier certificate or token",
        remedy="An administrator can see the commands that renew them",
        fix=argosy("doctor"),
        details=argosy("access", "list"),
    )
    if not shows_names:
        return [problem] if grants else []
    return [
        replace(
            problem,
            id=f"void-grant/{name}",
            summary=f"{name} has lost its access",
            remedy=f"Run '{argosy('access', 'revoke', name)}', or grant access again (with --token for the HTTP API)",
            fix=argosy("access", "grant", name, "--role", access.role, *_scope(access)),
        )
        for name, access in grants
    ]


def _scope(access: Access) -> list[str]:
    options = {"units": access.units, "app": access.applications, "previews": access.previews}
    return [f"--{option}={value}" for option, values in options.items() for value in values]
