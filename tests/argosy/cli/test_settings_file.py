"""The reader and the writer of the file for ``cluster apply``."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from argosy.cli.settings.file import SettingsFileError, dump, load
from argosy_core.rules.settings import model
from kernel.util.text import decode

TEXT = "cluster:\n  stall-grace: 90s\napplications:\n  shop:\n    maintenance-page: |\n      <p>Später\n"


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "utf-16-le", "utf-32"])
@pytest.mark.parametrize("line_end", ["\n", "\r\n", "\r"])
def test_a_file_means_the_same_however_an_editor_has_saved_it(encoding, line_end):
    found = load(decode(TEXT.replace("\n", line_end).encode(encoding)))
    assert found.applications["shop"].maintenance_page == "<p>Später\n" and found.cluster.stall_grace == 90


@pytest.mark.parametrize("text", ["no", "on", "3:00", "010", "1e3", "2030-01-01", "0x10", "=", "1.10"])
def test_text_stays_text(text):
    found = load(f"machines:\n  {text}:\n    metadata:\n      {text}: {text}\n")
    assert found.machines == {text: model.MachineSettings({text: text})}


def test_a_leading_zero_is_not_octal():
    assert load("applications: {a: {backup: {keep: 010}}}").applications["a"].backup.keep == 10


def test_applications_can_share_settings_through_anchors():
    found = load(
        "applications:\n  a: {backup: &usual {every: daily, keep: 7}}\n  b: {backup: {keep: all, <<: *usual}}\n"
    )
    assert found.applications["b"].backup == model.BackupSettings(every="daily", keep=0)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", "it has no settings"),
        ("# nothing\n", "it has no settings"),
        ("- network", "line 1: expected a mapping"),
        ("services:\n  web: {}", "line 1: unknown key services"),
        ("ingress:\n  stop_notice: 5s", "line 2: ingress: unknown key stop_notice (did you mean stop-notice?)"),
        ("network: {}\ningress: {}\nnetwork: {}", "line 3: line 1 has the same key"),
        ("applications:\n  a: {}\n  'a': {}", "line 3: applications: line 2 has the same key"),
        ("network:\n", "network: the value is missing; remove the key to leave the setting alone, or write {}"),
        ("ingress: {acme: {url: null}}", "ingress.acme.url: the value is missing"),
        ("network:\n\tmtu: 0", "line 2: invalid YAML"),
        ("network:\n  mtu:\xa00\n  port: 1", "line 2 has a no-break space"),
        ("network:\n  mtu:\xa00\n", "line 2 has a no-break space"),
        ("network: {}\n---\ningress: {}", "expected a single document"),
        ("network: {mode: ipsec}", "expected one of wireguard, vxlan, routes"),
        ("network: {mtu: 1.5}", "expected a whole number"),
        ("network: {mtu: " + "9" * 5000 + "}", "expected a whole number"),
        ("storage: {sync: maybe}", "expected true or false"),
        ("storage: {size: lots}", "expected a size"),
        ("storage: {machines: m1}", "expected a list"),
        ("cluster: {stall-grace: 2M}", "expected from 0s to 5min"),
        ("cluster: {stall-grace: infinity}", "expected from 0s to 5min"),
        ("ingress: {stop-notice: 1.5s}", "expected whole seconds"),
        ("applications: {a: {backup: {keep: 0}}}", "a number from 1, or all"),
        ("applications:\n  a:\n    backup:\n      every: *:0/15", "line 4: invalid YAML"),
        ("applications: {a: {volumes: {a.b: {size: 1G}}}}", "storage is required"),
        ("network: !!python/object:os.system {}", "tags are not supported"),
        ("ingress: {acme: {url: !vault x}}", "tags are not supported"),
        ('ingress: {acme: {url: "\\ud800"}}', "half of a character"),
        ('ingress: {acme: {url: "\\UFFFFFFFF"}}', "escape sequence"),
        ("network: {}\n\x1b", "line 2: YAML does not allow the character U+001B"),
        ("network: &a {<<: *a}", "refers to itself"),
        ("network: " + "[" * 1000, "nested too deeply"),
    ],
    ids=lambda value: value[:30],
)
def test_an_error_names_the_place_and_the_remedy(text, message):
    with pytest.raises(SettingsFileError) as raised:
        load(text)
    assert message in str(raised.value)


@pytest.mark.parametrize(
    "form", ["{ops: {url-secret: X}}", "{ops: {url: X}}", "{ops: X}", "{X: {}}", "[X]", "{a: {X: b}}", "{X"]
)
def test_an_error_does_not_show_a_url_in_the_wrong_place(form):
    with pytest.raises(SettingsFileError) as raised:
        load("notifications: " + form.replace("X", "'https://hooks.test/s3cret'"))
    assert "s3cret" not in str(raised.value)


def test_aliases_cannot_multiply_without_limit(monkeypatch):
    monkeypatch.setattr("argosy.cli.settings.file._VALUES_MAX", 1000)
    lines = [f"  m{number + 1}: &a{number + 1} {{<<: [*a{number}, *a{number}]}}" for number in range(60)]
    with pytest.raises(SettingsFileError, match="values_max"):
        load("\n".join(["machines:", "  m0: &a0 {}", *lines]))


_texts = st.text(st.characters(codec="utf-8", exclude_characters="\0"), min_size=1, max_size=12) | st.sampled_from(
    ["null", "~", "<<", "no", "*:0/15", "a\r\nb\n", "a\n b\n", "a\x85b", "a\u2028b\n"]
)


@settings(max_examples=60, deadline=None)
@given(_texts, st.integers(0, 2**60), st.integers(0, 10**9))
def test_what_is_written_is_read_back(text, size, milliseconds):
    written = model.Settings(
        machines={text: model.MachineSettings({text: text})},
        system_updates=model.SystemUpdateSettings(block_commands=(text,), rate=size, soak=milliseconds / 1000),
    )
    assert load(decode(dump(written).encode())) == written
