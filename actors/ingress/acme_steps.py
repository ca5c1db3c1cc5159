"""The steps by which the leader gets ACME certificates.

Each step stores what the next one needs.  An attempt is recorded before the server hears of it, and an order's key
before the server gets it, so a change of the leader neither escapes the back-off nor wastes a certificate.
"""

from __future__ import annotations

import logging

from msgspec.structs import replace

from argosy_core.rules.cluster.keyring import SecretError
from argosy_core.rules.ingress.certificates import orders
from argosy_core.rules.ingress.certificates.issuer import Account, AcmeError, Issued, Window
from argosy_core.rules.ingress.certificates.plan import Inventory
from argosy_core.rules.ingress.certificates.records import (
    ACCOUNT,
    ACCOUNT_KEY,
    ORDER_KEYS,
    ORDERS,
    PAUSE,
    AccountRecord,
    CertificateRecord,
    OrderRecord,
    PauseRecord,
    Source,
)
from argosy_core.rules.ingress.records import IngressConfig
from argosy_core.rules.records import key_of
from argosy_core.rules.steering.records import UNCONFIRMED
from argosy_core.rules.unitfile.ingress.routes import CHALLENGES, WILDCARD
from argosy_core.store import commands
from argosy_core.store.commands import Compare, Operation
from kernel.errors import Missing

from .certificate_job import Job
from .certificate_writes import delete_order, delete_secret, put_certificate, put_secret

logger = logging.getLogger("argosy.certificates")

#: Seconds between two requests about an order: at least, and at most unless the server asks for more.
POLL_S = 1.0
POLL_S_MAX = 60.0
#: Seconds between two probes of a host name: before its first order, and during a back-off.
FIRST_PROBES_S = 1.0
PROBE_S = 60.0


async def create_account(job: Job, *guards: Compare) -> None:
    """Store a new key for the account, which the first order registers."""
    key = await job.run(job.issuer.new_key)
    record = AccountRecord(await job.run(lambda: job.issuer.thumbprint(key)))
    encrypted = await job.encrypt(ACCOUNT_KEY, key)
    await job.write([put_secret(ACCOUNT_KEY, encrypted), commands.put(ACCOUNT, record.dump())], guards)


async def ask_for_window(job: Job, config: IngressConfig, record: CertificateRecord) -> None:
    """Let the server choose the time of a renewal; if it does not answer, the time stays as it is."""
    try:
        window: Window | None = await job.run(lambda: job.issuer.window(config, record.renewal_id))
    except AcmeError as error:
        logger.info("certificate %s: no renewal information: %s", record.id, error)
        pause = min(max(error.retry_after_s, orders.ASK_S), orders.RETRY_AFTER_S_MAX)
        record = replace(record, ask_at=job.now() + pause)
    else:
        record = orders.advised(record, window, job.ports.rng.below(1000) / 1000, job.now())
    await job.write([commands.put(record.key, record.dump())])


class OrderStep:
    """The next step of the order for a host name."""

    def __init__(self, job: Job, inventory: Inventory, host: str, cluster: str = "") -> None:
        assert inventory.config is not None and inventory.account is not None
        self._job = job
        self._inventory = inventory
        self._config = inventory.config
        self._account = inventory.account
        self._host = host
        self._cluster = cluster
        self._order = inventory.order_of(host)
        self._key_name = ORDER_KEYS + host

    async def take(self) -> float:
        """Returns the seconds before another step."""
        try:
            key = await self._job.secret(ACCOUNT_KEY)
        except SecretError:
            logger.warning("the key of the ACME account cannot be decrypted; a new account is created")
            await create_account(self._job, commands.compare(ACCOUNT, "value", "=", self._account.dump()))
            return POLL_S
        try:
            account = Account(self._config, key, await self._setting(self._config.acme_eab_secret))
            if self._host.startswith(WILDCARD):
                return await self._order_by_dns(account)
            return await (self._advance(account) if self._order.url else self._begin(account))
        except AcmeError as error:
            await self._fail(error)
            return 0.0

    async def _setting(self, secret: str) -> bytes:
        """The value of a secret that the settings may name."""
        try:
            return await self._job.secret(secret) if secret else b""
        except (Missing, SecretError) as error:
            raise AcmeError(f"{error}; run 'argosy secret set {secret}'", is_refusal=False) from None

    async def _order_by_dns(self, account: Account) -> float:
        """No other leader can continue it, and none begins another while it may still change the DNS."""
        job = self._job
        now = self._job.now()
        if not self._config.acme_dns:
            remedy = "argosy ingress enable --acme-dns PROVIDER --acme-dns-secret SECRET"
            raise AcmeError(f"a wildcard certificate requires DNS validation: {remedy}", is_refusal=False)
        if self._config.acme_dns_cluster not in ("", self._cluster):
            raise AcmeError(UNCONFIRMED, is_refusal=False)
        settings = await self._setting(self._config.acme_dns_secret)
        await self._store(replace(self._order, began_at=now, next_at=now + orders.DNS_ORDER_S_MAX, problem=""))
        await self._keep(await job.run(lambda: job.issuer.order_by_dns(account, self._host, settings)))
        return 0.0

    async def _begin(self, account: Account) -> float:
        job = self._job
        host = self._host
        doubt = await job.run(lambda: job.issuer.probe(host, self._account.thumbprint))
        order, is_due = orders.after_probe(self._order, doubt, job.now())
        if order != self._order:
            await self._store(order)
        if not is_due:
            return min(PROBE_S if order.began_at else FIRST_PROBES_S, max(order.next_at - job.now(), 0.0))
        held = self._inventory.certificates.get(f"{Source.ACME}/{host}")
        replaces = held.renewal_id if held is not None and held.origin == self._config.acme else ""
        key = await job.encrypt(self._key_name, await job.run(job.issuer.new_key))
        url = await job.run(lambda: job.issuer.order(account, host, replaces))
        await self._store(orders.placed(order, url), put_secret(self._key_name, key))
        return POLL_S  # also for ingresses that lag behind the one which answered the probe

    async def _advance(self, account: Account) -> float:
        job = self._job
        host = self._host
        url = self._order.url
        needs_token = host + CHALLENGES in self._inventory.routes and not self._order.token
        if needs_token and (token := await job.run(lambda: job.issuer.token(account, url))):
            await self._store(orders.announced(self._order, token, job.now()))
            return orders.TOKEN_S
        try:
            key = await job.secret(self._key_name)
        except SecretError:
            raise AcmeError("the key of the order cannot be decrypted", is_refusal=True) from None
        result = await job.run(lambda: job.issuer.advance(account, url, host, key))
        if isinstance(result, Issued):
            await self._keep(result)
            return 0.0
        age = job.now() - self._order.began_at
        if age > orders.ORDER_S_MAX:
            raise AcmeError("the ACME server did not complete the order within an hour", is_refusal=True)
        return max(POLL_S, min(age / 10, POLL_S_MAX), min(result.retry_after_s, orders.ORDER_S_MAX))

    async def _keep(self, issued: Issued) -> None:
        job = self._job
        if issued.record.not_after <= job.now():
            raise AcmeError("the new certificate has already expired; check the leader's clock", is_refusal=True)
        record = orders.scheduled(issued.record, self._config.acme, job.now())
        encrypted = await job.encrypt(record.secret, issued.pem)
        await job.write([*put_certificate(record, encrypted), *delete_order(self._host)])
        logger.info("certificate %s was issued by %s", record.id, record.issuer)

    async def _fail(self, error: AcmeError) -> None:
        now = self._job.now()
        order = orders.failed(self._order, error, now)
        logger.warning("no ACME certificate for %s: %s", self._host, order.problem)
        changes = [] if order.url else [delete_secret(self._key_name)]
        until = now + min(error.retry_after_s, orders.PAUSE_S_MAX)
        if until > max(now, self._inventory.paused_until):  # the limit may be that of the account
            changes.append(commands.put(PAUSE, PauseRecord(self._config.acme, until).dump()))
        await self._store(order, *changes)

    async def _store(self, order: OrderRecord, *changes: Operation) -> None:
        await self._job.write([commands.put(key_of(ORDERS, self._host), order.dump()), *changes])
        self._order = order
