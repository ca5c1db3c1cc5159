"""A sealed container, as every service of a clone is, tries each way out while its machine is disturbed."""

from __future__ import annotations

from contextlib import closing

from tests.real.network.escapes import Escapes
from tests.real.network.site import missing, running_site

from ..lab import Lab, MissingError
from ..table import Row


def escapes(lab: Lab) -> list[Row]:
    """The ways on which packets leave a sealed container, beside an unsealed one."""
    if reason := missing():
        raise MissingError(reason)
    folder = lab.folder / "seal"
    folder.mkdir()
    with running_site(folder) as site, closing(Escapes(site)) as attempts:
        unsealed = attempts.start()
        leaked = {disturbance: attempts.leaked() for disturbance in attempts.disturbances()}
    ways = {way for found in leaked.values() for way in found}
    work, note = "ways on which packets leave a sealed container", "checked after " + ", ".join(leaked)
    return [Row(work, str(len(ways)), f"unsealed {unsealed}", "-", "none", not ways, note, leaked)]
