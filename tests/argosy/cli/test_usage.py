"""Docker's habits: global options after the command, familiar names, durations with units, and the help."""

import re
import shlex

import click
import pytest
from click.testing import CliRunner

from argosy.cli.main import cli
from argosy.cli.usage import familiar
from argosy.cli.usage.durations import Duration
from argosy.cli.usage.help import COMMAND_SECTIONS, OPTION_SECTIONS
from argosy.cli.usage.rewriting import rewrite, value_counts

from .test_commands import commands
from .test_pages import unknown


def rewritten(line):
    return shlex.join(rewrite(click.Context(cli), shlex.split(line)))


def run(line):
    return CliRunner().invoke(cli, shlex.split(line), prog_name="argosy")


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        ("app list --context a.toml", "--context a.toml app list"),
        (
            "--timeout 1 app --endpoint=a:1 deploy . --timeout 5m",
            "--timeout 1 --endpoint=a:1 --timeout 5m app deploy .",
        ),
        ("app exec --timeout 5 shop web curl --timeout 3", "--timeout 5 app exec shop web curl --timeout 3"),
        ("app exec shop web --timeout 20s curl --timeout 3", "--timeout 20s app exec shop web curl --timeout 3"),
        ("app logs shop -n5 --timeout 5", "--timeout 5 app logs shop -n5"),
        ("app logs shop --tail 5", "app logs shop --lines 5"),
        ("app logs shop --tail=5", "app logs shop --lines=5"),
        ("app ls", "app list"),
        ("app rm ls", "app remove ls"),
        ("app ps shop", "app status shop"),
        ("kv list", "kv ls"),
        ("secret remove key", "secret delete key"),
        ("node status m1", "machine show m1"),
        ("ingress logs -f", "ingress logs --watch"),
    ],
)
def test_a_familiar_form_is_accepted(typed, meant):
    assert rewritten(typed) == meant


@pytest.mark.parametrize(
    "line",
    [
        "app stop shop --timeout 5",
        "app logs shop --grep --timeout web",
        "app logs shop -fg --tail",
        "app logs help --grep all",
        "app exec shop web -- --timeout 5",
        "app deploy --test web --context .",
        "app run shop web --timeout 5",
        "app exec -e A=1 shop web kubectl --context x",
        "unit exec web curl --timeout 5",
        "kv watch-exec key aws --endpoint x",
        "kv put key -- --timeout",
        "release build a b --version 1",
        "app list --version",
        "app nonsense --timeout 5",
    ],
)
def test_words_that_belong_to_the_command_or_its_program_stay(line):
    assert rewritten(line) == line


def test_a_global_option_after_the_command_takes_effect():
    result = run("app ls --endpoint 127.0.0.1:1 --timeout 100ms")
    assert result.exit_code == 3
    assert "127.0.0.1:1" in result.output


@pytest.mark.parametrize(
    ("line", "advice"),
    [
        ("app deploy . --dry-run", "argosy app plan"),
        ("unit apply --dry-run one two", "argosy unit plan"),
        ("app up -d", "--no-block"),
        ("app down shop", "argosy app stop"),
        ("volume rm data", "argosy volume forget --help"),
        ("logs shop", "argosy app logs"),
        ("app logs shop --tail all", "Use --all"),
        ("unit logs web --tail=all", "Use --all"),
        ("app logs -t shop", "begins with its time"),
        ("app ps -a shop", "Stopped services are listed"),
        ("app up --remove-orphans", "no longer has"),
        ("app up --force-recreate", "argosy unit unload"),
        ("help", "'argosy --help'"),
        ("volume help list", "'argosy volume COMMAND --help'"),
        ("app list --context", "requires an argument"),
        ("cluster token --ttl soon", "like 90s"),
        ("cluster token --ttl 90.5s", "whole number of seconds"),
        ("app list --timeout 2d", "the maximum is 86,400"),
        ("app list --timeout nan", "not a duration"),
        ("app backup shop --check-days 36h", "whole number of days"),
    ],
)
def test_an_error_says_what_to_type(line, advice):
    result = run(line)
    assert result.exit_code == 2
    assert advice in result.output


def test_every_equivalent_is_shown_and_exists():
    for line, advice in familiar._EQUIVALENTS.items():
        assert advice in run(line).output
        assert not [named for named in re.findall("'(argosy [^']+)'", advice) if unknown(named)]


def test_an_alias_of_an_option_takes_as_many_values_as_in_docker():
    for name, command in commands(cli):
        counts = value_counts(command)
        for alias, option in familiar._OPTION_ALIASES.items():
            assert counts.get(option) in (None, int(alias == "--tail")), f"{name} {alias}"


def test_durations_take_units_or_bare_numbers():
    assert [Duration()(text) for text in ("90", "1e2", "1h30m", "500ms")] == [90, 100, 5400, 0.5]
    assert repr(Duration(is_whole=True)("1.1h")) == "3960"
    assert [Duration(is_whole=True, unit="days")(text) for text in ("14", "2w")] == [14, 14]


def test_no_option_takes_a_duration_only_as_a_number():
    about_time = re.compile(r"seconds|how long|ttl|timeout|interval|wait|\bage\b", re.IGNORECASE)
    assert not [
        f"{name} {option.opts[0]}"
        for name, command in [("", cli), *commands(cli)]
        for option in command.params
        if isinstance(option, click.Option) and option.type.name.startswith(("integer", "float"))
        if about_time.search(f"{option.opts} {option.metavar} {option.help}")
    ]


def test_the_help_of_every_group_has_whole_summaries_and_no_aliases():
    for name, group in [("", cli), *commands(cli)]:
        if isinstance(group, click.Group):
            listing = run(f"{name} --help").output.partition("Show this message and exit.")[2]
            visible = [word for word, command in commands(group) if " " not in word and not command.hidden]
            assert sorted(re.findall(r"^  ([a-z-]+)  ", listing, re.MULTILINE)) == sorted(visible)
            assert "...\n" not in listing


def test_everyday_commands_come_first():
    assert "exit.\n\nEveryday commands:\n  app " in run("--help").output
    found = dict(commands(cli))
    for group, sections in COMMAND_SECTIONS.items():
        assert "exit.\n\nEveryday commands:\n" in run(f"{group} --help").output
        assert all(f"{group} {name}" in found for names in sections.values() for name in names.split())


@pytest.mark.parametrize("name", OPTION_SECTIONS)
def test_the_options_of_a_deployment_are_grouped(name):
    output = run(f"{name} --help").output
    assert all(option in output for option in value_counts(dict(commands(cli))[name]))
    others = re.findall(r"^  (?:-\w, )?(--[a-z-]+)", output.split("Other options:")[1], re.MULTILINE)
    assert set(others) <= {"--verbose", "--no-block", "--json", "--help"}


def test_an_empty_context_file_is_named(tmp_path):
    (file := tmp_path / "context.toml").write_text("\n")
    result = run(f"--context {file} app list")
    assert result.exit_code == 2 and f"{file}: the file is empty" in result.output
