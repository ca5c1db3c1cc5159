"""The user's certificates: files that are wrong or change, and which peers they admit."""

from __future__ import annotations

import os
from collections.abc import Callable
from dataclasses import replace
from ipaddress import ip_address
from pathlib import Path
from typing import Any

import pytest
import uvloop
from cryptography.hazmat.primitives import serialization

from transport.peer_tls import PeerTls
from transport.self_signed import keep_self_signed
from transport.subjects import Subject
from transport.tcp import CONTROL
from transport.tls import IdentityError
from transport.user_tls import FILE_BYTES_MAX, TlsSettings, UserTls

from ..outside.etcd_pki import Authority, Files
from .nets import Net, until


@pytest.fixture
def authority(tmp_path: Path) -> Authority:
    return Authority(tmp_path / "pki")


def settings_of(authority: Authority, files: Files, **more: Any) -> TlsSettings:
    return TlsSettings(str(files.certificate), str(files.key), str(authority.file), **more)


def _encrypt(files: Files) -> None:
    key = serialization.load_pem_private_key(files.key.read_bytes(), None)
    encryption = serialization.BestAvailableEncryption(b"secret")
    files.key.write_bytes(key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, encryption))


def _make_pipe(path: Path) -> None:
    path.unlink()
    os.mkfifo(path)


DAMAGES: dict[str, Callable[[Authority, Files], object]] = {
    "s.key cannot be read: No such file": lambda _, files: files.key.unlink(),
    "s.crt is empty": lambda _, files: files.certificate.write_bytes(b""),
    "s.crt is incomplete": lambda _, files: os.truncate(files.certificate, 200),
    "s.crt has no certificate": lambda _, files: files.certificate.write_bytes(files.key.read_bytes()),
    "s.key has no private key": lambda _, files: files.key.write_bytes(files.certificate.read_bytes()),
    "s.key is not the key of": lambda ca, files: files.key.write_bytes(ca.issue("other").key.read_bytes()),
    "s.key is encrypted": lambda _, files: _encrypt(files),
    "s.key is not a regular file": lambda _, files: _make_pipe(files.key),
    "s.key is larger than the limit": lambda _, files: os.truncate(files.key, FILE_BYTES_MAX + 1),
    "ca.crt has no certificate": lambda ca, _: ca.file.write_text("some text"),
    "ca.crt is incomplete": lambda ca, _: ca.file.write_bytes(ca.file.read_bytes() + b"-----BEG"),
}


@pytest.mark.parametrize("problem", DAMAGES)
def test_bad_files_prevent_a_start_and_never_replace_good_ones(
    authority: Authority, problem: str, caplog: pytest.LogCaptureFixture
) -> None:
    files = authority.issue("s", "localhost")
    running = UserTls(settings_of(authority, files))
    before = running.context()
    DAMAGES[problem](authority, files)
    assert running.context() is before
    assert running.context() is before
    assert caplog.text.count(problem) == 1
    with pytest.raises(IdentityError, match=problem):
        UserTls(running.settings).check()


def test_a_new_pair_is_used_once_both_files_are_written(authority: Authority) -> None:
    files, new = authority.issue("s", "localhost"), authority.issue("new", "localhost", is_rsa=True)
    tls = UserTls(settings_of(authority, files))
    before = tls.context()
    files.certificate.write_bytes(new.certificate.read_bytes())
    assert tls.context() is before
    files.key.write_bytes(new.key.read_bytes())
    after = tls.context()
    assert after is not before
    assert tls.context() is after


@pytest.mark.parametrize("encoding", [serialization.Encoding.PEM, serialization.Encoding.DER])
def test_a_half_written_revocation_list_admits_nobody_again(
    authority: Authority, encoding: serialization.Encoding
) -> None:
    files, alice = authority.issue("s", "localhost"), authority.issue("alice")
    subject = Subject("alice", (), (), alice.serial, False)
    tls = UserTls(settings_of(authority, files, revocations=str(authority.revoke(encoding=encoding))))
    assert tls.refusal(subject) == ""
    path = authority.revoke(alice, encoding=encoding)
    assert "revoked" in tls.refusal(subject)
    for size in (60, 0):
        os.truncate(path, size)
        assert "revoked" in tls.refusal(subject)


def test_names_match_as_in_a_browser() -> None:
    subject = Subject("cn", ("a.test", "*.b.test", "10.0.0.2"), (ip_address("10.0.0.1"), ip_address("::1")), 1, False)
    assert all(map(subject.is_for, ("A.test.", "x.b.test", "10.0.0.1", "::ffff:10.0.0.1", "0:0::1")))
    assert not any(map(subject.is_for, ("cn", "b.test", ".b.test", "x.y.b.test", "10.0.0.2", "x.a.test")))


def peer_of(authority: Authority, server: Files, client: Files | None = None, **more: Any) -> PeerTls:
    return PeerTls(
        UserTls(settings_of(authority, server, **more)), UserTls(settings_of(authority, client or server), False)
    )


def outcome(dialing: PeerTls, listening: PeerTls) -> str:
    """Why no frame gets from one member to another; empty if one does."""

    async def run() -> str:
        one, other = Net("a"), Net("b")
        one.net.peer_tls, other.net.peer_tls = dialing, listening
        try:
            one.net.set_peers({"b": await other.serve()})
            await until(lambda: one.links or one.refused() or other.refused() or one.error("b"), "an outcome")
            if not one.links:
                return one.refused() or one.error("b") or other.refused()
            one.net.send("b", CONTROL, b"frame")
            await until(lambda: other.frames == [("a", b"frame")], "the frame")
            return ""
        finally:
            await one.close()
            await other.close()

    return uvloop.run(run())


def test_peers_need_certificates_for_their_addresses(authority: Authority) -> None:
    here, named = authority.issue("here", "127.0.0.1"), authority.issue("named", "localhost")
    elsewhere = authority.issue("elsewhere", "192.0.2.1")
    good = peer_of(authority, here)
    assert outcome(good, good) == ""
    assert outcome(peer_of(authority, named), peer_of(authority, named)) == ""
    assert outcome(good, peer_of(authority, elsewhere)) == "the certificate at 127.0.0.1 is for 192.0.2.1"
    assert "connects from 127.0.0.1 with a certificate for 192.0.2.1" in outcome(peer_of(authority, elsewhere), good)
    assert outcome(peer_of(authority, elsewhere), replace(good, checks_addresses=False)) == ""


def test_self_signed_peers_reach_each_other(tmp_path: Path) -> None:
    def peer(name: str) -> PeerTls:
        settings = TlsSettings(*keep_self_signed(tmp_path / name, [name], 1))
        return PeerTls(UserTls(settings), UserTls(replace(settings, is_lenient=True), False))

    assert outcome(peer("a"), peer("b")) == ""


def test_a_client_of_the_same_authority_is_no_peer(authority: Authority) -> None:
    here = authority.issue("here", "127.0.0.1")
    good, client = peer_of(authority, here), peer_of(authority, here, authority.issue("kube-apiserver-etcd-client"))
    assert "names no host" in outcome(client, good)
    assert outcome(client, replace(good, accepts_nameless=True)) == ""


def test_peers_of_other_authorities_or_names_and_revoked_ones_are_refused(authority: Authority, tmp_path: Path) -> None:
    here, second = authority.issue("here", "127.0.0.1"), authority.issue("second", "127.0.0.1")
    foreign = Authority(tmp_path / "foreign", "foreign").issue("here", "127.0.0.1")
    good = peer_of(authority, second)
    assert "not trusted" in outcome(peer_of(authority, foreign), good)
    assert "not signed" in outcome(good, peer_of(authority, foreign))
    assert "'second' is not one of the allowed" in outcome(good, peer_of(authority, here, common_names=("here",)))
    assert "not for a.test" in outcome(good, peer_of(authority, here, host_names=("a.test",)))
    assert "revoked" in outcome(good, peer_of(authority, here, revocations=str(authority.revoke(second))))
