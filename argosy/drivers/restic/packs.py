"""Replaces a damaged pack file with its intact part, for versions of restic that cannot do that.

The damaged file is kept in the repository's folder ``damaged``.
"""

from __future__ import annotations

import hashlib
import hmac
import re
from collections.abc import Collection, Mapping
from datetime import UTC, datetime
from pathlib import Path
from urllib.parse import quote, urlsplit

import msgspec

from kernel.ports.protocols import VolumeError
from kernel.util.atomic_file import write_atomically

from .process import Restic
from .proxy import proxy_in
from .salvage import Blob, MasterKey, salvaged
lazy from ..http_client import fetch

FOLDER = "damaged"
_REQUEST_S = 120.0
#: restic's packs have up to 128 MiB, and one blob more.
_PACK_BYTES_MAX = 256 * 2**20


class _Pack(msgspec.Struct):
    id: str
    blobs: list[Blob]


class _Index(msgspec.Struct):
    packs: list[_Pack] = []


def contents(restic: Restic, packs: Collection[str]) -> dict[str, list[Blob]]:
    """The blobs of packs, from the index: their own headers may be what is damaged.  Raises :class:`VolumeError`."""
    found: dict[str, list[Blob]] = {}
    for index in restic.run(["list", "index", "--no-lock"]).output.decode().split():
        if len(found) < len(packs) and not (read := restic.attempt(["cat", "index", "--no-lock", index])).status:
            found |= {
                one.id: one.blobs for one in msgspec.json.decode(read.output, type=_Index).packs if one.id in packs
            }
    return found


def replace(restic: Restic, pack: str, blobs: list[Blob]) -> None:
    """Save the intact blobs in a new pack, then move the old one away; the index must be rebuilt afterwards."""
    address = restic.address
    old = _path_of(pack)
    if not address.startswith(("/", "local:", "s3:")):
        raise VolumeError(f"install restic 0.17 or later, or move the file {old} out of the repository")
    key = msgspec.json.decode(restic.run(["cat", "masterkey", "--no-lock"]).output, type=MasterKey)
    try:
        files = _Bucket(restic.environment) if address.startswith("s3:") else _Directory(address.removeprefix("local:"))
        damaged = files.read(old)
        if new := salvaged(damaged, blobs, key):
            files.write(_path_of(hashlib.sha256(new).hexdigest()), new)
        files.write(f"{FOLDER}/{pack}", damaged)
        files.delete(old)
    except (OSError, ValueError) as error:
        raise VolumeError(f"the file {old} could not be replaced: {error}") from None


def _path_of(pack: str) -> str:
    return f"data/{pack[:2]}/{pack}"


class _Directory:
    def __init__(self, root: str) -> None:
        self._root = Path(root)

    def read(self, name: str) -> bytes:
        with (self._root / name).open("rb") as file:
            return file.read(_PACK_BYTES_MAX)

    def write(self, name: str, data: bytes) -> None:
        (self._root / name).parent.mkdir(0o700, exist_ok=True)
        write_atomically(
            self._root / name, data, mode=(self._root / "config").stat().st_mode & 0o666 | 0o200, sync=True
        )

    def delete(self, name: str) -> None:
        (self._root / name).unlink()


class _Bucket:
    """Signs its requests with AWS Signature Version 4."""

    def __init__(self, environment: Mapping[str, str]) -> None:
        address = environment["RESTIC_REPOSITORY"].removeprefix("s3:")
        url = urlsplit(address if address.startswith("http") and "://" in address else f"https://{address.lstrip('/')}")
        self._scheme = url.scheme
        self._environment = environment
        self._host = url.netloc
        self._root = url.path.rstrip("/")
        self._key = environment["AWS_ACCESS_KEY_ID"]
        self._secret = environment["AWS_SECRET_ACCESS_KEY"]
        self._region = environment.get("AWS_DEFAULT_REGION", "us-east-1")

    def read(self, name: str) -> bytes:
        return self._request("GET", name)

    def write(self, name: str, data: bytes) -> None:
        self._request("PUT", name, data)

    def delete(self, name: str) -> None:
        self._request("DELETE", name)

    def _request(self, method: str, name: str, data: bytes = b"", may_redirect: bool = True) -> bytes:
        path = quote(f"{self._root}/{name}")
        url = f"{self._scheme}://{self._host}{path}"
        headers = self._signed(method, path, data) | {"content-type": "application/octet-stream"}
        proxy = proxy_in(self._environment, self._scheme, self._host)  # restic's way to the server
        response = fetch(
            url,
            seconds=_REQUEST_S,
            bytes_max=_PACK_BYTES_MAX + 1,
            method=method,
            headers=headers,
            body=data,
            proxy=proxy,
        )
        if len(response.body) > _PACK_BYTES_MAX:
            raise OSError("the server's answer is incomplete")
        if response.status < 300:
            return response.body
        body = response.body.decode(errors="replace")
        named = re.search(r"<Region>([\w-]+)<", body)
        region = response.headers.get("x-amz-bucket-region") or (named[1] if named else "")
        if not may_redirect or not re.fullmatch(r"[\w-]+", region) or region == self._region:
            code = re.search(r"<Code>(\w+)<", body)
            raise OSError(f"the server answered {response.status} {code[1] if code else response.reason}")
        self._region = region
        self._host = f"s3.{region}.amazonaws.com" if self._host == "s3.amazonaws.com" else self._host
        return self._request(method, name, data, may_redirect=False)

    def _signed(self, method: str, path: str, data: bytes) -> dict[str, str]:
        now = datetime.now(UTC).strftime("%Y%m%dT%H%M%SZ")
        body = hashlib.sha256(data).hexdigest()
        headers = {"host": self._host, "x-amz-content-sha256": body, "x-amz-date": now}  # sorted
        names = ";".join(headers)
        scope = f"{now[:8]}/{self._region}/s3/aws4_request"
        request = "\n".join(
            [method, path, "", *(f"{name}:{value}" for name, value in headers.items()), "", names, body]
        )
        signature = f"AWS4{self._secret}".encode()
        for text in (*scope.split("/"), f"AWS4-HMAC-SHA256\n{now}\n{scope}\n{_digest(request)}"):
            signature = hmac.digest(signature, text.encode(), "sha256")
        fields = f"Credential={self._key}/{scope}, SignedHeaders={names}, Signature={signature.hex()}"
        return {**headers, "authorization": f"AWS4-HMAC-SHA256 {fields}"}


def _digest(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()
