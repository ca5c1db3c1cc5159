"""Verbs about services."""

from __future__ import annotations

from ..arguments import Arguments
from ..verb import Verb

LIST = Verb("service.list", Arguments)
