"""``--context`` takes the name of a stored context, or a path."""

import pytest

from argosy.cli.session import ClientSession


@pytest.fixture(autouse=True)
def stored(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    monkeypatch.chdir(tmp_path)
    folder = tmp_path / "config" / "argosy"
    folder.mkdir(parents=True)
    for name in ("context", "staging"):
        (folder / f"{name}.toml").write_text('endpoints = ["127.0.0.1:1"]')
    return str(folder / "staging.toml")


def test_a_name_finds_its_context_even_beside_a_folder_of_that_name(tmp_path, stored):
    (tmp_path / "staging").mkdir()
    assert ClientSession("staging").context == stored


@pytest.mark.parametrize("path", ["./staging", "staging.toml", "new"])
def test_a_path_stays_a_path_even_if_its_file_is_yet_to_be_written(path):
    assert ClientSession(path).context == path


def test_a_file_in_the_current_directory_comes_first(tmp_path):
    (tmp_path / "staging").write_text("")
    assert ClientSession("staging").context == "staging"


def test_an_unknown_name_does_not_fall_back_to_the_default(capsys):
    with pytest.raises(SystemExit, match="2"):
        ClientSession("stagign").client()
    assert capsys.readouterr().err.endswith("/argosy/stagign.toml; the stored contexts are staging\n")
