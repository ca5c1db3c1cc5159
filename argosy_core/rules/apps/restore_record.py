"""What the store keeps of an application's restore.  The scheduler and the ingress read it too."""

from __future__ import annotations

from ..records import Record
from .records import Window

#: :class:`RestoreRecord` by application.
RESTORES = b"/_argosy/app-restores/"


class RestoreRecord(Record, frozen=True, omit_defaults=True):
    """An operator's request for a restore.  Without it the service does nothing, whatever starts it."""

    backup: str
    who: str
    after_release: int  # the newest at the time of the request
    seen: float  # the service's last sign of life
    machine: str = ""
    overwrite: bool = False
    partial: bool = False
    data_only: bool = False
    trust: bool = False
    stopped: tuple[str, ...] = ()  # the units to start again if it ends before any data is replaced
    no_keep: bool = False
    old_routes: bool = False
    window: Window | None = None  # that opens before the data is replaced
    migration: int = 0  # the failed release that may have damaged the data which is replaced
    #: Whether some run of the service has let the backup replace data.
    has_switched: bool = False
    #: Whether the service has switched, and has not ended since.
    awaits_volumes: bool = False
    in_place: bool = False
    #: The release in the backup, whose images must not give way meanwhile.
    release: int = 0
    #: The operations that a restore with ``--in-place`` has last let empty their volumes.
    emptying: tuple[str, ...] = ()
    #: Whether the live release starts on the restored data. ``data_only`` is what 0.11.0 should make of that.
    keep_release: bool = False

    @property
    def starts_release(self) -> bool:
        """Whether it ends with a release."""
        return self.keep_release or not self.data_only

    @property
    def is_interrupting(self) -> bool:
        """Whether it has stopped the application, and is going to start it."""
        return bool(self.stopped) or (self.awaits_volumes and self.starts_release)
