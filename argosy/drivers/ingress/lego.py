"""Orders a certificate by DNS-01 with lego, which knows the APIs of DNS providers.  It blocks, often for minutes.

lego gets the cluster's registered account and a signing request, but not the certificate's key, and keeps no state.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Mapping
from pathlib import Path
from urllib.parse import urlsplit

from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from argosy_core.rules.ingress.certificates.issuer import Account, AcmeError
from argosy_core.rules.ingress.certificates.orders import DNS_ORDER_S_MAX
from argosy_core.rules.programs import LEGO
from argosy_core.rules.unitfile.execution import SEARCH_PATH

from ..machine.programs import version_of
from . import x509

PROGRAM = "lego"
#: Only the name of the account's folder: lego sends the address nowhere, since the account exists.
_EMAIL = "cluster@argosy.invalid"
_IN_MEMORY = "/dev/shm"  # noqa: S108 - only the parent of a private directory
_PROXIES = ("http_proxy", "https_proxy", "no_proxy")
#: Shorter values, such as numbers of seconds, are not hidden in messages.
_SECRET_CHARS_MIN = 6
_LOG_TIME = re.compile(r"^\d{4}/\d\d/\d\d \d\d:\d\d:\d\d ", re.MULTILINE)


def obtain(account: Account, account_url: str, host: str, key: bytes, settings: bytes) -> bytes:
    """The chain in PEM; raises :class:`AcmeError`.  ``settings``: the provider's variables, as ``NAME=VALUE`` lines."""
    config = account.config
    variables = _variables(config.acme_dns_secret, settings)
    if shutil.which(PROGRAM, path=SEARCH_PATH) is None:
        raise AcmeError("lego is not installed; run 'apt-get install lego' on every machine that may vote", False)
    if problem := LEGO.problem(version_of(LEGO, SEARCH_PATH)):
        raise AcmeError(problem, False)
    parent = _IN_MEMORY if os.access(_IN_MEMORY, os.W_OK) else None
    with tempfile.TemporaryDirectory(prefix="argosy-lego-", dir=parent) as name:
        folder = Path(name)
        _write_account(folder, account, account_url)
        (folder / "request.pem").write_bytes(x509.signing_request(host, key).public_bytes(Encoding.PEM))
        environment = {name: value for name, value in os.environ.items() if name.lower() in _PROXIES}
        environment |= {"PATH": SEARCH_PATH, "HOME": str(folder), **variables}
        if config.acme_authority:
            (folder / "authority.pem").write_text(config.acme_authority)
            environment["LEGO_CA_CERTIFICATES"] = str(folder / "authority.pem")
        command = [PROGRAM, f"--server={config.acme}", f"--email={_EMAIL}", f"--path={folder}", "--accept-tos"]
        command += [f"--csr={folder / 'request.pem'}", f"--dns={config.acme_dns}"]
        if config.acme_eab_id:
            command.append("--eab")  # without its key, which only a registration needs
        if config.acme_dns_resolver:
            command += [f"--dns.resolvers={config.acme_dns_resolver}", "--dns.disable-cp"]
        log = _run([*command, "run"], environment)
        chain = folder / "certificates" / f"{host.replace('*', '_')}.crt"
        if "unrecognized DNS provider" in log:
            remedy = "Debian's package lacks some, such as Cloudflare; install lego 4 from its makers in /usr/local/bin"
            remedy += " (on the system image, with 'argosy os build --files')"
            raise AcmeError(f"this machine's lego has no DNS provider {config.acme_dns}: {remedy}", False)
        if not chain.exists():
            raise AcmeError(f"lego failed: {_last_message(log, variables)}", is_refusal=True)
        return chain.read_bytes()


def _variables(secret: str, settings: bytes) -> dict[str, str]:
    variables = {}
    for number, line in enumerate(map(str.strip, settings.decode(errors="replace").splitlines()), 1):
        if found := re.fullmatch(r"""([A-Za-z_][A-Za-z0-9_]*)=(["']?)([^\0]*)\2""", line):
            variables[found[1]] = found[3]
        elif line and not line.startswith("#"):
            raise AcmeError(f"line {number} of the secret {secret} is not NAME=VALUE; see 'lego dnshelp'", False)
    return variables


def _write_account(folder: Path, account: Account, url: str) -> None:
    home = folder / "accounts" / urlsplit(account.config.acme).netloc.replace(":", "_") / _EMAIL
    (home / "keys").mkdir(parents=True)
    key = x509.load_key(account.key).private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption())
    (home / "keys" / f"{_EMAIL}.key").write_bytes(key)
    registration = {"body": {"status": "valid"}, "uri": url}
    (home / "account.json").write_text(json.dumps({"email": _EMAIL, "registration": registration}))


def _run(command: list[str], environment: Mapping[str, str]) -> str:
    try:
        done = subprocess.run(
            command, env=environment, input=b"", capture_output=True, timeout=DNS_ORDER_S_MAX, check=False
        )
    except subprocess.TimeoutExpired:
        raise AcmeError(f"lego did not finish within {DNS_ORDER_S_MAX:.0f} s", is_refusal=True) from None
    return (done.stdout + done.stderr).decode(errors="replace")


def _last_message(log: str, variables: Mapping[str, str]) -> str:
    message = _LOG_TIME.split(log)[-1]
    for name, value in sorted(variables.items(), key=lambda pair: -len(pair[1])):
        if len(value) >= _SECRET_CHARS_MIN:
            message = message.replace(value, f"${name}")
    return " ".join(message.split())
