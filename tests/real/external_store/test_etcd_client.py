"""Requests to a real etcd with TLS and users."""

from __future__ import annotations

import base64
import datetime
import ipaddress
from collections.abc import Callable, Iterator
from pathlib import Path
from queue import Queue
from typing import Any

import pytest
import urllib3
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from argosy.cli.provision import local_cluster
from argosy.drivers.storage.etcd import EtcdAccess, EtcdClient
from kernel.ports.protocols import EtcdChange, EtcdError, EtcdPair, EtcdRange

from ...conformance import suite
from ...conformance.servers import debian_program, plain_variables
from ...waiting import wait_until
from ..cluster import port_offset

pytestmark = pytest.mark.slow("It checks what the simulator replaces, and needs no cluster.")
PASSWORD = "a long one"


def write_certificate(
    folder: Path, stem: str = "etcd", kind: x509.ObjectIdentifier = NameOID.ORGANIZATION_NAME
) -> tuple[Path, Path]:
    """Write a self-signed certificate for 127.0.0.1 and its key; ``kind`` is the attribute of its subject."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(kind, stem)])
    now = datetime.datetime.now(datetime.UTC)
    made = (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(name)
        .public_key(key.public_key())
        .serial_number(1)
        .not_valid_before(now - datetime.timedelta(days=1))
        .not_valid_after(now + datetime.timedelta(days=1))
        .add_extension(x509.SubjectAlternativeName([x509.IPAddress(ipaddress.ip_address("127.0.0.1"))]), False)
        .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
        .sign(key, hashes.SHA256())
    )
    form = serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    (folder / f"{stem}.crt").write_bytes(made.public_bytes(serialization.Encoding.PEM))
    (folder / f"{stem}.key").write_bytes(key.private_bytes(serialization.Encoding.PEM, *form))
    return folder / f"{stem}.crt", folder / f"{stem}.key"


@pytest.fixture(scope="module")
def access(tmp_path_factory: pytest.TempPathFactory) -> Iterator[EtcdAccess]:
    """An etcd that requires client certificates, and whose user ``argosy`` may use the keys below ``/argosy/``."""
    folder = tmp_path_factory.mktemp("etcd")
    certificate, key = write_certificate(folder)
    named, _ = write_certificate(folder, "named", NameOID.COMMON_NAME)
    (folder / "trusted.crt").write_bytes(certificate.read_bytes() + named.read_bytes())
    (folder / "password").write_text(PASSWORD + "\n")
    with port_offset(1) as offset:
        address = f"127.0.0.1:{local_cluster.HTTP + 1 + offset}"
        peer = f"http://127.0.0.1:{local_cluster.TRANSPORT + 1 + offset}"
        command = [debian_program("etcd"), "--data-dir", folder / "data", "--cert-file", certificate, "--key-file", key]
        command += ["--listen-client-urls", f"https://{address}", "--advertise-client-urls", f"https://{address}"]
        command += ["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer]
        command += ["--initial-cluster", f"default={peer}"]
        command += ["--client-cert-auth", "--trusted-ca-file", folder / "trusted.crt"]
        with suite.started(command, folder, plain_variables(), folder / "log"):
            pool = urllib3.PoolManager(
                ca_certs=str(certificate), cert_file=str(certificate), key_file=str(key), retries=False
            )

            def tell(path: str, **message: Any) -> bool:
                return pool.request("POST", f"https://{address}/v3/{path}", json=message).status == 200

            wait_until("etcd to answer", lambda: _is_up(lambda: tell("kv/range", key="YQ==")))
            low, high = (base64.b64encode(text).decode() for text in (b"/argosy/", b"/argosy0"))
            assert tell("auth/role/add", name="root") and tell("auth/role/add", name="argosy")
            permission = {"permType": "READWRITE", "key": low, "range_end": high}
            assert tell("auth/role/grant", name="argosy", perm=permission)
            for user in ("root", "argosy"):
                assert tell("auth/user/add", name=user, password=PASSWORD)
                assert tell("auth/user/grant", user=user, role=user)
            assert tell("auth/enable")
            files = str(certificate), str(certificate), str(key)
            yield EtcdAccess((address,), *files, "argosy", str(folder / "password"))


def _is_up(ask: Callable[[], bool]) -> bool:
    try:
        return ask()
    except urllib3.exceptions.HTTPError:
        return False


def answer(ask: Callable[..., None], *arguments: Any) -> Any:
    """The result of a method of the port; raises its error."""
    answers: Queue[tuple[Any, Any]] = Queue()
    ask(*arguments, lambda value, error: answers.put((value, error)))
    value, error = answers.get(timeout=60)
    if error is not None:
        raise error
    return value


@pytest.fixture
def client(access: EtcdAccess) -> Iterator[EtcdClient]:
    """A client whose first endpoint does not answer."""
    made = EtcdClient(access._replace(endpoints=("127.0.0.1:1", *access.endpoints)))
    yield made
    made.close()


def test_a_write_is_conditional_on_the_previous_state(client: EtcdClient) -> None:
    lease = answer(client.grant, 60)
    change = EtcdChange(((b"/argosy/a", 0),), ((b"/argosy/a", b"\xff\0", lease), (b"/argosy/b", b"", 0)))
    revision = answer(client.change, change)
    assert revision
    assert answer(client.change, change) == 0
    pairs = [EtcdPair(b"/argosy/a", b"\xff\0", revision), EtcdPair(b"/argosy/b", b"", revision)]
    last = EtcdRange(b"/argosy/", b"/argosy0", 1, backwards=True)
    ranges = [EtcdRange(b"/argosy/a"), EtcdRange(b"/argosy/", b"/argosy0"), last, EtcdRange(b"/argosy/c")]
    assert answer(client.read, ranges) == [pairs[:1], pairs, pairs[1:], []]
    assert answer(client.keep_alive, lease)
    assert not answer(client.keep_alive, 77)
    assert answer(client.change, EtcdChange((), (), ((b"/argosy/", b"/argosy0"),)))
    assert answer(client.read, ranges[:1]) == [[]]


def test_the_etcd_user_is_limited_to_its_prefix(client: EtcdClient) -> None:
    with pytest.raises(EtcdError, match="permission denied"):
        answer(client.read, [EtcdRange(b"/other")])


def test_a_wrong_password_and_an_unknown_authority_are_named(access: EtcdAccess, tmp_path: Path) -> None:
    (tmp_path / "password").write_text("wrong")
    wrong = EtcdClient(access._replace(password_file=str(tmp_path / "password")))
    with pytest.raises(EtcdError, match="refuses the user argosy"):
        answer(wrong.read, [EtcdRange(b"/argosy/a")])
    certificate, _ = write_certificate(tmp_path)
    stranger = EtcdClient(access._replace(authority=str(certificate)))
    with pytest.raises(EtcdError, match="CERTIFICATE_VERIFY_FAILED"):
        answer(stranger.read, [EtcdRange(b"/argosy/a")])
    wrong.close()
    stranger.close()


def test_a_certificate_with_a_common_name_is_named_as_the_cause(access: EtcdAccess) -> None:
    """The gateway refuses it in plain text."""
    named = Path(access.certificate).with_stem("named")
    client = EtcdClient(access._replace(certificate=str(named), key=str(named.with_suffix(".key"))))
    with pytest.raises(EtcdError, match=f"{access.endpoints[0]} answers HTTP 400.*without a CommonName"):
        answer(client.read, [EtcdRange(b"/argosy/a")])
    client.close()
