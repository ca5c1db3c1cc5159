"""The list of all hooks.

List a new hook after those that it relies on. A service of ``Type=simple`` counts as started at once, so make it
``Type=exec`` if the hook may delay it, as ``argosy_core/rules/unitfile/rules.py`` does for secrets.
"""

from __future__ import annotations

from .backup import BackupHook
from .directories import DirectoriesHook
from .files import FilesHook
from .hook import Hook
from .host_name import HostNameHook
from .host_paths import HostPathsHook
from .ingress import IngressHook
from .kept_container import KeptContainerHook
from .names import NamesHook
from .network import NetworkHook
from .ports import PortsHook
from .presence import PresenceHook
from .secrets import ContainerSecretsHook, ProcessSecretsHook
from .storage_daemons import StorageDaemonHook
from .store import StoreHook
from .token import TokenHook
from .volumes import VolumesHook

#: The hooks in the order in which they are prepared, so each may rely on those before it. They clean up in reverse.
HOOKS: tuple[type[Hook], ...] = (
    TokenHook,
    PortsHook,
    VolumesHook,
    PresenceHook,
    HostPathsHook,
    DirectoriesHook,
    ProcessSecretsHook,  # This also writes the token to a file.
    ContainerSecretsHook,
    FilesHook,
    IngressHook,
    StorageDaemonHook,
    HostNameHook,
    KeptContainerHook,
    NetworkHook,
    StoreHook,
    NamesHook,
    BackupHook,
)
