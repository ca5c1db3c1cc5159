"""Which volumes of a returning machine are used again, and which become old copies."""

from __future__ import annotations

from argosy_core.rules.records import VolumeCopy
from argosy_core.rules.volumes import old_copies, returned
from argosy_core.rules.volumes.returned import Found, Return
from argosy_core.rules.volumes.usage import check_name
from transport.tcp import GUEST_FRAME_BYTES_MAX

USED = VolumeCopy("h1", ("shop-db.service",))
SHOP = (Found("shop.db", changed_at=5), Found("shop.up", changed_at=5))


def staying(found: tuple[Found, ...], recorded: dict[str, VolumeCopy], *busy: str) -> list[str]:
    return returned.staying(returned.inherited(found, recorded, busy, "h1"))


def test_an_application_resumes_only_if_it_waits_for_all_its_volumes() -> None:
    both = {"shop.db": USED, "shop.up": USED}
    assert staying((*SHOP, Found("wiki.db")), both) == ["shop.db", "shop.up"]
    assert staying(SHOP, {"shop.db": USED}) == []
    assert staying(SHOP, both, "shop.up") == []
    assert staying(SHOP, both | {"shop.up": VolumeCopy("h1", (), target="h2")}) == []


def test_a_record_without_data_on_the_machine_is_not_inherited() -> None:
    assert staying(SHOP[:1], {"shop.db": USED, "shop.up": USED}) == ["shop.db"]


def test_old_copies_stay_and_hold_up_no_application() -> None:
    pending, record = old_copies.of("shop.up", USED, 9)
    inherited = returned.inherited(SHOP, {"shop.db": USED, pending: record}, (), "h1")
    assert inherited == {"shop.db": USED, pending: record}
    assert returned.staying(inherited) == ["shop.db", "shop.up"]  # The leader renames the second.
    earlier = dict(Return("m", "c", 9, SHOP).new_copies((), "h1"))
    assert staying(tuple(Found(name, is_unused=True) for name in earlier), earlier, *earlier) == sorted(earlier)


def test_a_backup_does_not_take_an_old_copy_over() -> None:
    _, record = old_copies.of("shop.up", USED, 9)
    assert old_copies.origin(record.with_unit("backup-shop.up-1.service")) == record.former
    assert old_copies.origin(record.with_unit("shop-web.service")) is None


def test_all_other_data_gets_a_name_that_no_unit_has() -> None:
    more = (Found("shop.db", "a1", 3), Found("shop.db", "b2", 3), Found("/var/lib/a.b/c", changed_at=1))
    claim = Return("m", "c", 9, (*SHOP, *more, Found("empty"), Found("bound", changed_at=1, is_fixed=True)))
    copies = dict(claim.new_copies(["shop.db"], "h1"))
    origins = [old_copies.origin(copy) for copy in copies.values()]
    assert [one.volume for one in origins if one] == ["shop.up", "shop.db", "shop.db", "/var/lib/a.b/c"]
    assert list(copies)[-1].startswith("/var/lib/a.b/c-19700101-000009-")
    for name, copy in copies.items():
        check_name(name)
        assert not copy.units and not old_copies.former_name(copy)


def test_each_request_fits_into_the_frame_of_a_guest() -> None:
    many = tuple(Found(f"big.{number:0200}", "f" * 16, 1.5e9, True, True) for number in range(100))
    parts = Return("m", "c", 9, (*many, *SHOP)).parts()
    assert [one for part in parts for one in part.found] == [*many, *SHOP]
    assert [part.is_split for part in parts] == [True, True, True, False]
    assert max(len(part.dump()) for part in parts) < GUEST_FRAME_BYTES_MAX - 2048
    assert len(Return("m", "c", 9).parts()) == 1
