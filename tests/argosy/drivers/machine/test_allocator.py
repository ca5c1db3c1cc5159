"""Memory that a start has freed returns to the kernel."""

from __future__ import annotations

import resource
import subprocess
import sys

# The first buffer raises glibc's thresholds, so the second comes from the heap, as a log's second segment does.
_READS_TWO_SEGMENTS = """
from pathlib import Path
from argosy.drivers.machine.allocator import release_free_memory

def resident_pages():
    return int(Path("/proc/self/statm").read_text().split()[1])

for _ in range(2):
    bytearray(b"x") * 16 * 2**20
before = resident_pages()
release_free_memory()
print(before - resident_pages())
"""

_ALLOCATES_ON_A_THREAD = """
import ctypes, threading
from argosy.drivers.machine.allocator import share_one_heap

share_one_heap()
thread = threading.Thread(target=bytearray, args=[10_000])
thread.start()
thread.join()
ctypes.CDLL(None).malloc_stats()
"""


def test_threads_get_no_heaps_of_their_own():
    statistics = subprocess.check_output([sys.executable, "-c", _ALLOCATES_ON_A_THREAD], stderr=subprocess.STDOUT)
    assert statistics.count(b"Arena ") == 1


def test_the_buffers_of_a_log_that_was_read_are_released():
    pages = int(subprocess.check_output([sys.executable, "-c", _READS_TWO_SEGMENTS]))
    assert pages * resource.getpagesize() > 12 * 2**20
