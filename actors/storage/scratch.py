"""Proves that this machine can mount replicated volumes, with one that holds nobody's data."""

from __future__ import annotations

import errno
from contextlib import suppress

from kernel.ports.replicated import Kind, StorageError, Stored

from .link import Link

_BYTES = 16 << 20
#: A machine reuses these few names, so a probe deletes what a power cut has left of an earlier one.
_NAMES_MAX = 3


async def try_scratch_volume(link: Link, kind: Kind) -> None:
    """Create, mount, unmount and delete a volume.  Raises :class:`StorageError`."""
    volume = await _unused(link, kind)
    try:
        await link.call(link.port.create, volume, _BYTES)
        await link.call(link.port.attach, volume)
        await link.call(link.port.mount, volume)
        await link.call(link.port.detach, volume)
    except StorageError:
        with suppress(StorageError):  # The next probe repeats it.
            await _delete(link, volume)
        raise
    await _delete(link, volume)


async def _unused(link: Link, kind: Kind) -> Stored:
    """For a while after a power cut, the storage still counts a volume as attached."""
    for number in range(_NAMES_MAX):
        volume = Stored(f"argosy-scratch.{link.machine}.{kind}.{number}", kind)
        try:
            await _delete(link, volume)
        except StorageError as error:
            if error.errno != errno.EBUSY:
                raise
        else:
            return volume
    raise StorageError("the volumes of earlier probes are still attached", errno.EBUSY)


async def _delete(link: Link, volume: Stored) -> None:
    attachment = await link.attachment(volume)
    if attachment is not None:
        try:
            await link.call(link.port.detach, volume)
        except StorageError:
            await link.call(link.port.detach, volume, force=True)
            await link.call(link.port.fence, [attachment.client])
    await link.call(link.port.delete, volume)
