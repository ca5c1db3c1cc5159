"""A harm, and the answers to it."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from msgspec import Struct

from ..choices import Choice

#: The most harms that a refusal describes.
DESCRIBED_MAX = 10


class Harm(Struct, frozen=True):
    """A consequence of a release that its user must decide on."""

    kind: str
    #: What it concerns within its kind, such as a service or a variable.
    subject: str
    #: What would happen.
    text: str
    #: How to avoid it, or how to declare that it is intended.
    remedy: str
    #: What a terminal asks. The default answer is no.
    question: str = "Deploy anyway?"
    #: Whether a deployment is refused until it is accepted. Otherwise, a script goes on.
    stops: bool = True
    #: Whether only its own key accepts it, so that no option in a pipeline accepts later ones.
    needs_key: bool = False
    #: What the answers store with the application. Without a choice, yes holds for one deployment, and no ends it.
    on_yes: Choice | None = None
    on_no: Choice | None = None

    @property
    def key(self) -> str:
        """The value of ``--accept`` for exactly this harm."""
        return f"{self.kind}:{self.subject}"

    def is_covered_by(self, accepted: Collection[str]) -> bool:
        """Whether it is accepted, by its key or with all harms of its kind."""
        return self.key in accepted or (self.kind in accepted and not self.needs_key)

    @property
    def line(self) -> str:
        """What would happen, and what decides it."""
        override = f"; to go ahead, add '--accept {self.key}'" if self.stops else ""
        return f"{self.text}. {self.remedy}{override}"


def refusal(harms: Iterable[Harm]) -> str:
    """Return why a deployment with these harms is refused, or an empty string if it may go on."""
    lines = [harm.line for harm in harms if harm.stops]
    if len(lines) > DESCRIBED_MAX:
        lines[DESCRIBED_MAX:] = [f"'argosy app plan' shows {len(lines) - DESCRIBED_MAX} more"]
    return "\n".join([*lines, "nothing was changed"]) if lines else ""
