"""The units that back volumes up."""

from __future__ import annotations

import pytest

from argosy_core.rules.backups.volume_backups import Backup, relocated
from argosy_core.rules.unitfile import parser, readings
from argosy_core.rules.unitfile.dialect import marked


@pytest.mark.parametrize("repository", ["/srv/backups", "s3:https://s3.example.com/bucket"])
def test_the_units_are_accepted_and_run_with_the_volume(repository: str) -> None:
    """S3 needs two more secrets."""
    backup = Backup("pgdata", "/var/lib/docker/volumes/pgdata/_data", repository)
    for text in (backup.unit(), backup.restoring("latest"), backup.restoring("424f8fea")):
        spec, warnings = parser.load(f"{backup.name}.service", text)
        assert (spec.volumes, warnings) == (("pgdata",), [])
        assert len(spec.secrets) == (3 if repository.startswith("s3:") else 1)
    assert parser.load_timer(f"{backup.name}.timer", backup.timer("Mon 03:00")).unit == f"{backup.name}.service"


@pytest.mark.parametrize("repository", ["backups", "/a b", "/a%b", "/a\nExecStart=/bin/x", "/a'"])
def test_a_repository_with_special_characters_is_refused(repository: str) -> None:
    """It becomes a part of a unit file."""
    with pytest.raises(ValueError, match="is neither an absolute path nor an address"):
        Backup("pgdata", "/var/lib/pgdata", repository)
    with pytest.raises(ValueError, match="is not a snapshot"):
        Backup("pgdata", "/var/lib/pgdata", "/b").restoring("latest /etc")


@pytest.mark.parametrize("volume", ["data", "/var/lib/data"])
def test_the_units_of_a_backup_mean_the_same_in_both_dialects(volume: str) -> None:
    backup = Backup(volume, "/var/lib/data", "/srv/backups")
    for unit, text in (("b.service", backup.unit()), ("b.timer", backup.timer("daily"))):
        assert readings.to_store(unit, text) == text


def test_a_relocated_backup_keeps_its_dialect() -> None:
    before, after = (Backup("data", path, "/srv/backups").unit() for path in ("/old", "/new"))
    assert relocated(marked(before), "/new") == marked(after)
