"""A private file that only this machine can decrypt, so that a copy of its data directory is useless.

systemd-creds seals the file's key with the TPM of the machine, its host key, or both.  With a TPM that takes up
to a second, so it is done once, when the file is opened; reading and writing start no program.
"""

from __future__ import annotations

import logging
import os
import subprocess
import threading

from argosy_core.rules.cluster.keyring import KEY_BYTES, Keyring, SecretError
from argosy_core.rules.records import NONCE_BYTES
from kernel.errors import ExpectedError
from kernel.ports.protocols import PrivateFile

logger = logging.getLogger("argosy.sealing")

#: Seconds that systemd-creds may take for one key.
SEAL_S_MAX = 10.0
#: Names of the key and the content in their ciphertexts.
_NAME = "argosy-keyring"
#: A sealed file: this, the sealed key in base64, a newline, the encrypted content.
_SEALED = b"argosy-sealed:1:"


class SealError(ExpectedError):
    """This machine cannot seal or unseal a key; the text says why."""


def systemd_creds(verb: str, data: bytes, *options: str) -> bytes:
    """``encrypt`` or ``decrypt`` a key; raises :class:`SealError`."""
    command = ["systemd-creds", verb, f"--name={_NAME}", *options, "-", "-"]
    try:
        done = subprocess.run(command, input=data, capture_output=True, timeout=SEAL_S_MAX, check=False)
    except FileNotFoundError:
        raise SealError("systemd-creds is not installed") from None
    except (OSError, subprocess.TimeoutExpired) as error:
        raise SealError(f"systemd-creds: {error}") from None
    if done.returncode:
        reason = done.stderr.decode("utf-8", "replace").strip().rpartition("\n")[2]
        raise SealError(f"systemd-creds: {reason or f'exit status {done.returncode}'}")
    return done.stdout


class SealedFile:
    """A sealed file; one that this machine cannot unseal reads as empty, and is kept when it is replaced."""

    def __init__(self, file: PrivateFile, aside: PrivateFile, is_wanted: bool) -> None:
        """``aside``: where a file that cannot be unsealed is kept.

        Without ``is_wanted``, or where the machine cannot seal, the file is plain from now on.
        """
        self._file = file
        self._aside = aside
        self._is_wanted = is_wanted
        self._head = b""  # of a file that this machine can unseal
        self._key = Keyring()
        self._is_sealing = False
        self._is_open = threading.Event()

    @classmethod
    def peek(cls, file: PrivateFile) -> bytes:
        """Return the content of a sealed or plain file without converting it; raises :class:`SealError`."""
        sealed = cls(file, file, is_wanted=False)
        if (stored := file.read()).startswith(_SEALED):
            sealed._unseal(stored)
        return sealed.read()

    def open(self) -> None:
        """Get the key, and seal a plain file; blocks.

        An existing file must not be read earlier.  A new one may be, and its first write waits for this call.
        """
        try:
            self._get_key(self._file.read())
            self._convert()
        finally:
            self._is_open.set()

    def _get_key(self, stored: bytes) -> None:
        try:
            if stored.startswith(_SEALED):
                self._unseal(stored)
        except SealError as error:
            logger.error(
                "the keys of secrets in identity/keyring cannot be unsealed on this machine (%s); they come from "
                "another voter, or from a recovery key: argosy secret recover FILE",
                error,
            )
        self._is_sealing = self._is_wanted and (bool(self._head) or self._seal())

    def _convert(self) -> None:
        """Seal a plain file, or the reverse."""
        try:
            content = self.read()
            if content and self._is_sealing != self._file.read().startswith(_SEALED):
                self._replace(content)
        except (ValueError, OSError) as error:  # it stays as it is, and the next start tries again
            logger.warning("identity/keyring could not be rewritten: %s", error)

    def _unseal(self, stored: bytes) -> None:
        head = stored.partition(b"\n")[0]
        self._key = Keyring(systemd_creds("decrypt", head[len(_SEALED) :]).decode())
        self._head = head + b"\n"

    def _seal(self) -> bool:
        """Create a key and seal it; returns whether this machine can."""
        text = f"{os.urandom(8).hex()} {os.urandom(KEY_BYTES).hex()}"
        try:  # bound to no PCRs: an update of the firmware must not lock out all voters at once
            sealed = systemd_creds("encrypt", text.encode(), "--with-key=auto", "--tpm2-pcrs=")
        except SealError as error:
            logger.info("identity/keyring is not sealed to this machine: %s", error)
            return False
        self._key = Keyring(text)
        self._head = _SEALED + b"".join(sealed.split()) + b"\n"
        return True

    def read(self) -> bytes:
        """The content, empty if there is none that this machine can unseal; ``ValueError`` if it was changed."""
        stored = self._file.read()
        if not stored.startswith(_SEALED):
            return stored
        if not self._head or not stored.startswith(self._head):
            return b""
        try:
            return self._key.decrypt(_NAME, stored[len(self._head) :])
        except SecretError:
            raise ValueError("its content was changed") from None

    def write(self, data: bytes) -> None:
        self._is_open.wait()
        self._replace(data)

    def _replace(self, data: bytes) -> None:
        stored = self._file.read()
        if stored.startswith(_SEALED) and not (self._head and stored.startswith(self._head)):
            self._aside.write(stored)
        if self._is_sealing:
            [key] = self._key.keys
            data = self._head + self._key.encrypt(key, _NAME, data, os.urandom(NONCE_BYTES))
        self._file.write(data)
