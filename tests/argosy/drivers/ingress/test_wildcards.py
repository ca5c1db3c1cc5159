"""External account binding, and DNS-01 through lego, against Pebble."""

from __future__ import annotations

import dataclasses
import shutil
from collections.abc import Iterator

import pytest

from argosy.drivers.ingress import lego, x509
from argosy.drivers.ingress.issuer import HostIssuer
from argosy_core.rules.ingress.certificates.issuer import Account, AcmeError
from argosy_core.rules.ingress.records import IngressConfig

from ....real.pebble import CURRENT, INSTALLED, Pebble, free_port, pebble

pytestmark = [
    pytest.mark.thorough("It mostly checks lego, which changes only with Debian."),
    pytest.mark.skipif(not shutil.which("lego"), reason="apt-get install lego"),
]
HMAC = "a-_b" * 16


@pytest.fixture(scope="module", params=[INSTALLED, CURRENT])
def server(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pebble]:
    folder = tmp_path_factory.mktemp("acme") / "pebble"
    with pebble(folder, request.param, ("127.0.0.1", free_port()), bindings={"customer": HMAC}) as running:
        yield running


def account_at(server: Pebble, binding: str = "customer", provider: str = "exec") -> Account:
    config = IngressConfig(
        acme=server.directory,
        acme_authority=server.authority.read_text(),
        acme_eab_id=binding,
        acme_eab_secret="binding",
        acme_dns=provider,
        acme_dns_secret="dns",
        acme_dns_resolver=server.dns,
    )
    return Account(config, x509.new_key(), f"{HMAC}\n".encode())


def test_an_account_needs_the_right_binding(server: Pebble) -> None:
    account = account_at(server)
    for wrong, message in (
        (account_at(server, binding=""), "--acme-eab-id"),
        (dataclasses.replace(account, eab_key=b"b" * 64), "the ACME server answered"),
        (dataclasses.replace(account, eab_key=b"KEY=a b"), "the secret binding is not"),
    ):
        with pytest.raises(AcmeError, match=message):
            HostIssuer().order(wrong, "shop.test", "")
    assert HostIssuer().order(account, "shop.test", "") != HostIssuer().order(account, "blog.test", "")


def test_lego_obtains_a_wildcard_with_the_account_of_the_cluster(server: Pebble) -> None:
    settings = f"# the provider\nEXEC_PATH={server.dns_hook()}\nEXEC_POLLING_INTERVAL=1\nTOKEN='right-token'\n"
    issued = HostIssuer().order_by_dns(account_at(server), "*.shop.test", settings.encode())
    assert (issued.record.id, issued.record.hosts) == ("acme/*.shop.test", ("*.shop.test",))
    assert issued.pem.count(b"BEGIN CERTIFICATE") >= 2


def test_a_failure_names_its_cause_and_no_credentials(server: Pebble, monkeypatch: pytest.MonkeyPatch) -> None:
    def failure(settings: str, provider: str = "exec") -> str:
        with pytest.raises(AcmeError) as caught:
            HostIssuer().order_by_dns(account_at(server, provider=provider), "*.blog.test", settings.encode())
        return str(caught.value)

    assert "exit status 7" in failure(f"EXEC_PATH={server.dns_hook()}\nTOKEN=wrong")
    assert "$EXEC_PATH: no such file" in failure("EXEC_PATH=/nonexistent/confidential")
    assert "has no DNS provider nobody" in failure("", "nobody")
    assert failure("confidential").startswith("line 1 of the secret dns is not NAME=VALUE")
    monkeypatch.setattr(lego, "PROGRAM", "no-lego")
    assert "apt-get install lego" in failure("")
