"""Moves a damaged pack file out of a repository's data, for versions of restic that cannot repair one.

The file is kept in the repository's folder ``damaged``, because most of it is usually intact.
"""

from __future__ import annotations

import hashlib
import hmac
import re
from collections.abc import Mapping
from datetime import UTC, datetime
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from pathlib import Path
from urllib.parse import quote, urlsplit

from kernel.ports import VolumeError

FOLDER = "damaged"
_REQUEST_S = 120.0


def set_aside(environment: Mapping[str, str], pack: str) -> None:
    """Move a pack of the repository that restic's variables name; raises :class:`VolumeError`."""
    address, old, new = environment["RESTIC_REPOSITORY"], f"data/{pack[:2]}/{pack}", f"{FOLDER}/{pack}"
    try:
        if address.startswith(("/", "local:")):
            root = Path(address.removeprefix("local:"))
            (root / FOLDER).mkdir(0o700, exist_ok=True)
            (root / old).rename(root / new)
        elif address.startswith("s3:"):
            bucket = _Bucket(environment)
            bucket.request("PUT", new, {"x-amz-copy-source": bucket.path(old)})
            bucket.request("DELETE", old, {})
        else:
            raise VolumeError(f"install restic 0.17 or later, or move the file {old} out of the repository")
    except (OSError, HTTPException, ValueError) as error:
        raise VolumeError(f"the file {old} could not be moved out of the repository: {error}") from None


class _Bucket:
    """Sends requests without a body, with AWS Signature Version 4."""

    def __init__(self, environment: Mapping[str, str]) -> None:
        address = environment["RESTIC_REPOSITORY"].removeprefix("s3:")
        url = urlsplit(address if address.startswith("http") and "://" in address else f"https://{address.lstrip('/')}")
        self._connect = HTTPConnection if url.scheme == "http" else HTTPSConnection
        self._host, self._root = url.netloc, url.path.rstrip("/")
        self._key, self._secret = environment["AWS_ACCESS_KEY_ID"], environment["AWS_SECRET_ACCESS_KEY"]
        self._region = environment.get("AWS_DEFAULT_REGION", "us-east-1")

    def path(self, name: str) -> str:
        return quote(f"{self._root}/{name}")

    def request(self, method: str, name: str, headers: dict[str, str], may_redirect: bool = True) -> None:
        connection = self._connect(self._host, timeout=_REQUEST_S)
        try:
            connection.request(method, self.path(name), headers=self._signed(method, self.path(name), headers))
            response = connection.getresponse()
            body = response.read(64 * 1024).decode(errors="replace")
        finally:
            connection.close()
        if response.status < 300 and "<Error>" not in body:  # a copy may fail after its status was sent
            return
        named = re.search(r"<Region>([\w-]+)<", body)
        region = response.getheader("x-amz-bucket-region") or (named[1] if named else "")
        if not may_redirect or not re.fullmatch(r"[\w-]+", region) or region == self._region:
            code = re.search(r"<Code>(\w+)<", body)
            raise OSError(f"the server answered {response.status} {code[1] if code else response.reason}")
        self._region = region
        self._host = f"s3.{region}.amazonaws.com" if self._host == "s3.amazonaws.com" else self._host
        self.request(method, name, headers, may_redirect=False)

    def _signed(self, method: str, path: str, given: dict[str, str]) -> dict[str, str]:
        now, body = datetime.now(UTC).strftime("%Y%m%dT%H%M%SZ"), hashlib.sha256().hexdigest()
        headers = dict(sorted({**given, "host": self._host, "x-amz-content-sha256": body, "x-amz-date": now}.items()))
        names, scope = ";".join(headers), f"{now[:8]}/{self._region}/s3/aws4_request"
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
