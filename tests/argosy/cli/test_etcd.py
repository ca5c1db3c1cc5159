"""The flags of the ``etcd`` entry point."""

from __future__ import annotations

import logging
from pathlib import Path

import pytest

from argosy.cli.etcd_flags import api, logs, table
from argosy.cli.etcd_flags.parsing import UsageError, parse
from argosy.cli.etcd_flags.values import Flags, parse_duration
from argosy.gateway.settings import ApiSettings
from argosy.host.membership import HostError

#: What version 0.2.0 accepts without effect, with values that etcd accepts.
FORMERLY_IGNORED = """--enable-v2 true --enable-grpc-gateway --enable-pprof --pre-vote=false --strict-reconfig-check
--logger zap --log-outputs stderr --log-output default --debug --max-txn-ops 1000000 --max-snapshots 5 --max-wals 5
--proxy on --cors * --host-whitelist * --metrics extensive --listen-metrics-urls unix://socket:0 --wal-dir /wal
--election-tick-advance true --max-request-bytes 33554432 --backend-batch-limit 1 --backend-batch-interval 1s
--min-time 5s --grpc-keepalive-interval 2h --grpc-keepalive-timeout 20s --experimental-initial-corrupt-check
--corrupt-check-time 1h --unsafe-no-fsync --discovery-fallback exit --auth-token jwt,sign-method=RS256 --bcrypt-cost 9
--initial- x --grpc-keepalive- x --experimental- x
"""


def from_file(text: str | bytes, folder: Path, *words: str) -> Flags:
    file = folder / "etcd.yml"
    file.write_bytes(text.encode() if isinstance(text, str) else text)
    return parse(words, {"ETCD_CONFIG_FILE": str(file)})


@pytest.mark.parametrize(
    ("words", "name"),
    [
        ("--initial-election-tick-advance", "initial-election-tick-advance"),
        ("--initial-election-tick-advance=false", "initial-election-tick-advance"),
        ("--grpc-keepalive-min-time 5s", "grpc-keepalive-min-time"),
        ("-experimental-corrupt-check-time=1h", "corrupt-check-time"),
        ("--discovery-password hunter2", "discovery-password"),
    ],
)
def test_a_flag_without_effect_is_noted_without_its_value(words: str, name: str) -> None:
    flags = parse([*words.split(), "--name", "one"], {})
    assert flags.text("name") == "one"
    assert flags.warnings == [f"--{name} has no effect: {table.FLAGS[name].meaning}"]


def test_what_the_previous_release_ignored_is_not_refused() -> None:
    flags = parse(FORMERLY_IGNORED.split(), {})
    settings = api.api_settings(flags)
    assert (settings.request_bytes, settings.txn_operations) == (api.REQUEST_BYTES_MOST, api.TXN_OPERATIONS_MOST)
    assert f"--max-txn-ops is lowered to {api.TXN_OPERATIONS_MOST}, the most that is supported" in flags.warnings
    assert api.metrics_addresses(flags) == ()


@pytest.mark.parametrize("word", ["--initial", "---name", "--name", "word", "grpc-proxy"])
def test_what_is_not_a_flag_with_its_value_is_a_usage_error(word: str) -> None:
    with pytest.raises(UsageError, match=word):
        parse([word], {})


def test_what_cannot_be_done_is_refused_from_every_source(tmp_path: Path) -> None:
    with pytest.raises(HostError, match="--discovery-srv is not supported"):
        parse(["--discovery-srv=example.test"], {})
    with pytest.raises(HostError, match="--discovery is not supported"):
        parse([], {"ETCD_DISCOVERY": "http://example.test"})
    with pytest.raises(HostError, match="--discovery is not supported"):
        from_file("discovery: http://example.test", tmp_path)
    assert not parse(["--discovery="], {"ETCD_DISCOVERY_SRV": ""}).warnings


def test_each_flag_is_listed_once() -> None:
    assert len(table.FLAGS) == len(table.EFFECTIVE) + len(table.HARMLESS) + len(table.REFUSED)
    assert set(table.ALIASES.values()) <= set(table.FLAGS)


def test_a_flag_overrides_its_variable_and_an_unknown_variable_is_noted() -> None:
    flags = parse(["-name", "flag"], {"ETCD_NAME": "variable", "ETCD_DATA_DIR": "d", "ETCD_DATADIR": "secret"})
    assert (flags.text("name"), flags.text("data-dir")) == ("flag", "d")
    assert flags.warnings == ["the variable ETCD_DATADIR belongs to no flag (did you mean ETCD_DATA_DIR?)"]


@pytest.mark.parametrize(
    ("text", "seconds"),
    [("0", 0), ("1h30m", 5400), ("1.5h", 5400), ("+.5s", 0.5), ("5m0s", 300), ("250ms", 0.25), ("7µs", 7e-6)],
)
def test_durations_are_those_of_go(text: str, seconds: float) -> None:
    assert parse_duration(text) == pytest.approx(seconds)


@pytest.mark.parametrize("text", ["5", "1d", "s", "1h 30m", "1e3s", "-5s", "9999999h", "5S"])
def test_an_invalid_duration_names_the_flag(text: str) -> None:
    with pytest.raises(HostError, match=f"--watch-progress-notify-interval: '{text}' is not"):
        api.api_settings(parse([f"--experimental-watch-progress-notify-interval={text}"], {}))


def test_without_flags_the_settings_are_those_of_a_host() -> None:
    assert api.api_settings(parse([], {})) == ApiSettings()


@pytest.mark.parametrize("word", ["--auth-token-ttl=90", "--auth-token=jwt,pub-key=k,ttl=1m30s"])
def test_the_lifetime_of_tokens(word: str) -> None:
    assert api.api_settings(parse([word], {})).token_s == 90


def test_a_configuration_file_replaces_flags_and_variables(tmp_path: Path) -> None:
    text = """
name: 007
wal-dir:
log-outputs: [stderr, /var/log/etcd.log]
experimental-watch-progress-notify-interval: 5000000000
enable-v2: no
client-transport-security: {cert-file: server.crt, client-cert-auth: true}
peer-transport-security:
  cert-file: peer.crt
  allowed-cn:
    - a
    - b
datadir: d
"""
    flags = from_file(b"\xef\xbb\xbf" + text.replace("\n", "\r\n").encode(), tmp_path, "--data-dir=ignored")
    assert flags.given == {
        "name": "007",
        "log-outputs": "stderr,/var/log/etcd.log",
        "watch-progress-notify-interval": "5000000000ns",
        "enable-v2": "False",
        "cert-file": "server.crt",
        "client-cert-auth": "True",
        "peer-cert-file": "peer.crt",
        "peer-cert-allowed-cn": "a,b",
    }
    assert flags.warnings == [
        f"{tmp_path}/etcd.yml:13: the key 'datadir' is unknown, and has no effect (did you mean data-dir?)",
        "--data-dir is ignored, as all flags and variables are with --config-file",
    ]


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("name: a\n\tdata-dir: b", "etcd.yml:2: this is not YAML"),
        ("ETCD_NAME=a", "etcd.yml:1: lines of the form"),
        ("name: a\nname: b", "etcd.yml:2: name comes twice"),
        ("name: {a: b}", "etcd.yml:1: a single value"),
        ("cors: &a [*a]", "etcd.yml:1: a single value"),
        ("name: \x01", "--config-file"),
    ],
)
def test_an_invalid_configuration_file_is_refused_with_the_place(text: str, error: str, tmp_path: Path) -> None:
    with pytest.raises(HostError, match=error):
        from_file(text, tmp_path)


def test_the_log_is_rotated(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    handlers: list[logging.Handler] = []
    monkeypatch.setattr(logs, "log_to", lambda given, _: handlers.extend(given))
    rotation = '--log-rotation-config-json={"maxsize": 1, "maxbackups": 2, "compress": true}'
    flags = parse([f"--log-outputs={tmp_path}/etcd.log", "--enable-log-rotation", rotation], {})
    logs.open_log(flags)
    (handler,) = handlers
    for letter in "abcd":
        handler.handle(logging.makeLogRecord({"msg": letter * 600_000}))
    handler.close()
    ends = {path.name: path.read_text()[-2] for path in tmp_path.iterdir()}
    assert ends == {"etcd.log": "d", "etcd.log.1": "c", "etcd.log.2": "b"}
    assert flags.warnings == ["--log-rotation-config-json: compress has no effect"]
