"""Which dependencies a service declares that it can serve without."""

from __future__ import annotations

import pytest

from argosy.cli.apps.projects.folder import units_of
from argosy_core.rules.apps.project import ProjectError

from .projects import project

KEY = "ServesWithout=shop-scanner.service\n"
NAMED = {"x-argosy": {"serves_without": ["scanner"]}}


def web(is_required: bool, keys: dict[str, object]) -> str:
    """Return the unit file of a service that depends on a scanner."""
    depends_on = {"scanner": {"condition": "service_started", "required": is_required}}
    units = units_of(project({"scanner": {}, "web": {"depends_on": depends_on, **keys}}))
    return next(file.content for file in units.files if file.name.startswith("shop-web."))


def test_an_optional_or_named_dependency_is_dispensable() -> None:
    assert KEY not in web(True, {})
    assert KEY in web(False, {})
    assert KEY in web(True, NAMED)


def test_a_name_must_be_a_dependency() -> None:
    with pytest.raises(ProjectError, match="scanner is not in this service's depends_on"):
        project({"scanner": {}, "web": NAMED})
