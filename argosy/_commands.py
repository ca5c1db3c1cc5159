"""The entry points of the installed commands."""

import atexit
import os
import sys
import threading

lazy from argosy.drivers.boot import main as run_boot
lazy from argosy.drivers.machine import garbage_collector

from .packages import prefer_own


def argosy() -> None:
    """Run ``argosy``."""
    prefer_own()
    status = 1
    atexit.register(lambda: _leave_threads(status))  # the first handler runs last
    with garbage_collector.importing():
        from argosy.cli.main import main  # noqa: PLC0415

    try:
        main()
        status = 0
    except SystemExit as end:
        status = end.code if isinstance(end.code, int) else int(end.code is not None)
        raise


def _leave_threads(status: int) -> None:
    """Skip the exit handlers of C libraries if daemon threads remain: OpenSSL's frees what they may be using."""
    if threading.active_count() > 1:
        for stream in filter(None, (sys.stdout, sys.stderr)):
            stream.flush()
        os._exit(status)


def boot() -> None:
    """Run ``argosy-boot``."""
    prefer_own()
    run_boot()


def etcd() -> None:
    """Run ``etcd``."""
    prefer_own()
    garbage_collector.relax()
    with garbage_collector.importing():
        from argosy.cli.etcd import main  # noqa: PLC0415

    main()
