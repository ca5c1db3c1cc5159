"""Applies the check of ``argosy_core/rules/apps/harms/`` to a deployment."""

from __future__ import annotations

from actors.operator.verbs.apps.app import DeployArguments
from argosy_core.rules.apps.clones.records import CLONES
from argosy_core.rules.apps.harms import check
from argosy_core.rules.apps.harms.comparison import Comparison
from argosy_core.rules.apps.harms.harm import Harm
from argosy_core.rules.records import key_of
from kernel.errors import BadRequest

from ...call import Call
from ...state.app_records import contents
from .app_drafts import Draft


def harms_of(call: Call, args: DeployArguments, draft: Draft) -> list[Harm]:
    """Return the harms of a release that its caller has not accepted."""
    for accepted in args.accepted:
        if accepted.partition(":")[0] not in check.KINDS:
            raise BadRequest(f"--accept {accepted[:80]}: the kind must be one of {', '.join(check.KINDS)}")
    is_in_progress = bool(draft.changes) and not draft.is_new
    if args.rehearsal or is_in_progress:  # It was checked when it was first sent.
        return []
    name = draft.name
    compared = Comparison(
        name=name,
        new=draft.new,
        live=contents(call.fleet, name, draft.record.current if draft.record is not None else 0),
        record=draft.record,
        checkout=args.checkout,
        reading=args.reading,
        evidence=args.evidence,
        is_clone=key_of(CLONES, name) in call.fleet.items(CLONES),
        is_administrator=not call.keeps_rights,
    )
    return check.harms_of(compared, args.accepted)
