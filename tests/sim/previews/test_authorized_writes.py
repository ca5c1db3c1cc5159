"""The commands of previews change the store only through ``write_rights.authorize``."""

from __future__ import annotations

import pytest

from argosy.control import control
from kernel.errors import ArgosyError

from ..security.test_authorized_writes import refuse


def test_a_preview_is_opened_and_removed_only_if_the_write_is_authorized(team, monkeypatch):
    def previews_after_refusal(verb):
        with monkeypatch.context() as patch:
            patch.setattr(control, "authorize", refuse)
            with pytest.raises(ArgosyError, match="refused for this test"):
                team.ask(verb, name="shop", preview="pr-7")
        return [row["preview"] for row in team.site.ask("app.previews", {"name": "shop"})["previews"]]

    assert previews_after_refusal("app.open-preview") == []
    team.preview()
    assert previews_after_refusal("app.remove-preview") == ["pr-7"]
