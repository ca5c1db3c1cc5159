"""Notices a live service that would become root because the variables in its ``user`` are empty."""

from __future__ import annotations

from collections.abc import Iterator

from ...container.accounts import is_root
from ...unitfile.spec import UnitSpec
from ..unset_use import USER
from .comparison import Comparison, before_and_after
from .harm import Harm

KIND = "root-user"


def find(compared: Comparison) -> Iterator[Harm]:
    """Yield a harm for each such service.  An image whose user is not known may have any."""
    for use in (use for use in compared.evidence.unset if use.key == USER):
        image_uid = compared.evidence.image_uids.get(use.service)
        for before, after in before_and_after(compared, use.service):
            old = _user_of(before)
            new = _user_of(after)
            was_root = is_root(old) if old else image_uid == 0
            will_be_root = is_root(new) if new else not image_uid
            if old != new and will_be_root and not was_root:
                present = f"the user {old}" if old else "its image's user"
                service = compared.names().of_stem(use.service)
                yield Harm(
                    kind=KIND,
                    subject=service,
                    text=f"{service} runs as {present}, and would become root because its 'user' is empty",
                    remedy=f"Set {' and '.join(use.variables) or 'it'}, or remove 'user' to use that of the image",
                    question=f"Run {service} as root?",
                )
                break


def _user_of(spec: UnitSpec) -> str:
    return spec.container.user if spec.container is not None else ""
