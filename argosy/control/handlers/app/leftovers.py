"""Deletes the secrets and image tags that a Compose project's deployments have stored, and would store again.

A removal keeps secrets unless it has ``--secrets``, because scripts and data outside the cluster may rely on them. An
operator deletes none while a volume is kept, because the cluster may have the last copy of its password.
"""

from __future__ import annotations

from contextlib import suppress

from actors.pace import Pace
from actors.replica.window import scan_items
from argosy_core.rules.apps.differences import Version
from argosy_core.rules.apps.project import scoped
from argosy_core.rules.apps.records import APPS, AppRecord
from argosy_core.rules.files.records import SECRET_VERSIONS, SecretOffer
from argosy_core.rules.images.records import TAGS, TagRecord
from argosy_core.rules.ingress.claims import claims_of
from argosy_core.rules.records import SECRETS, UNITS, key_of, name_in
from argosy_core.rules.unitfile import secrets
from argosy_core.rules.unitfile.dialect import unmarked
from argosy_core.store import commands
from argosy_core.store.store import Item, prefix_end

from ...access import Forbidden
from ...call import Call
from ...state.app_records import contents, remembered_of
from ...state.secrets import counts_as_secret, readable_value
from ...troubles.examiner import app_of


async def secrets_of(call: Call, application: str) -> list[str]:
    """Return the names of an application's secrets."""
    prefix = key_of(SECRETS, scoped(application, ""))
    names = await call.read(lambda store: [name_in(SECRETS, key) for key, _ in store.range(prefix, prefix_end(prefix))])
    return list(filter(counts_as_secret, names))


class Leftovers:
    """What one application would leave behind. It is created before the removal, which deletes the releases."""

    def __init__(self, call: Call, name: str, record: AppRecord) -> None:
        self._call = call
        self._name = name
        reading = record.reading_of(record.current) or record.releases[-1].reading
        self._is_compose = reading is not None and reading.kind != "units"
        self._texts = {text for number in record.kept for text in contents(call.fleet, name, number).texts()}

    async def delete(self, revision: int, with_secrets: bool) -> list[str]:
        """Delete what was stored before the removal's ``revision``, and return the names of the secrets among it."""
        if not self._is_compose:
            return []
        candidates = await self._built_tags()
        if with_secrets:
            candidates |= await self._derived_secrets()
        if not candidates:
            return []
        mentions = await self._texts_of_others()
        is_not_redeployed = commands.compare(key_of(APPS, self._name), "create", "<", revision)
        deleted = []
        for key, name in sorted(candidates.items()):
            if any(name.encode() in text for text in mentions):
                continue
            guards = [is_not_redeployed, commands.compare(key, "mod", "<", revision)]
            with suppress(Forbidden):  # What an operator could not replace stays.
                if await self._call.transaction(guards, [commands.delete(key)]) and key.startswith(SECRETS):
                    deleted.append(name)
        return deleted

    async def _stored(self, prefix: bytes) -> dict[bytes, Item]:
        return await self._call.read(lambda store: dict(store.range(prefix, prefix_end(prefix))))

    async def _built_tags(self) -> dict[bytes, str]:
        """Return the keys of the tags of images that were built from the project, each with its repository."""
        tags = await self._stored(key_of(TAGS, f"localhost/{self._name}/"))
        digests = set()
        pace = Pace(self._call.actor)
        for text in self._texts if tags else ():
            version = Version(self._name, unmarked(text), is_compose=True)
            if version.image.endswith(".build"):
                digests.add(version.pinned_image.rpartition("@")[2])
            await pace.spend(len(text))
        built = (key for key, item in tags.items() if TagRecord.load(item.value).digest in digests)
        return {key: name_in(TAGS, key).rpartition(":")[0] for key in built}

    async def _derived_secrets(self) -> dict[bytes, str]:
        """Return the keys and names of the secrets that still have a value which a deployment has brought."""
        call = self._call
        stored = await self._stored(key_of(SECRETS, scoped(self._name, "")))
        offers = await self._stored(key_of(SECRET_VERSIONS, scoped(self._name, "")))
        found = {}
        for offer_key, offer in offers.items():
            version = name_in(SECRET_VERSIONS, offer_key)
            name = secrets.secret_of(version)
            key = key_of(SECRETS, name)
            if not SecretOffer.load(offer.value).is_derived:
                continue
            value = await readable_value(call, name, stored.get(key))
            if value and value == await readable_value(call, version, stored.get(key_of(SECRETS, version))):
                found[key] = name
        return found

    async def _texts_of_others(self) -> set[bytes]:
        """Return the secrets of remembered routes, and the records of other units that mention the application."""
        fleet = self._call.fleet
        remembered = await remembered_of(self._call, self._name)
        files = remembered.contents.by_name() if remembered is not None else {}
        claims = (claim for unit, text in files.items() for claim in claims_of(unit, text))
        texts = {claim.options.password_secret.encode() for claim in claims}
        pace = Pace(self._call.actor)
        for key, item in scan_items(fleet.items(UNITS)):
            unit = name_in(UNITS, key)
            if self._name.encode() in item.value and fleet.unit(unit) and app_of(fleet, unit) != self._name:
                texts.add(item.value)
            await pace.count()
        return texts
