"""Refuses a change of the secret ``restic-password`` that would lock the cluster out of its backups."""

from __future__ import annotations

from contextlib import suppress

from actors.backups.repositories import open_repository
from argosy_core.rules.backups import passwords
from argosy_core.rules.backups import volume_backups as backups
from argosy_core.rules.backups.volume_backups import PASSWORD
from argosy_core.rules.records import SECRETS, VOLUMES, key_of, names_in
from argosy_core.rules.troubles.report import some
from argosy_core.rules.url_passwords import without_password
from kernel.defects import report_if_defect
from kernel.errors import Failed
from kernel.ports.backups import Repository

from ...call import Call
from ...state.repositories import addresses_by_service, sample_on
from ...state.secrets import backup_password


async def check_deletion(call: Call) -> None:
    """Raise :class:`Failed` if the password is set, and backups to any repository are set up."""
    addresses = {without_password(address) for address, _ in await _repositories(call)}
    if addresses and key_of(SECRETS, PASSWORD) in call.fleet.items(SECRETS):
        raise Failed(
            f"{PASSWORD} was not deleted: nobody can read the backups in {some(addresses)} without it. "
            "If you have a copy of it, or no longer need them, add --force"
        )


async def accepted(call: Call, given: bytes, force: bool) -> bytes:
    """Return what to store for a password file, or raise :class:`Failed`.

    The stored password stays as it is, because repositories may need its invisible bytes.
    """
    stored = await backup_password(call)
    if given == stored:
        return given
    try:
        password = passwords.cleaned(given)
    except UnicodeError:
        # Repositories of earlier versions may have such a password, with replacement characters.
        if force and b"\0" not in given:
            with suppress(Failed):
                await _check_change(call, given)
                return passwords.as_used(given).encode()  # A backup's unit can get only text as a variable.
        raise Failed(
            f"{PASSWORD} was not stored: it is not UTF-8 text. Use a password that is; "
            "--force is only for backups that Argosy has already made with this file"
        ) from None
    except ValueError as error:
        if force:
            return given
        raise Failed(
            f"{PASSWORD} was not stored: {error}. Remove them, or add --force if a repository was made with them"
        ) from None
    if not password:
        raise Failed(f"{PASSWORD} was not stored: the file has no visible character")
    if not force and stored not in (None, password):
        await _check_change(call, password)
    return password


async def _check_change(call: Call, password: bytes) -> None:
    """Raise :class:`Failed` unless exactly this password opens every repository to which backups are set up."""
    for address, machine in await _repositories(call):
        try:
            repository = await open_repository(call.actor, address, {PASSWORD: password})
            await sample_on(call, machine, Repository(address, repository.variables | {passwords.EXACT: "1"}))
        except Exception as error:  # A repository that cannot be tried may well become unreadable, too.
            report_if_defect(error)
            shown = without_password(address)
            raise Failed(
                f"{PASSWORD} was not changed: {shown} could not be opened with the new password ({error}). "
                "Add that password to the repository with 'restic key add' first, or store it anyway with --force"
            ) from None


async def _repositories(call: Call) -> list[tuple[str, str]]:
    """Return the address of each known repository, with a machine that writes to it.

    The same path may be another repository on each machine, so a directory can be listed several times.
    """
    fleet = call.fleet
    addresses = await addresses_by_service(call)
    copies = (names_in(VOLUMES, key) for key in fleet.items(VOLUMES))
    homes = {f"{backups.unit_stem(volume)}.service": machine for machine, volume in copies}
    found: dict[tuple[str, str], tuple[str, str]] = {}
    for unit, address in addresses.items():
        writers = filter(fleet.is_alive, [*fleet.machines_of(unit), homes.get(unit, "")])
        machine = next(writers, call.host.machine)
        identity = (address, machine if address.startswith("/") else "")
        found.setdefault(identity, (address, machine))
    return sorted(found.values())
