"""Requests to an ACME server (RFC 8555) with the ``acme`` library; they block.

An order is taken one step at a time, from its URL and the server's state alone, so another process can continue it.
"""

from __future__ import annotations

import re
import ssl
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from email.utils import parsedate_to_datetime
from http import HTTPStatus

import requests
import requests.certs
from acme import challenges, errors, messages
from acme.client import ClientNetwork, ClientV2
from cryptography.x509 import load_pem_x509_certificates
from josepy.errors import Error as JoseError
from josepy.interfaces import JSONDeSerializable
from josepy.json_util import encode_b64jose, field
from josepy.jwa import ES256
from josepy.jwk import JWKEC

from argosy_core.rules.ingress.certificates.issuer import Account, AcmeError, Issued, Pending, Window
from argosy_core.rules.ingress.certificates.records import BUNDLE_BYTES_MAX, Source
from argosy_core.rules.ingress.records import IngressConfig
from argosy_core.rules.version import VERSION
from kernel.util.tls_trust import client_context

from ..http_client import ContextAdapter
from . import lego, x509

#: Seconds that the server has for each request.
REQUEST_S = 20
#: The pause after a rate limit whose answer has no Retry-After.
LIMITED_S = 900.0
#: A server may reject any nonce; the library tries twice for each of these attempts.
NONCE_ATTEMPTS = 5
#: Seconds after which a challenge that is still pending is answered again, in case the server has lost its validation.
_ANSWER_AGAIN_S = 60.0
#: What the library raises for an answer that is not what the protocol prescribes.
_MALFORMED = (errors.Error, JoseError, ValueError, TypeError, KeyError, AttributeError)
#: What helps after a failed validation, by the type of its error (RFC 8555, section 6.7).
_REMEDIES = {
    "caa": "the CAA records of the name or its parent domains must allow this certificate authority",
    "dns": "the name's DNS servers must answer, with the address of an ingress",
    "tls": "something other than an ingress redirects port 80 of the name to HTTPS",
    **dict.fromkeys(("connection", "incorrectResponse", "unauthorized"), "the name must lead to port 80 of an ingress"),
}


class _NewOrder(messages.NewOrder):
    """With the field of RFC 9773 by which a renewal is exempt from rate limits."""

    replaces: str | None = field("replaces", omitempty=True)


class _Network(ClientNetwork):
    """Keeps the last response, whose status and Retry-After the library's errors lack."""

    last: requests.Response | None = None

    def _send_request(self, method: str, url: str, *args: object, **kwargs: object) -> requests.Response:
        self.last = None
        self.last = super()._send_request(method, url, *args, **kwargs)
        return self.last

    def post(self, *args: object, **kwargs: object) -> requests.Response:
        for _ in range(NONCE_ATTEMPTS - 1):
            try:
                return super().post(*args, **kwargs)
            except messages.Error as error:
                if error.code != "badNonce":
                    raise
        return super().post(*args, **kwargs)

    @property
    def retry_after_s(self) -> float:
        """The Retry-After of the last response; 0 without one."""
        text = self.last.headers.get("Retry-After", "") if self.last is not None else ""
        with suppress(ValueError, OverflowError):
            return max(
                0.0, float(int(text)) if text.isdigit() else parsedate_to_datetime(text).timestamp() - time.time()
            )
        return 0.0


def thumbprint(key: bytes) -> str:
    """Of an account's key (RFC 7638)."""
    return encode_b64jose(JWKEC(key=x509.load_key(key)).thumbprint())


class AcmeClient:
    """Methods raise :class:`AcmeError`, and may run in several threads."""

    def __init__(self) -> None:
        self._registered: dict[Account, messages.RegistrationResource] = {}  # at most one
        self._answered: dict[str, float] = {}  # when each challenge was answered lately, by its URL

    def order(self, account: Account, host: str, replaces: str) -> str:
        with self._signed_in(account) as client:
            url = client.directory["newOrder"]
            names = [messages.Identifier(typ=messages.IDENTIFIER_FQDN, value=host)]
            if replaces and _renewal_info(client):
                try:
                    return _post(client, url, _NewOrder(identifiers=names, replaces=replaces)).headers["Location"]
                except errors.ConflictError, messages.Error:  # it was replaced before, or belongs to a lost account
                    if not _is_refusal(client.net):
                        raise
            return _post(client, url, _NewOrder(identifiers=names)).headers["Location"]

    def token(self, account: Account, url: str) -> str:
        with self._signed_in(account) as client:
            order = messages.Order.from_json(_post(client, url).json())
            pending = _pending_challenges(client, order)
            return next((encode_b64jose(challenge.chall.token) for challenge in pending), "")

    def advance(self, account: Account, url: str, host: str, key: bytes) -> Issued | Pending:
        with self._signed_in(account) as client:
            order = messages.Order.from_json(_post(client, url).json())
            if order.status == messages.STATUS_VALID:
                return _checked(_post(client, str(order.certificate)).content, host, key)
            if order.status == messages.STATUS_INVALID:
                raise AcmeError(_why_invalid(client, order), is_refusal=True)
            try:
                if order.status == messages.STATUS_PENDING:
                    for challenge in _pending_challenges(client, order):
                        self._answer(client, challenge)
                elif order.status == messages.STATUS_READY:
                    _post(client, order.finalize, messages.CertificateRequest(csr=x509.signing_request(host, key)))
            except messages.Error as error:
                # The previous leader's request may have taken effect since the order was read.
                is_overtaken = error.code == "malformed" and _is_answered(client, order)
                if error.code != "orderNotReady" and not is_overtaken:
                    raise
            assert isinstance(client.net, _Network)
            return Pending(client.net.retry_after_s)

    def _answer(self, client: ClientV2, challenge: messages.ChallengeBody) -> None:
        """Ask for a validation.  Let's Encrypt leaves the challenge pending meanwhile, and refuses a second request."""
        now = time.monotonic()
        recent = {url: moment for url, moment in self._answered.items() if now - moment < _ANSWER_AGAIN_S}
        if challenge.uri in recent:
            return
        try:
            client.answer_challenge(challenge, challenge.chall.response(client.net.key))
        except errors.Error:
            assert isinstance(client.net, _Network)
            if client.net.last is None or client.net.last.status_code != HTTPStatus.CONFLICT:
                raise
        self._answered = recent | {challenge.uri: now}

    def order_by_dns(self, account: Account, host: str, settings: bytes) -> Issued:
        self._registered = {}  # lego cannot register an account that the server has lost
        with self._signed_in(account) as client:
            assert client.net.account is not None
            url = client.net.account.uri
            key = x509.new_key()
        return _checked(lego.obtain(account, url, host, key, settings), host, key)

    def window(self, config: IngressConfig, renewal_id: str) -> Window | None:
        with _connected(config, None) as client:
            if not (url := _renewal_info(client)):
                return None
            info = messages.RenewalInfo.from_json(client.net.get(f"{url.rstrip('/')}/{renewal_id}").json())
            start = info.suggested_window.start.timestamp()
            end = info.suggested_window.end.timestamp()
            if end <= start:
                raise ValueError("the renewal window ends before it starts")
            assert isinstance(client.net, _Network)
            return Window(start, end, client.net.retry_after_s)

    @contextmanager
    def _signed_in(self, account: Account) -> Iterator[ClientV2]:
        try:
            with _connected(account.config, account.key) as client:
                client.net.account = self._registered.get(account) or _register(client, account)
                self._registered = {account: client.net.account}
                yield client
        except AcmeError:
            self._registered = {}  # the server may have lost the account
            raise


@contextmanager
def _connected(config: IngressConfig, key: bytes | None) -> Iterator[ClientV2]:
    """A client that has read the directory; the library's errors become :class:`AcmeError`."""
    jwk = JWKEC(key=x509.load_key(key)) if key is not None else None
    net = _Network(jwk, alg=ES256, user_agent=f"argosy/{VERSION}", timeout=REQUEST_S)
    with ExitStack() as stack:
        stack.enter_context(closing(net.session))
        net.session.auth = lambda same: same  # or requests would send the passwords in ~/.netrc
        trusted = ssl.get_default_verify_paths().cafile
        if config.acme_authority:
            file = stack.enter_context(tempfile.NamedTemporaryFile("w", prefix="argosy-acme-", suffix=".pem"))
            print(config.acme_authority, file=file, flush=True)
            trusted = file.name
        has_directory = False
        try:
            context = client_context(trusted)
            if trusted is None:  # The system has no file of authorities.
                context.load_verify_locations(requests.certs.where())
            net.session.mount("https://", ContextAdapter(context))
            client = ClientV2(ClientV2.get_directory(config.acme, net), net)
            has_directory = bool(client.directory["newOrder"])
            yield client
        except (OSError, *_MALFORMED) as error:
            raise _translated(error, net, config.acme, has_directory) from None


def _translated(error: Exception, net: _Network, url: str, has_directory: bool) -> AcmeError:
    if isinstance(error, requests.exceptions.SSLError):
        remedy = "if it has a private authority, give that: argosy ingress enable --acme-authority FILE"
        return AcmeError(f"no TLS connection to the ACME server {url}: {_root_cause(error)}; {remedy}", False)
    if net.last is None:
        return AcmeError(f"the ACME server {url} cannot be reached: {_root_cause(error)}", False)
    status = net.last.status_code
    pause = 0.0 if net.last.ok else net.retry_after_s
    if status == HTTPStatus.TOO_MANY_REQUESTS:
        pause = pause or LIMITED_S
    if not has_directory and status < HTTPStatus.INTERNAL_SERVER_ERROR and status != HTTPStatus.TOO_MANY_REQUESTS:
        return AcmeError(f"{url} is not an ACME directory (HTTP status {status}); correct --acme", False)
    if isinstance(error, messages.Error):
        is_refusal = _is_refusal(net) and error.code != "accountDoesNotExist"  # the next attempt registers it again
        return AcmeError(f"the ACME server answered: {_explained(error)}", is_refusal, pause)
    detail = f": {error}" if net.last.ok else ""
    return AcmeError(f"unexpected answer of the ACME server (HTTP status {status}){detail}", _is_refusal(net), pause)


def _is_refusal(net: ClientNetwork) -> bool:
    assert isinstance(net, _Network)
    status = net.last.status_code if net.last is not None else 0
    return 400 <= status < 500 and status != HTTPStatus.TOO_MANY_REQUESTS


def _root_cause(error: BaseException) -> str:
    while (cause := error.__cause__ or error.__context__) is not None:
        error = cause
    return str(getattr(error, "verify_message", "") or getattr(error, "strerror", "") or error)


def _explained(error: messages.Error) -> str:
    return f"{error.detail or error.description or error.title} ({error.typ.rpartition(':')[2]})"


def _post(client: ClientV2, url: str, body: JSONDeSerializable | None = None) -> requests.Response:
    """Without a body, this reads a resource (POST-as-GET)."""
    return client.net.post(url, body, new_nonce_url=client.directory["newNonce"])


def _is_answered(client: ClientV2, order: messages.Order) -> bool:
    """Return whether a pending order has no pending challenge left.  If not, the refusal remains the last response."""
    assert isinstance(client.net, _Network)
    refusal = client.net.last
    if order.status == messages.STATUS_PENDING and not list(_pending_challenges(client, order)):
        return True
    client.net.last = refusal
    return False


def _renewal_info(client: ClientV2) -> str:
    try:
        return str(client.directory["renewalInfo"])
    except KeyError:
        return ""


def _binding(client: ClientV2, account: Account) -> dict[str, object] | None:
    """The external account binding (RFC 8555, 7.3.4), if there is one."""
    config = account.config
    key = account.eab_key.decode(errors="replace").strip()
    if not config.acme_eab_id:
        if client.external_account_required():
            remedy = "argosy ingress enable --acme-eab-id ID --acme-eab-secret SECRET"
            raise AcmeError(f"the ACME server requires an external account binding: {remedy}", True)
        return None
    if not re.fullmatch(r"[A-Za-z0-9_+/-]+=*", key):
        raise AcmeError(f"the secret {config.acme_eab_secret} is not an HMAC key in base64url", False)
    public = JWKEC(key=x509.load_key(account.key)).public_key()
    return messages.ExternalAccountBinding.from_data(public, config.acme_eab_id, key, client.directory)


def _register(client: ClientV2, account: Account) -> messages.RegistrationResource:
    """Create the account, or find it and update its address."""
    email = account.config.acme_email
    binding = _binding(client, account)
    wanted = messages.NewRegistration.from_data(
        email=email or None, terms_of_service_agreed=True, external_account_binding=binding
    )
    try:
        return client.new_account(wanted)
    except errors.ConflictError as conflict:
        known = client.query_registration(messages.RegistrationResource(uri=conflict.location, body=wanted))
    if not email or not known.body.emails or known.body.emails == (email,):  # some servers keep no addresses
        return known
    return client.update_registration(known, messages.Registration.from_data(email=email))


def _authorizations(client: ClientV2, order: messages.Order) -> Iterator[messages.Authorization]:
    for url in order.authorizations or ():
        body = _post(client, url).json()
        if body["status"] not in ("pending", "processing", "valid", "invalid"):  # the library cannot read "expired"
            raise AcmeError(f"the ACME server's authorization is {body['status']}; a new order follows", True)
        yield messages.Authorization.from_json(body)


def _pending_challenges(client: ClientV2, order: messages.Order) -> Iterator[messages.ChallengeBody]:
    for authorization in _authorizations(client, order):
        if authorization.status != messages.STATUS_PENDING:
            continue
        offered = [body for body in authorization.challenges if isinstance(body.chall, challenges.HTTP01)]
        if not offered:
            raise AcmeError("the ACME server does not offer HTTP-01, and DNS-01 is only for wildcards", True)
        if offered[0].status == messages.STATUS_PENDING:
            yield offered[0]


def _why_invalid(client: ClientV2, order: messages.Order) -> str:
    for authorization in _authorizations(client, order):
        for body in authorization.challenges or ():
            if body.error is not None:
                remedy = _REMEDIES.get(body.error.typ.rpartition(":")[2])
                return f"validation failed{f'; {remedy}' if remedy else ''}: {_explained(body.error)}"
    return f"the ACME server gave up the order: {_explained(order.error) if order.error else 'it names no reason'}"


def _checked(pem: bytes, host: str, key: bytes) -> Issued:
    try:
        issued = x509.describe(Source.ACME, host, load_pem_x509_certificates(pem), x509.load_key(key))
        if host not in issued.record.hosts or len(issued.pem) > BUNDLE_BYTES_MAX:
            raise ValueError("it is for another name, or too large")
        x509.check_loadable(issued.pem)
    except ValueError as error:
        raise AcmeError(f"the ACME server's certificate cannot be used: {error}", is_refusal=True) from None
    return issued
