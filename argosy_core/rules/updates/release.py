"""Releases: what is signed, which ones a machine accepts, and how an image is described.  Pure.

A *statement* is small and signed: product, version, sequence, expiry, and the hash of the
*manifest*, which lists every file of the image with the hashes of its chunks.  So nothing is
fetched before its signatures are verified, and nothing is written whose hash was not signed.
"""

from __future__ import annotations

import hashlib
import json
import re
from collections.abc import Mapping
from dataclasses import dataclass
from itertools import accumulate
from typing import Annotated, Any, NamedTuple

import msgspec
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey
from msgspec import Meta

from kernel.errors import CodedError

#: The maximum size of a chunk, in bytes.
CHUNK_BYTES = 64 * 1024
#: Limits of one release.
MANIFEST_BYTES_MAX = 8 * 1024 * 1024
FILES_MAX = 200_000
FILE_BYTES_MAX = 8 * 1024**3
SIGNATURES_MAX = 32
#: The maximum number of path components that are followed to resolve a link; more count as a loop.
STEPS_MAX = 4096
_PRODUCT = r"[a-z0-9][a-z0-9.-]{0,31}"
_HASH = r"[0-9a-f]{64}"
#: The syntax of a channel's name, for messages.
CHANNEL_FORM = "lower-case letters, digits, '.' and '-', at most 32 of them"


class ReleaseError(CodedError, ValueError):
    """A release that is not accepted.

    ``code`` is stable: malformed, no-key, forged, threshold, expired, product, downgrade, floor, bad, damaged.
    """


def is_channel(name: str) -> bool:
    """Whether this can be the name of a channel."""
    return re.fullmatch(_PRODUCT, name) is not None


def canonical(value: Any) -> bytes:
    """The form in which a value is hashed and signed."""
    return json.dumps(value, sort_keys=True, separators=(",", ":")).encode()


def digest(data: bytes) -> str:
    """The name of a chunk, or of a manifest."""
    return hashlib.sha256(data).hexdigest()


def _malformed(text: str) -> ReleaseError:
    return ReleaseError("malformed", text)


# -- statements, and the keys that may sign them ----------------------------------------------------


class Signed(msgspec.Struct, frozen=True):
    """A signed statement, or its envelope."""

    def dump(self) -> bytes:
        """The stored form."""
        return canonical(msgspec.to_builtins(self))


class Statement(Signed, frozen=True, forbid_unknown_fields=True, tag_field="format", tag=1):
    """The signed description of a release; times in seconds since 1970."""

    product: Annotated[str, Meta(pattern=rf"^{_PRODUCT}\Z")]
    version: Annotated[str, Meta(pattern=r"^[A-Za-z0-9][A-Za-z0-9.+_-]{0,63}\Z")]
    #: grows with every release of the product; a machine never installs a lower one by itself
    sequence: Annotated[int, Meta(ge=1, lt=2**53)]
    #: the lowest sequence from which a machine may update directly to this one
    floor: Annotated[int, Meta(ge=0)]
    created: int
    expires: int
    manifest: Annotated[str, Meta(pattern=rf"^{_HASH}\Z")]
    #: bytes of all chunks, each counted once
    size: Annotated[int, Meta(ge=0, lt=2**53)]


class Trust(Signed, frozen=True, tag_field="format", tag=1):
    """The trusted keys, and how many signatures are required.  ``version`` grows with every rotation."""

    version: Annotated[int, Meta(ge=1)]
    threshold: Annotated[int, Meta(ge=1)]
    keys: tuple[Annotated[str, Meta(pattern=r"^[0-9a-fA-F]{64}\Z")], ...]  # public keys, in hexadecimal


class Envelope(Signed, frozen=True, forbid_unknown_fields=True):
    """A statement, or the keys to trust, with signatures in hexadecimal by the id of their key.

    ``signed`` stays as it was published, because the signatures are over its canonical form.
    """

    signed: dict[str, Any]
    signatures: dict[str, str]


def _parsed[S: Signed](kind: type[S], data: Any, what: str) -> S:
    try:
        return msgspec.convert(data, kind)
    except msgspec.ValidationError as error:
        raise _malformed(f"{what} is malformed: {error}") from None


def _parsed_signed[S: Signed](kind: type[S], data: Any, what: str) -> S:
    made = _parsed(kind, data, what)
    if "format" not in data:
        raise _malformed(f"{what} has no format")
    return made


def statement(data: Any) -> Statement:
    """Validate a statement as it was signed; raises :class:`ReleaseError`."""
    made = _parsed_signed(Statement, data, "the statement")
    if made.floor >= made.sequence or made.created >= made.expires:
        raise _malformed("the release's minimum sequence number or its timestamps are out of range")
    return made


def trust(data: Any) -> Trust:
    """Validate keys to trust as they were signed, or kept; raises :class:`ReleaseError`."""
    made = _parsed_signed(Trust, data, "the record of trusted keys")
    if len(set(made.keys)) != len(made.keys) or not made.threshold <= len(made.keys) <= SIGNATURES_MAX:
        raise _malformed("the threshold must be between 1 and the number of different keys")
    return made


def envelope(data: Any) -> Envelope:
    """Validate the outer form of something signed; raises :class:`ReleaseError`."""
    return _parsed(Envelope, data, "the signed record")


def unsigned(content: Statement | Trust) -> Envelope:
    """An envelope without signatures."""
    return Envelope(msgspec.to_builtins(content), {})


def public_of(private: bytes) -> str:
    """The public key of a private one, in hexadecimal."""
    return Ed25519PrivateKey.from_private_bytes(private).public_key().public_bytes_raw().hex()


def key_id(public: str) -> str:
    """The short name of a key."""
    return hashlib.sha256(bytes.fromhex(public)).hexdigest()[:16]


def sign(envelope_: Envelope, private: bytes) -> Envelope:
    """Add a signature."""
    signature = Ed25519PrivateKey.from_private_bytes(private).sign(canonical(envelope_.signed)).hex()
    return Envelope(envelope_.signed, {**envelope_.signatures, key_id(public_of(private)): signature})


def check_signatures(envelope_: Envelope, trusted: Trust | None) -> None:
    """Raise :class:`ReleaseError` unless enough trusted keys signed.  Without any key nothing is accepted."""
    if trusted is None:
        raise ReleaseError("no-key", "this machine trusts no key: no release is accepted (release trust)")
    if len(envelope_.signatures) > SIGNATURES_MAX:
        raise _malformed(f"signatures_max: {SIGNATURES_MAX}")
    known = {key_id(key): key for key in trusted.keys}
    good = 0
    for name in envelope_.signatures.keys() & known.keys():
        try:
            Ed25519PublicKey.from_public_bytes(bytes.fromhex(known[name])).verify(
                bytes.fromhex(envelope_.signatures[name]), canonical(envelope_.signed)
            )
        except InvalidSignature, ValueError:
            raise ReleaseError("forged", f"the signature of key {name} does not match the content") from None
        good += 1
    if good < trusted.threshold:
        raise ReleaseError("threshold", f"{trusted.threshold} signatures of trusted keys are needed, there are {good}")


def verified(envelope_: Envelope, trusted: Trust | None) -> Statement:
    """The statement in an envelope that enough trusted keys signed; raises :class:`ReleaseError`."""
    check_signatures(envelope_, trusted)
    return statement(envelope_.signed)


def check_statement(made: Statement, product: str, installed: int, now: float) -> None:
    """Raise :class:`ReleaseError` unless a machine may install this release now.

    ``installed``: the sequence of the release that runs; 0 before the first one.
    """
    if made.product != product:
        raise ReleaseError("product", f"it is a release of {made.product}, and this machine runs {product}")
    if now >= made.expires:
        raise ReleaseError("expired", f"version {made.version} expired; sign and publish it again")
    if made.sequence < installed:
        raise ReleaseError(
            "downgrade",
            f"version {made.version} has sequence {made.sequence}, but sequence {installed} is already installed",
        )
    if installed < made.floor:
        raise ReleaseError(
            "floor", f"version {made.version} requires sequence {made.floor} or later, but {installed} is installed"
        )


def rotate(old: Trust, envelope_: Envelope) -> Trust:
    """The next keys to trust: signed by enough of the old ones, and of themselves; raises :class:`ReleaseError`."""
    check_signatures(envelope_, old)
    new = trust(envelope_.signed)
    check_signatures(envelope_, new)
    if new.version != old.version + 1:
        raise ReleaseError("downgrade", f"the next trust has version {old.version + 1}, not {new.version}")
    return new


# -- manifests ----------------------------------------------------------------------------------------


class Extent(NamedTuple):
    """The position of a chunk in its file."""

    chunk: str
    offset: int
    size: int


@dataclass(frozen=True, slots=True)
class Entry:
    """One file (``chunks``), directory, or symbolic link (``target``) of an image."""

    path: str
    kind: str
    mode: int = 0o755
    size: int = 0
    chunks: tuple[str, ...] = ()
    target: str = ""
    #: bytes of each chunk; empty if all but the last have CHUNK_BYTES
    sizes: tuple[int, ...] = ()

    def extents(self) -> list[Extent]:
        """The chunks of a file with their positions."""
        sizes = self.sizes or [min(CHUNK_BYTES, self.size - at) for at in range(0, self.size, CHUNK_BYTES)]
        return list(map(Extent, self.chunks, accumulate(sizes, initial=0), sizes, strict=False))

    def record(self) -> list[Any]:
        """Its row in the manifest."""
        if self.kind == "file":
            return ["file", self.path, self.mode, list(self.sizes) or self.size, list(self.chunks)]
        return ["dir", self.path, self.mode] if self.kind == "dir" else ["link", self.path, self.target]


class Shipped(msgspec.Struct, frozen=True):
    """The Argosy in a release.  Its version is empty if the builder could not tell, or was older than 0.12.0."""

    version: str = ""
    is_alone: bool = False  # the release is no whole system, so the launcher's Python runs it


def manifest_bytes(entries: list[Entry], ceph: int | None = 0, argosy: Shipped | None = None) -> bytes:
    """Write the manifest of an image.  Earlier versions ignore further keys here, but refuse them in a statement."""
    rows = [entry.record() for entry in sorted(entries, key=lambda entry: entry.path)]
    programs: dict[str, object] = {} if ceph == 0 else {"ceph": ceph}
    if argosy is not None and argosy.version:
        programs["argosy"] = msgspec.to_builtins(argosy)
    return canonical({"format": 1, "chunk": CHUNK_BYTES, "entries": rows, **programs})


class _Programs(msgspec.Struct):
    ceph: int | None = 0
    argosy: Shipped = Shipped()


def argosy_in(data: bytes) -> Shipped:
    """Return what a manifest says about its Argosy."""
    try:
        return msgspec.json.decode(data, type=_Programs).argosy
    except msgspec.DecodeError:
        return Shipped()


def ceph_in(data: bytes) -> int | None:
    """Return the major version of Ceph in a manifest: 0 if it names none, None if its builder could not tell."""
    try:
        return msgspec.json.decode(data, type=_Programs).ceph
    except msgspec.DecodeError:
        return None


def manifest(data: bytes, expected: str) -> list[Entry]:
    """Read a manifest whose hash is ``expected``; raises :class:`ReleaseError`."""
    if len(data) > MANIFEST_BYTES_MAX:
        raise _malformed(f"manifest_bytes_max: {MANIFEST_BYTES_MAX}")
    if digest(data) != expected:
        raise ReleaseError("damaged", "the manifest is not the one that was signed")
    try:
        raw = json.loads(data)
        if raw["format"] != 1 or raw["chunk"] != CHUNK_BYTES or len(raw["entries"]) > FILES_MAX:
            raise ValueError
        entries = [_entry(row) for row in raw["entries"]]
    except ReleaseError:
        raise
    except ValueError, KeyError, TypeError, IndexError, RecursionError:
        raise _malformed("the manifest has another format") from None
    check_tree(entries)
    return entries


def _entry(row: list[Any]) -> Entry:
    match row:
        case ["file", str(path), mode, int(size), list(chunks)]:
            wanted = -(-size // CHUNK_BYTES)
            if (
                not (0 <= size <= FILE_BYTES_MAX)
                or len(chunks) != wanted
                or not all(re.fullmatch(_HASH, chunk) for chunk in chunks)
            ):
                raise _malformed(f"{path!r}: its chunks do not make up its size")
            return Entry(path, "file", _mode(mode), size, tuple(chunks))
        case ["file", str(path), mode, list(sizes), list(chunks)]:
            if (
                len(chunks) != len(sizes)
                or not all(type(size) is int and 0 < size <= CHUNK_BYTES for size in sizes)
                or sum(sizes) > FILE_BYTES_MAX
                or not all(re.fullmatch(_HASH, chunk) for chunk in chunks)
            ):
                raise _malformed(f"{path!r}: each chunk needs a hash, and a size between 1 and {CHUNK_BYTES}")
            return Entry(path, "file", _mode(mode), sum(sizes), tuple(chunks), sizes=tuple(sizes))
        case ["dir", str(path), mode]:
            return Entry(path, "dir", _mode(mode))
        case ["link", str(path), str(target)]:
            return Entry(path, "link", target=target)
    raise _malformed("an entry of the manifest is not a file, dir or link")


def _mode(mode: Any) -> int:
    if type(mode) is not int or not 0 <= mode <= 0o777:
        raise _malformed("a mode is between 0 and 0777")
    return mode


def check_tree(entries: list[Entry]) -> None:
    """Check that every path is listed once, in a directory of the image, and that no link leads out of it."""
    kinds: dict[str, str] = {"": "dir"}
    for entry in sorted(entries, key=lambda one: one.path):
        parts = entry.path.split("/")
        if any(part in ("", ".", "..") for part in parts) or len(entry.path) > 1024:
            raise _malformed(f"{entry.path!r} is not a path inside the image")
        if any(ord(letter) < 32 or ord(letter) == 127 for letter in entry.path + entry.target):
            raise _malformed(f"{entry.path!r}: a name with control characters")
        if entry.path in kinds:
            raise _malformed(f"{entry.path} is listed twice")
        if kinds.get("/".join(parts[:-1])) != "dir":
            raise _malformed(f"{entry.path} is not in a directory of the image")
        kinds[entry.path] = entry.kind
    links = {entry.path: entry.target for entry in entries if entry.kind == "link"}
    for path, target in links.items():
        if _leaves(path, links):
            raise _malformed(f"{path} links to {target!r}, which is outside of the image")


def _leaves(path: str, links: Mapping[str, str]) -> bool:
    """Whether a link leads out of its image, when it is followed as the kernel does: through other links, in order."""
    here: list[str] = []
    left = path.split("/")
    for _ in range(STEPS_MAX):
        if not left:
            return False
        part = left.pop(0)
        if part == "..":
            if not here:
                return True
            here.pop()
        elif part not in ("", "."):
            here.append(part)
            target = links.get("/".join(here))
            if target is not None:
                if not target or target.startswith("/"):
                    return True
                here.pop()
                left[:0] = target.split("/")
    return True  # a loop, or too long
