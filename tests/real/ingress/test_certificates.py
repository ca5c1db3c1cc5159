"""Certificates as clients see them: from Pebble, the cluster's authority and an operator, through HAProxy."""

from __future__ import annotations

import json
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from cryptography.hazmat.primitives.serialization import BestAvailableEncryption, Encoding, PrivateFormat

from ...outside import pki
from ...waiting import wait_until
from ..cluster import STAYS
from ..network.site import Site, missing, running_site
from ..pebble import CURRENT, Pebble, pebble

pytestmark = [pytest.mark.skipif(bool(missing()), reason=missing())]

VOTERS, AGENT = (1, 2, 3), 4
MACHINES = (*VOTERS, AGENT)
SERVER = f"{sys.executable} -m http.server --directory / $PORT"


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with running_site(tmp_path_factory.mktemp("certificates"), voters=len(VOTERS), agents=1, engine=None) as running:
        running.ok("ingress", "enable")
        yield running


@pytest.fixture(scope="module")
def server(site: Site) -> Iterator[Pebble]:
    """Every name leads to the agent, which is never the machine that orders."""
    target = site[AGENT].address, 80
    with pebble(site.folder / "pebble", CURRENT, target, site.client.address, site.client.command) as running:
        (site.folder / "pebble.pem").write_text(running.root())
        yield running


@pytest.fixture
def acme(site: Site, server: Pebble) -> Pebble:
    site.ok("ingress", "enable", "--acme", server.directory, "--acme-authority", str(server.authority))
    return server


def route(site: Site, unit: str, *routes: str) -> None:
    lines = "".join(f"Route={one}\n" for one in routes)
    site.submit({f"{unit}.service": f"[Service]\nExecStart={SERVER}\n[X-Argosy]\n{STAYS}\n{lines}"})


def presented(site: Site, host: str, authority: str, number: int) -> str:
    """The serial number of the certificate that a machine presents; empty unless the authority vouches for it."""
    options = ("--cacert", authority, "--resolve", f"{host}:443:{site[number].address}", "--noproxy", "*")
    done = site.client.run("curl", "-s", "-o", "/dev/null", "-w", "%{certs}", *options, f"https://{host}/")
    serials = [line for line in done.stdout.splitlines() if line.startswith("Serial Number:")]
    return serials[0] if done.returncode == 0 else ""


def served(site: Site, host: str, authority: str, other_than: str = "") -> str:
    """Wait until all machines present the same valid certificate."""

    def serial() -> str:
        serials = {presented(site, host, authority, number) for number in MACHINES}
        return serials.pop() if len(serials) == 1 and other_than not in serials else ""

    return wait_until(f"one certificate for {host} from {authority}", serial, look_s=0.5)


def listed(site: Site, certificate: str) -> dict[str, Any]:
    return next((row for row in site.rows("certificate", "list") if row["certificate"] == certificate), {})


def trust_cluster(site: Site, *options: str) -> str:
    (site.folder / "internal.pem").write_text(site.ok("certificate", "authority", *options))
    return "internal.pem"


def test_internal_certificates_come_from_an_authority_of_their_own(site: Site) -> None:
    route(site, "private", "private.test,tls=internal")
    site.ok("unit", "start", "private")
    first = served(site, "private.test", trust_cluster(site))
    fetch = ("curl", "-sf", "--cacert", "internal.pem", "--resolve", f"private.test:443:{site[1].address}")
    assert "Directory listing" in wait_until(
        "the page", lambda: site.client.run(*fetch, "https://private.test/").stdout
    )
    assert (site.folder / "internal.pem").read_text().strip() not in (site.folder / "h1/context.toml").read_text()
    served(site, "private.test", trust_cluster(site, "--replace"), other_than=first)


def test_an_operators_wildcard_is_served_with_its_chain_until_it_is_removed(site: Site) -> None:
    leaf, intermediate, root = pki.chain("*.own.test")
    sealed = leaf.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, BestAvailableEncryption(b"sesame"))
    files = {"chain.crt": intermediate.pem + leaf.pem, "own.key": sealed, "own.pem": root.pem, "word": b"sesame\r\n"}
    for name, content in files.items():
        Path(site.folder, name).write_bytes(content)
    route(site, "own", "a.own.test,tls=internal", "b.own.test,tls=internal")
    refused = site.argosy("certificate", "add", "chain.crt", "own.key")
    assert refused.returncode == 2 and "own.key: the key is encrypted" in refused.stderr
    added = json.loads(site.ok("certificate", "add", "chain.crt", "own.key", "--passphrase-file", "word", "--json"))
    assert added["certificate"] == "operator/*.own.test"
    assert served(site, "a.own.test", "own.pem") == served(site, "b.own.test", "own.pem")
    site.ok("certificate", "remove", "*.own.test")
    served(site, "a.own.test", trust_cluster(site))


def test_one_acme_certificate_serves_all_machines_and_is_renewed(site: Site, acme: Pebble) -> None:
    route(site, "shop", "shop.test")
    first = served(site, "shop.test", "pebble.pem")
    assert listed(site, "acme/shop.test")["state"] == "valid"
    site.ok("secret", "rotate")
    site.ok("certificate", "renew", "shop.test")
    served(site, "shop.test", "pebble.pem", other_than=first)
    assert acme.count("is a replacement of") == 1 and acme.count("/renewalInfo/") >= 1
    metrics = "".join(site[number].ok("curl", "-s", "127.0.0.1:4001/metrics") for number in VOTERS)
    assert 'argosy_ingress_certificate_problem{host="shop.test"} 0' in metrics


def test_a_name_that_leads_elsewhere_is_served_internally_until_it_is_corrected(site: Site, acme: Pebble) -> None:
    acme.point("moving.test", site.client.address)
    route(site, "moving", "moving.test")
    served(site, "moving.test", trust_cluster(site))
    wait_until(
        "the refusal", lambda: "validation failed" in listed(site, "internal/moving.test").get("problem", ""), look_s=2
    )
    shown = site.ok("certificate", "list")
    assert "provisional" in shown and "port 80 of moving.test: Connection refused" in shown
    acme.point("moving.test", site[AGENT].address)
    site.ok("certificate", "renew", "moving.test")
    served(site, "moving.test", "pebble.pem")


MAIL_SERVER = """\
cd {folder}
{python} -m http.server --directory webroot $PORT &
export LEGO_CA_CERTIFICATES={authority}
until lego --accept-tos --email a@mail.test --server {url} --domains mail.test --http --http.webroot webroot run; do
    sleep 1
done
exec openssl s_server -accept 993 -www -cert .lego/certificates/mail.test.crt -key .lego/certificates/mail.test.key \\
    -cert_chain .lego/certificates/mail.test.issuer.crt
"""


def test_a_service_and_the_cluster_both_get_a_certificate_for_one_name(site: Site, acme: Pebble) -> None:
    folder = site.folder / "mail"
    (folder / "webroot").mkdir(parents=True)
    script = MAIL_SERVER.format(folder=folder, python=sys.executable, authority=acme.authority, url=acme.directory)
    (folder / "run").write_text(script)
    routes = f"Route=mail.test,allow={site.client.address} mail.test/.well-known/acme-challenge"
    unit = f"[Service]\nExecStart=/bin/sh {folder}/run\n[X-Fleet]\nMachineID=h1\n[X-Argosy]\n{STAYS}\n{routes}\n"
    site.submit({"mail.service": unit})
    site.ok("unit", "start", "mail")
    first = served(site, "mail.test", "pebble.pem")
    own = ("curl", "-sf", "--cacert", "pebble.pem", "--resolve", f"mail.test:993:{site[1].address}", "--noproxy", "*")
    wait_until("the service's certificate", lambda: site.client.run(*own, "https://mail.test:993/").stdout, look_s=0.5)
    site.ok("unit", "stop", "mail")
    site.ok("certificate", "renew", "mail.test")
    served(site, "mail.test", "pebble.pem", other_than=first)
    assert "no ACME certificate for mail.test" not in "".join(path.read_text() for path in site.folder.glob("h*.log"))


def test_the_next_leader_finishes_an_order(site: Site, acme: Pebble) -> None:
    leader, marks = int(site.json("cluster", "status")["leader"][1:]), ("Pulled a task", "Issued certificate")
    validated, issued = map(acme.count, marks)
    route(site, "late", "late.test")
    wait_until("the validation", lambda: acme.count(marks[0]) > validated)
    site.kill(leader)
    wait_until("the certificate", lambda: presented(site, "late.test", "pebble.pem", AGENT), look_s=0.5)
    site.start(leader)
    served(site, "late.test", "pebble.pem")
    assert acme.count(marks[1]) == issued + 1
