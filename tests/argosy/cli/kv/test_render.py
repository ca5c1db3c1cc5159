"""``kv render``: the file follows the keys, atomically, and is left alone when anything is wrong."""

from __future__ import annotations

import os
import stat
import sys
import threading
from pathlib import Path

import pytest

from argosy.cli.kv import render as module
from argosy.cli.kv.keys import ClosedKeysError, KeyChange, SourceError
from argosy.cli.kv.render import Renderer, RenderError, render
from argosy.cli.session import ClientSession

TEMPLATE = "{% for s in ls('/s') %}{{ s.name }}={{ s.value }}\n{% endfor %}db={{ get('/db', 'none') }}\n"
TEXT = "a=1\nb=2\ndb=none\n"


class Keys:
    """A store in a dictionary."""

    def __init__(self, **values: str) -> None:
        self.values = {"/" + key.replace("__", "/"): value for key, value in values.items()}
        self.revision = 10
        self.broken = False
        self.waited: list[tuple[str, int]] = []

    def read(self, prefix: str) -> tuple[int, dict[str, str]]:
        if self.broken:
            raise SourceError("not reachable")
        return self.revision, {k: v for k, v in self.values.items() if k.startswith(prefix)}

    def changes(self, key: str, prefix: bool, revision: int) -> tuple[int, list[KeyChange]]:
        self.waited.append((key, revision))
        return revision, []


@pytest.fixture
def keys() -> Keys:
    """Two servers."""
    return Keys(s__b="2", s__a="1", other="x")


@pytest.fixture
def out(tmp_path: Path) -> Path:
    """The file that is written."""
    return tmp_path / "out.cfg"


def _renderer(keys: Keys, tmp_path: Path, out: Path, text: str = TEMPLATE) -> Renderer:
    template = tmp_path / "template"
    template.write_text(text)
    return Renderer(keys, template, out)


def _argv(*words: object) -> str:
    """A command line that runs this Python."""
    return " ".join([sys.executable, *map(str, words)])


def _script(tmp_path: Path, name: str, text: str) -> Path:
    path = tmp_path / name
    path.write_text(text)
    return path


def test_written_when_the_text_changes_only(keys: Keys, tmp_path: Path, out: Path) -> None:
    """Sorted names and values; the command after it runs once for each change."""
    log = tmp_path / "log"
    note = _argv(_script(tmp_path, "note.py", f"open({str(log)!r}, 'a').write('x')"))
    renderer = _renderer(keys, tmp_path, out)
    assert renderer.update("", note)
    assert out.read_text() == TEXT
    before = out.stat()
    keys.values["/other"] = "y"
    keys.revision += 1
    assert not renderer.update("", note)
    assert out.stat().st_ino == before.st_ino
    assert log.read_text() == "x"
    keys.values["/db"] = "there"
    assert renderer.update("", note)
    assert out.read_text() == "a=1\nb=2\ndb=there\n"
    assert log.read_text() == "xx"


def test_the_file_is_replaced_atomically(keys: Keys, tmp_path: Path, out: Path) -> None:
    """A complete file with the same mode replaces the old one; a reader that has the old
    one open can finish; no temporary file remains."""
    out.write_text("old")
    out.chmod(0o640)
    with out.open() as reader:
        assert _renderer(keys, tmp_path, out).update("", "")
        assert reader.read() == "old"
    assert out.read_text() == TEXT
    assert stat.S_IMODE(out.stat().st_mode) == 0o640
    assert sorted(p.name for p in tmp_path.iterdir()) == ["out.cfg", "template"]


def test_check_sees_the_new_text_before_it_is_in_place(keys: Keys, tmp_path: Path, out: Path) -> None:
    """``{}`` is the new file; the old one is still there meanwhile."""
    out.write_text("old")
    seen = tmp_path / "seen"
    script = _script(
        tmp_path,
        "check.py",
        f"import sys; open({str(seen)!r}, 'w').write(open(sys.argv[1]).read() + open({str(out)!r}).read())",
    )
    assert _renderer(keys, tmp_path, out).update(_argv(script, "{}"), "")
    assert seen.read_text() == TEXT + "old"


@pytest.mark.parametrize("check", [_argv("-c", "raise SystemExit(3)"), "/no/such/program {}"])
def test_failed_check_leaves_everything(keys: Keys, tmp_path: Path, out: Path, check: str) -> None:
    """The old file stays, the command is not run, and no other file is left."""
    out.write_text("old")
    before = out.stat()
    mark = tmp_path / "mark"
    with pytest.raises(RenderError, match="the check failed"):
        _renderer(keys, tmp_path, out).update(check, f"/usr/bin/touch {mark}")
    assert out.read_text() == "old"
    assert (out.stat().st_ino, out.stat().st_mtime_ns) == (before.st_ino, before.st_mtime_ns)
    assert sorted(p.name for p in tmp_path.iterdir()) == ["out.cfg", "template"]


def test_an_unreachable_store_leaves_the_file(keys: Keys, tmp_path: Path, out: Path) -> None:
    """A missing answer is not taken for an empty list."""
    renderer = _renderer(keys, tmp_path, out)
    renderer.update("", "")
    keys.broken = True
    with pytest.raises(SourceError):
        renderer.update("", "")
    assert out.read_text() == TEXT


def test_a_stale_revision_is_not_rendered(
    keys: Keys, tmp_path: Path, out: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A restarted host may serve an old revision, which is accepted only if it persists."""
    now = [100.0]
    monkeypatch.setattr("time.monotonic", lambda: now[0])
    renderer = _renderer(keys, tmp_path, out)
    renderer.update("", "")
    known = keys.values

    def refused() -> None:
        keys.revision, keys.values = 3, {}
        with pytest.raises(SourceError, match="revision 3, but the newer revision 10"):
            renderer.update("", "")

    refused()
    now[0] += module.OLDER_S_MAX - 1
    refused()
    keys.revision, keys.values = 10, known
    assert not renderer.update("", "")  # it has caught up, so the timer is reset
    now[0] += module.OLDER_S_MAX
    refused()
    assert out.read_text() == TEXT
    now[0] += module.OLDER_S_MAX
    assert renderer.update("", "")
    assert out.read_text() == "db=none\n"


def test_waits_for_what_was_asked_for(keys: Keys, tmp_path: Path, out: Path) -> None:
    """One prefix, or what several have in common, from the revision that was shown."""
    one = _renderer(keys, tmp_path, out, "{{ names('/services/api') }}")
    one.update("", "")
    one.wait()
    two = _renderer(keys, tmp_path, out, "{{ names('/services/api') }}{{ get('/services/lb') }}")
    two.update("", "")
    two.wait()
    assert keys.waited == [("/services/api", 11), ("/services", 11)]


def test_each_prefix_is_watched_if_keys_between_them_are_closed(tmp_path: Path, out: Path) -> None:
    """A change of one prefix ends the wait, and the watch of the other stays open."""
    is_quiet_watched = threading.Event()
    is_over = threading.Event()

    class PartlyClosed(Keys):
        def changes(self, key: str, prefix: bool, revision: int) -> tuple[int, list[KeyChange]]:
            if key == "/":
                raise ClosedKeysError("'/pay' is closed")
            answer = super().changes(key, prefix, revision)
            if key == "/db":
                is_quiet_watched.set()
                is_over.wait()
            is_quiet_watched.wait()
            return answer

    keys = PartlyClosed()
    renderer = _renderer(keys, tmp_path, out)
    for revision in (10, 11):
        keys.revision = revision
        renderer.update("", "")
        renderer.wait()
    is_over.set()
    assert sorted(keys.waited) == [("/db", 11), ("/s", 11), ("/s", 12)]


@pytest.mark.parametrize(
    ("text", "place", "part"),
    [
        ("line\n{{ nothing }}\n", ":2: ", "'nothing' is undefined"),
        ("{{ ls('/s')[9].name }}", ":1: ", "no element 9"),
        ("\n\n{{ 1 / 0 }}", ":3: ", "division by zero"),
        ("{{ get('no/slash') }}", ":1: ", "starts with /"),
        ("{{ ''.__class__.__mro__ }}", ":1: ", "unsafe"),
    ],
)
def test_template_that_fails_leaves_the_file(
    keys: Keys, tmp_path: Path, out: Path, text: str, place: str, part: str
) -> None:
    """The error has file, line and reason; the keys are still watched, because a later value may fix it."""
    out.write_text("old")
    with pytest.raises(RenderError) as caught:
        _renderer(keys, tmp_path, out, text).update("", "")
    assert str(caught.value).startswith(f"{tmp_path / 'template'}{place}")
    assert part in str(caught.value)
    assert out.read_text() == "old"


def test_syntax_error_in_a_template(keys: Keys, tmp_path: Path, out: Path) -> None:
    """It is reported at once, with file and line."""
    with pytest.raises(RenderError, match=r"template:2: "):
        _renderer(keys, tmp_path, out, "fine\n{% for %}\n")


def test_a_missing_folder_is_an_error(keys: Keys, tmp_path: Path) -> None:
    """The error names the folder."""
    with pytest.raises(RenderError, match="No such file or directory"):
        _renderer(keys, tmp_path, tmp_path / "none" / "out").update("", "")


def test_a_template_can_read_the_environment(
    keys: Keys, tmp_path: Path, out: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """``env.NAME`` is a variable of the process."""
    monkeypatch.setenv("PORT", "8080")
    _renderer(keys, tmp_path, out, "bind {{ env.PORT }}").update("", "")
    assert out.read_text() == "bind 8080"


def test_once_reports_the_outcome_in_its_exit_status(
    keys: Keys, tmp_path: Path, out: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """``--once`` says how it went: 0 written, 1 left as it is, 2 a bad template, 3 no store."""
    monkeypatch.setattr(module, "keys_of", lambda session: keys)
    monkeypatch.setattr(module, "RETRY_S", 0.001)
    template = tmp_path / "template"
    template.write_text(TEMPLATE)
    session = ClientSession(timeout=0.01)

    def once(check: str = "") -> int:
        try:
            return render(session, template, out, check, "", True, 0.0)
        except SystemExit as end:
            return int(end.code or 0)

    assert once() == 0
    assert out.read_text() == TEXT
    keys.values["/s/c"] = "3"
    assert once("/bin/false") == 1
    assert out.read_text() == TEXT
    keys.broken = True
    assert once() == 3
    template.write_text("{% if %}")
    assert once() == 2
    shown = capsys.readouterr().err
    assert "the check failed" in shown
    assert "the store did not answer: not reachable" in shown
    assert f"{template}:1: " in shown
    assert os.listdir(tmp_path).count("out.cfg.new") == 0
