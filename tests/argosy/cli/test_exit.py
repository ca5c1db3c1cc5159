"""How the command ``argosy`` ends while its background threads run."""

import subprocess
import sys

import pytest

PROGRAM = """
import atexit, ctypes, sys, threading, types
from argosy._commands import argosy

def main():
    libc = ctypes.CDLL(None)
    libc.on_exit(libc.abort, None)  # stands for a library that frees what the thread uses
    threading.Thread(target=threading.Event().wait, daemon=True).start()
    atexit.register(print, "cleaned up")
    %s

sys.modules["argosy.cli.main"] = types.SimpleNamespace(main=main)
argosy()
"""


@pytest.mark.parametrize(("end", "status"), [("return", 0), ("sys.exit(3)", 3), ("sys.exit('why')", 1)])
def test_the_status_and_output_survive_the_exit_handlers_of_c_libraries(end, status):
    done = subprocess.run([sys.executable, "-c", PROGRAM % end], capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout) == (status, "cleaned up\n"), done.stderr
