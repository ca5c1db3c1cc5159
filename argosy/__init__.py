"""Operate an Argosy cluster from Python; start with :func:`connect`.

Only the names in ``__all__`` are public. The folders of this package make up the program, and each imports only those
before it: ``drivers/``, ``control/``, ``gateway/``, ``host/`` and ``cli/``. Names are loaded on first use, because
shims, fences and the launcher also import this file, and they may use only the standard library.
"""

TYPE_CHECKING = False
if TYPE_CHECKING:
    from transport.context import Context, ContextError

    from .answers import App, AppStatus, Deployment, Key, Machine, Release, Service, Unit
    from .cluster import Apps, Cluster, Keys, Machines, Units, connect
    from .errors import Error, Forbidden, Invalid, NotFound, Timeout, Unavailable
else:

    def __getattr__(name: str) -> object:
        if name not in __all__:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        from .packages import refuse_shadows  # noqa: PLC0415

        refuse_shadows()
        from transport import context  # noqa: PLC0415

        from . import answers, cluster, errors  # noqa: PLC0415

        defined = vars(context) | vars(cluster) | vars(answers) | vars(errors)
        globals().update({export: defined[export] for export in __all__})
        return defined[name]

    def __dir__() -> list[str]:
        return __all__


__all__ = [
    "App",
    "AppStatus",
    "Apps",
    "Cluster",
    "Context",
    "ContextError",
    "Deployment",
    "Error",
    "Forbidden",
    "Invalid",
    "Key",
    "Keys",
    "Machine",
    "Machines",
    "NotFound",
    "Release",
    "Service",
    "Timeout",
    "Unavailable",
    "Unit",
    "Units",
    "connect",
]
