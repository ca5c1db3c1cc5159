"""Applies the check of ``fleet/apps/harms/`` to a deployment."""

from __future__ import annotations

from fleet.apps.clones.records import CLONES
from fleet.apps.harms import check
from fleet.apps.harms.comparison import Comparison
from fleet.apps.harms.harm import Harm
from fleet.records import key_of
from kernel.errors import BadRequest

from ..._state.app_records import contents
from ...call import Call
from ...verbs.app import DeployArguments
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
