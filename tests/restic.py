"""The real restic in two versions, with keys that are cheap to open.

``restic init`` chooses parameters of scrypt that take half a second, and every later command spends that time again.
The wrapper in :func:`wrapper_folder` replaces the key of a new local repository by one with trivial parameters.
"""

from __future__ import annotations

import base64
import functools
import hashlib
import json
import os
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.poly1305 import Poly1305

#: The versions of Debian 12 and Debian 13.
OLDEST, CURRENT = VERSIONS = ("0.14", "0.18")
#: The variable with the version for the tests that ask for none.  Without it, they use the installed restic.
VARIABLE = "ARGOSY_TEST_RESTIC"
_NONCE_BYTES = _MAC_BYTES = 16
_WRAPPER = """#!/bin/sh
case "$RESTIC_REPOSITORY $*" in
/*" init") {restic} "$@" && exec {python} -I {script} ;;
*) exec {restic} "$@" ;;
esac
"""


@functools.cache
def program(version: str) -> Path:
    """Return one of the :data:`VERSIONS`.  Unless it is installed, it is downloaded into ``.cache/`` on first use."""
    from tests import conda  # The wrapper runs this file as a script.
    from tests.real.network.current_engine import unpacked

    installed = shutil.which("restic", path=os.defpath)
    if installed and subprocess.check_output([installed, "version"], text=True).startswith(f"restic {version}."):
        return Path(installed)
    if version == OLDEST:
        return unpacked("restic-bookworm", "restic", suite="bookworm") / "usr/bin/restic"
    return conda.program(f"restic-{version}", f"restic={version}", "restic")


@functools.cache
def wrapper_folder(version: str = os.environ.get(VARIABLE, "")) -> Path:
    """Return a directory for the beginning of ``PATH``, with a wrapper of that version or of the installed restic.

    It is empty if there is neither.
    """
    wrapped = program(version) if version else shutil.which("restic", path=os.defpath) or ""
    words = {"restic": str(wrapped), "python": sys.executable, "script": __file__}
    text = _WRAPPER.format_map({name: shlex.quote(word) for name, word in words.items()})
    folder = Path(__file__).parents[1] / ".cache" / f"restic-{hashlib.sha256(text.encode()).hexdigest()[:12]}"
    folder.mkdir(parents=True, exist_ok=True)
    if words["restic"] and not (folder / "restic").exists():
        draft = folder / str(os.getpid())
        draft.write_text(text)
        draft.chmod(0o755)
        draft.rename(folder / "restic")
    return folder


def mount_command(version: str = os.environ.get(VARIABLE, "")) -> str:
    """A shell command for a private mount namespace, after which units find the wrapper first."""
    return f"mount -n --bind {shlex.quote(str(wrapper_folder(version)))} /usr/local/sbin"


def _cheapen(repository: Path, password: bytes) -> None:
    """Encrypt the master key again; the format is in restic's design document, under "Keys, Encryption and MAC"."""
    (old,) = (repository / "keys").iterdir()
    record = json.loads(old.read_bytes())
    data = base64.b64decode(record["data"])
    nonce = data[:_NONCE_BYTES]
    master = _aes(_derive(record, password)[:32], modes.CTR(nonce), data[_NONCE_BYTES:-_MAC_BYTES])
    record |= {"N": 2, "r": 1, "p": 1}
    key = _derive(record, password)
    sealed = _aes(key[:32], modes.CTR(nonce), master)
    mac = Poly1305.generate_tag(key[48:] + _aes(key[32:48], modes.ECB(), nonce), sealed)
    content = json.dumps(record | {"data": base64.b64encode(nonce + sealed + mac).decode()}).encode()
    draft = repository / "key"
    draft.write_bytes(content)
    shutil.copymode(old, draft)
    draft.rename(old.with_name(hashlib.sha256(content).hexdigest()))
    old.unlink()


def _derive(record: dict, password: bytes) -> bytes:
    salt = base64.b64decode(record["salt"])
    return hashlib.scrypt(password, salt=salt, n=record["N"], r=record["r"], p=record["p"], maxmem=2**30, dklen=64)


def _aes(key: bytes, mode: modes.Mode, data: bytes) -> bytes:
    return Cipher(algorithms.AES(key), mode).encryptor().update(data)


if __name__ == "__main__":
    _cheapen(Path(os.environ["RESTIC_REPOSITORY"]), os.environb[b"RESTIC_PASSWORD"])
