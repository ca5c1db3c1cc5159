"""The limits of what a cluster can hold, and when to warn of them.  Pure.

``argosy/control/troubles/doctor/limits.py`` counts what is in use.  ``docs/reference/limits.md`` is generated from
both.
"""

from __future__ import annotations

from dataclasses import dataclass

#: The percentage of a limit from which ``doctor`` warns.
WARNING_PERCENT = 80
#: The most applications of a cluster.
APPS_MAX = 20_000


@dataclass(frozen=True, slots=True)
class Limit:
    """The most of something that a cluster can hold."""

    name: str  # as errors name it
    what: str  # a noun in the plural
    most: int
    effect: str  # what happens when it is reached
    remedy: str = ""
    listing: tuple[str, ...] = ()  # the words of the command that shows what is in use

    def is_near(self, used: int) -> bool:
        """Whether an operator should be warned."""
        return used > 0 and 100 * used >= WARNING_PERCENT * self.most


SECRETS_LIMIT = Limit(
    name="secrets_max",
    what="secrets",
    most=20_000,
    effect="new secrets are refused",
    remedy="Remove the secrets that no application uses",
    listing=("secret", "list"),
)
IMAGES_LIMIT = Limit(
    name="images_max",
    what="pushed images or tags",
    most=20_000,
    effect="new images are refused",
    remedy="Run 'argosy image prune', or keep fewer releases with 'argosy app releases --keep'",
    listing=("image", "list"),
)
APPS_LIMIT = Limit(
    name="apps_max",
    what="applications",
    most=APPS_MAX,
    effect="new applications and clones are refused",
    remedy="Remove the applications that are no longer needed",
    listing=("app", "list"),
)
