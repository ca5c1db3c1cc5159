"""Ceph's bindings and its system calls run on the server's own Python, which is older than Argosy's.

``tests/real/updates/test_apt.py`` runs the listing of updates there.
"""

import subprocess

from argosy.drivers.ceph.clients.programs import SYSCALLS
from argosy.drivers.ceph.helper import SYSTEM_PYTHON
from argosy.drivers.machine import distribution

from ...test_tidy import ROOT


def test_the_system_calls(tmp_path):
    done = subprocess.run([*SYSCALLS, "write_synced", tmp_path / "file"], capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr) == (0, "")
    done = subprocess.run(
        [*SYSCALLS, "write_synced", tmp_path / "no/file"], capture_output=True, text=True, check=False
    )
    assert done.stderr == "No such file or directory\n"


def test_the_bindings():
    """Without Ceph, its modules are mocks; the tests of replicated storage have the real ones."""
    mocks = (
        "import sys, unittest.mock as m; sys.modules.update(dict.fromkeys(('rados', 'rbd', 'cephfs'), m.MagicMock()))"
    )
    program = f"{mocks}; import runpy; sys.path.append(sys.argv[1]); runpy.run_module('bindings', run_name='__main__')"
    command = [SYSTEM_PYTHON, "-IBc", program, ROOT / "argosy/drivers/ceph"]
    done = subprocess.run(command, input="no request\n", capture_output=True, text=True, check=False)
    assert done.stderr == "" and '"number": 0, "error": "Expecting value' in done.stdout


def test_the_listing_of_updates_compiles():
    script = distribution._LIST_UPDATES + distribution.KEEP
    done = subprocess.run([SYSTEM_PYTHON, "-Ic", "import sys; compile(sys.argv[1], 'x', 'exec')", script], check=False)
    assert done.returncode == 0
