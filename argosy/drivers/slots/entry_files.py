"""The two files by which a launcher starts the Argosy in a slot, and learns its version.

No release updates the launcher, so their paths belong to the format of a slot. They are not modules of Argosy:
``release build`` adds them. Without ``cli/main.py``, a launcher of 0.11.0 would start that of its own installation.
"""

from __future__ import annotations

from pathlib import Path

from argosy_core.rules.updates.release import ReleaseError

from .. import boot
from . import contents

_PROGRAM = "from argosy._commands import argosy\n\nargosy()\n"


def write(tree: Path, folder: Path) -> None:
    """Write into ``folder`` the files that a release of ``tree`` needs in addition.

    Raise :class:`ReleaseError` if ``tree`` is a file system that lacks them, because nothing can be added to it.
    """
    version = boot.version_in(contents.text_of(tree, contents.VERSION_MODULE) or "")
    if not version:
        return
    files = {
        "cli/__init__.py": "",  # Python would prefer an installed package to a folder without this file.
        "cli/main.py": _PROGRAM,
        boot.VERSION_FILE: f'VERSION = "{version}"\n',
    }
    if tree.is_dir():
        for name, text in files.items():
            path = folder / name
            path.parent.mkdir(exist_ok=True)
            path.parent.chmod(0o755)
            path.write_text(text)
            path.chmod(0o644)
    elif missing := [name for name, text in files.items() if contents.text_of(tree, name) != text]:
        raise ReleaseError(
            "malformed",
            f"it holds Argosy {version} without the files by which a launcher starts it ({', '.join(missing)}); "
            "build the release from the directory that the image was made of",
        )
