"""Which certificate serves a host name, and when one is ordered, over days and weeks."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from argosy_core.rules.ingress.certificates import orders
from argosy_core.rules.ingress.certificates.issuer import AcmeError, Window
from argosy_core.rules.ingress.certificates.orders import DAY_S, HOUR_S
from argosy_core.rules.ingress.certificates.plan import Inventory, make_plan
from argosy_core.rules.ingress.certificates.records import (
    AccountRecord,
    AuthorityRecord,
    CertificateRecord,
    PauseRecord,
    Source,
    choose,
    hosts_of,
)
from argosy_core.rules.ingress.certificates.status import State, rows
from argosy_core.rules.ingress.records import IngressConfig
from argosy_core.rules.unitfile.ingress.routes import Tls

NOW, HOST, CONFIG = 1_800_000_000.0, "shop.example.test", IngressConfig(acme="https://acme.test/")
REFUSAL, OUTAGE = AcmeError("refused", True), AcmeError("down", False)


def certificate(source: Source, name: str = HOST, days: float = 90, **more: object) -> CertificateRecord:
    record = CertificateRecord(source, name, (name,), "issuer", name, NOW, NOW + days * DAY_S, **more)
    origin = {Source.ACME: CONFIG.acme, Source.INTERNAL: "authority"}.get(source)
    return orders.scheduled(record, origin, NOW) if origin else record


def inventory(*records: CertificateRecord, tls: Tls = Tls.DEFAULT, config: IngressConfig = CONFIG) -> Inventory:
    known = Inventory()
    known.config, known.routes, known.serving = config, {f"{HOST}/api": tls}, {b"m1"}
    known.authority, known.account = AuthorityRecord("", "authority", NOW + 999 * DAY_S), AccountRecord("thumbprint")
    known.certificates = {record.id: record for record in records}
    return known


def test_the_choice_prefers_valid_then_the_operators_then_exact_then_later() -> None:
    ranked = [
        certificate(Source.OPERATOR),
        replace(certificate(Source.OPERATOR, days=10), name="earlier"),
        certificate(Source.OPERATOR, "*.example.test", days=300),
        certificate(Source.ACME),
        certificate(Source.INTERNAL),
        replace(certificate(Source.OPERATOR, expired=True), name="old"),
    ]
    for best in range(len(ranked)):
        assert choose({HOST: Tls.DEFAULT}, reversed(ranked[best:])) == {HOST: ranked[best]}
    assert choose({HOST: Tls.INTERNAL}, ranked[3:]) == {HOST: ranked[4]}
    assert choose(dict.fromkeys(("example.test", f"a.{HOST}"), Tls.DEFAULT), ranked) == {}


def test_the_routes_of_a_host_name_share_one_certificate() -> None:
    routes = [("a", Tls.NONE), ("b", Tls.INTERNAL), ("b", Tls.NONE), ("c", Tls.ACME), ("c", Tls.INTERNAL)]
    assert hosts_of(routes) == hosts_of(reversed(routes)) == {"b": Tls.INTERNAL, "c": Tls.ACME}


@pytest.mark.parametrize("days", [90, 45, 6, 0.01])
def test_a_certificate_is_renewed_after_two_thirds_of_its_lifetime(days: float) -> None:
    known = inventory(certificate(Source.ACME, days=days))
    plan = make_plan(known, NOW)
    assert not plan.order and plan.wake_at == pytest.approx(NOW + days * DAY_S * 2 / 3, abs=1)
    assert make_plan(known, plan.wake_at).order == [HOST]


def test_the_servers_window_is_followed_within_bounds() -> None:
    record = certificate(Source.ACME, renewal_id="id")
    assert make_plan(inventory(record), NOW).ask == [record]

    def advised(start: float, end: float, retry_after_s: float) -> tuple[float, float]:
        new = orders.advised(record, Window(NOW + start * DAY_S, NOW + end * DAY_S, retry_after_s), 0.5, NOW)
        return new.renew_at - NOW, new.ask_at - NOW

    assert advised(10, 12, 600) == (11 * DAY_S, 600)
    assert advised(-2, -1, 1) == (HOUR_S, 60)
    assert advised(100, 200, 1e9) == (81 * DAY_S, DAY_S)
    assert orders.advised(record, None, 0.5, NOW).renew_at == record.renew_at


@settings(max_examples=30, deadline=None)
@given(st.lists(st.tuples(st.sampled_from([0, 1, 60, 900]), st.booleans(), st.booleans()), min_size=40, max_size=80))
def test_nothing_causes_a_fifth_failed_order_in_an_hour(steps: list[tuple[int, bool, bool]]) -> None:
    """Neither a probe that comes and goes, nor an operator who keeps asking for a renewal."""
    known, now, placed = inventory(certificate(Source.INTERNAL)), NOW, []
    for pause, is_reached, is_hurried in steps:
        now += pause
        if is_hurried and HOST in known.orders:
            known.orders[HOST] = replace(known.orders[HOST], next_at=0.0)
        if make_plan(known, now).order:
            order, is_due = orders.after_probe(known.order_of(HOST), "" if is_reached else "no answer", now)
            known.orders[HOST] = orders.failed(order, REFUSAL, now) if is_due else order
            placed += [now] * is_due
    assert all(fifth - first >= HOUR_S for first, fifth in zip(placed, placed[4:], strict=False))


def attempts(error: AcmeError, days: float) -> list[float]:
    """When orders are placed for a host name if each fails."""
    known, now, times = inventory(certificate(Source.INTERNAL)), NOW, []
    while now < NOW + days * DAY_S:
        if make_plan(known, now).order:
            known.orders[HOST] = orders.failed(orders.after_probe(known.order_of(HOST), "", now)[0], error, now)
            times.append(now - NOW)
        now = make_plan(known, now).wake_at
    return times


def test_failures_back_off_and_never_end_the_attempts() -> None:
    refused = attempts(REFUSAL, 30)
    assert refused[:5] == [0, 60, 360, 1260, 3960] and refused[-1] - refused[-2] == DAY_S
    down = attempts(OUTAGE, 1)
    assert down[:4] == [0, 10, 30, 70] and down[-1] - down[-2] == HOUR_S
    assert attempts(AcmeError("limited", False, 2 * DAY_S), 5) == [0, 2 * DAY_S, 4 * DAY_S]


def test_new_settings_end_a_back_off_but_only_another_server_ends_its_limit() -> None:
    order = orders.failed(orders.current(None, CONFIG), AcmeError("limited", False, DAY_S), NOW)
    corrected = orders.current(order, replace(CONFIG, acme_email="new@example.test"))
    assert (corrected.next_at, orders.allowed_at(corrected)) == (0, NOW + DAY_S)
    assert orders.allowed_at(orders.current(order, replace(CONFIG, acme="https://other.test/"))) == 0


def test_limits_outlive_the_route() -> None:
    known = inventory()
    known.routes, known.orders[HOST] = {}, orders.failed(known.order_of(HOST), REFUSAL, NOW)
    assert (make_plan(known, NOW + 60).forgotten, make_plan(known, NOW + HOUR_S).forgotten) == ([], [HOST])


def test_a_certificate_of_another_server_serves_until_it_is_replaced() -> None:
    known = inventory(certificate(Source.ACME), config=replace(CONFIG, acme="https://production.test/"))
    plan = make_plan(known, NOW)
    assert (plan.order, plan.sign, plan.removals) == ([HOST], [], [])


def test_the_list_says_what_is_in_the_way() -> None:
    def shown(known: Inventory, days: float = 0) -> tuple[State, str]:
        [row] = [row for row in rows(known, NOW + days * DAY_S, {}) if row.serves or row.state is State.MISSING]
        return row.state, row.problem

    internal, acme, off = certificate(Source.INTERNAL), certificate(Source.ACME), IngressConfig()
    assert shown(inventory())[0] is State.MISSING
    assert shown(inventory(internal, config=off)) == shown(inventory(acme)) == (State.VALID, "")
    assert shown(inventory(internal, tls=Tls.ACME, config=off)) == (
        State.PROVISIONAL,
        "no ACME server is configured: argosy ingress enable --acme URL",
    )
    assert shown(inventory(acme, config=off))[0] is State.FAILING
    assert shown(inventory(acme), 91)[0] is State.EXPIRED
    assert shown(inventory(certificate(Source.OPERATOR)), 77)[0] is State.ENDING
    stopped = inventory(internal)
    stopped.serving = set()
    assert "no ingress is running" in shown(stopped)[1] and not make_plan(stopped, NOW).order


def test_a_certificate_that_has_not_begun_is_signed_again_unless_the_clock_is_certainly_behind() -> None:
    known = inventory(early := certificate(Source.INTERNAL), tls=Tls.INTERNAL)
    plan = make_plan(known, NOW - 300 * DAY_S)
    assert (plan.sign, plan.sign_until) == ([HOST], early.not_after)
    assert not make_plan(known, known.authority.created_at - DAY_S).sign


def test_a_clock_behind_orders_nothing_and_one_decades_ahead_keeps_the_authority() -> None:
    public = certificate(Source.ACME)
    assert not make_plan(inventory(public), NOW - 300 * DAY_S).order
    known = inventory(public, certificate(Source.INTERNAL, days=400))
    assert not make_plan(known, NOW + 36500 * DAY_S).needs_authority


def test_times_from_a_clock_that_was_ahead_delay_no_order() -> None:
    ahead = NOW + 300 * DAY_S
    known = inventory(orders.scheduled(certificate(Source.ACME), CONFIG.acme, ahead))
    known.pause = PauseRecord(CONFIG.acme, ahead)
    known.orders[HOST] = orders.failed(known.order_of(HOST), OUTAGE, ahead)
    assert make_plan(known, NOW + 61 * DAY_S).forgotten == [HOST]
    known.orders.clear()
    assert make_plan(known, NOW + 61 * DAY_S).order == [HOST]
