"""The entry points of the installed commands."""

from ._packages import prefer_own


def argosy() -> None:
    """Run ``argosy``."""
    prefer_own()
    from cli.main import main

    main()


def boot() -> None:
    """Run ``argosy-boot``."""
    prefer_own()
    from runners.boot import main

    main()


def etcd() -> None:
    """Run ``etcd``."""
    prefer_own()
    from cli.etcd import main

    main()
