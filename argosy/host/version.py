"""The version that a host reports."""

import os

from argosy_core.rules import version

#: That of the release in the running slot, or else the installed one.
VERSION = os.environ.get("ARGOSY_RELEASE") or version.VERSION
