"""Images are built at the same time.  The builds are shell scripts that wait for each other."""

from __future__ import annotations

import os
import re
import signal
import sys
import threading
from collections.abc import Callable
from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace

import pytest

from argosy.cli.apps.projects.folder import read_folder, units_of
from argosy.cli.images import programs
from argosy.cli.images.project import fix_images
from argosy.cli.images.push import Outcome, Parcel
from argosy.cli.output import pulse
from argosy.drivers.machine import processes
from argosy_core.rules.container.dockerfile import step_keys

from ....mock_session import mock_session
from ....waiting import PATIENCE_S, wait_until

#: A build runs the script beside its Dockerfile, and leaves files that say how far it is.
_DOCKER = f"""#!/bin/sh
echo "$*" >> "$PROJECT/calls"
await() {{
    for _ in $(seq {PATIENCE_S * 20:.0f}); do [ -e "$1" ] && return; sleep 0.05; done
    exit 1
}}
case "$*" in
"build --help") echo "  $BUILD_OPTION" ;;
"build "*)
    for word; do case $word in --file=*) name=$(basename -- "$word" .txt) ;; esac; done
    touch "$name.begun"
    . "./$name.sh"
    touch "$name.built" ;;
"image inspect"*)
    [ -z "$IS_SEPARATE" ] || grep -q '^build .*--load' "$PROJECT/calls" || exit 1
    echo '{{"Id": "sha256:1"}}' ;;
esac
"""
#: Like buildx below an old ``docker``, the child gets no signal from its parent.  It also ignores the first one.
_ENDLESS = "sh -c 'trap \"\" TERM; echo $$ > child.new; mv child.new child; exec sleep 1000' & wait"


class Project:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.while_sending: Callable[[str], object] = lambda name: None

    def add(self, name: str, script: str = "", dockerfile: str = "FROM scratch", more: str = "") -> None:
        (self.folder / f"{name}.sh").write_text(script)
        (self.folder / f"{name}.txt").write_text(dockerfile)
        (self.folder / f"{name}.build").write_text(f"[Build]\nFile={name}.txt\nImageTag=localhost/{name}\n{more}\n")
        (self.folder / f"{name}.container").write_text(f"[Container]\nImage={name}.build\n")

    def push_all(self, session: object, parcels: list[Parcel], shows_progress: bool) -> list[Outcome]:
        assert threading.current_thread() is threading.main_thread(), "The session is not thread-safe."
        return [self._push(parcel.name) for parcel in parcels]

    def _push(self, tag: str) -> Outcome:
        name = tag.rpartition("/")[2].partition(":")[0]
        self.while_sending(name)
        (self.folder / f"{name}.sent").touch()
        return Outcome(tag, f"sha256:{'0' * 64}", 1, 1, [])

    def build(self, caches: dict[str, list[str]] | None = None) -> None:
        files = units_of(read_folder(self.folder, "shop")).files
        fixed = fix_images(
            mock_session(call=lambda _: None, try_call=lambda _: {}), files, "shop", dry_run=False, build_caches=caches
        )
        assert all("@sha256:" in file.merged()[0] for file in fixed)

    def calls(self, start: str) -> list[str]:
        return [line for line in (self.folder / "calls").read_text().splitlines() if line.startswith(start)]

    def assert_nothing_is_left(self) -> None:
        child = int((self.folder / "child").read_text())
        wait_until("the child has ended", lambda: processes.has_ended(child, processes.start_time(child)))
        (removal,) = self.calls("image rm")
        own_tags = re.findall(r"--tag=(localhost/argosy-build:\w+)", "\n".join(self.calls("build")))
        assert len(own_tags) == len(self.calls("build --force-rm"))
        assert set(own_tags) <= set(removal.split())


@pytest.fixture
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Project:
    (tmp_path / "docker").write_text(_DOCKER)
    (tmp_path / "docker").chmod(0o755)
    (tmp_path / "shop").mkdir()
    made = Project(tmp_path / "shop")
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    monkeypatch.setenv("PROJECT", str(made.folder))
    monkeypatch.setenv("BUILD_OPTION", "--load\n--cache-to")
    monkeypatch.delenv("COMPOSE_PARALLEL_LIMIT", raising=False)
    monkeypatch.delenv("BUILDX_BUILDER", raising=False)
    monkeypatch.setattr("argosy.cli.images.push.read_image", lambda *_: nullcontext(SimpleNamespace(blobs={})))
    monkeypatch.setattr("argosy.cli.images.push.push_all", made.push_all)
    return made


def taking_turns(project: Project, dockerfile: str = "FROM scratch") -> None:
    """Add two builds that fail if they overlap.  A slow machine can hide an overlap, but cannot cause one."""
    project.add("a", "sleep 0.3", dockerfile)
    project.add("b", "[ -e a.built ] || exit 1", dockerfile)


def test_builds_overlap_and_the_options_are_asked_for_once(project: Project) -> None:
    for name in "abc":
        project.add(name, "await a.begun; await b.begun; await c.begun")
    (project.folder / "twin.container").write_text("[Container]\nImage=a.build\n")
    project.build()
    assert len(project.calls("build --help")) == 1
    assert len(project.calls("build --force-rm --load")) == 3


def test_a_single_build_needs_only_four_programs(project: Project) -> None:
    project.add("a")
    project.build()
    assert [call.split(" -")[0] for call in project.calls("")] == ["version", "build", "image inspect", "image rm"]


@pytest.mark.parametrize(("builder", "loads"), [("", [False, True]), ("other", [True])])
def test_a_single_image_is_loaded_from_a_separate_builder(
    project: Project, monkeypatch, builder: str, loads: list[bool]
) -> None:
    monkeypatch.setenv("IS_SEPARATE", "yes")
    monkeypatch.setenv("BUILDX_BUILDER", builder)
    project.add("a")
    project.build()
    assert ["--load" in call for call in project.calls("build --force-rm")] == loads


def test_an_image_is_sent_during_another_build_and_reported_in_the_files_order(project: Project, capsys) -> None:
    project.add("a", "await b.sent")
    project.add("b")
    project.build()
    assert [line.split()[1] for line in capsys.readouterr().err.splitlines()] == ["a.build:", "b.build:"]


@pytest.mark.parametrize(
    ("dockerfile", "more"),
    [("FROM localhost/base", ""), ("FROM named", "PodmanArgs=--build-context=named=docker-image://localhost/base")],
)
def test_a_base_is_built_first_and_sent_meanwhile(project: Project, dockerfile: str, more: str) -> None:
    project.add("app", "[ -e base.built ] || exit 1", dockerfile, more)
    project.add("base", "await other.sent")
    project.add("other")

    def await_app(name: str) -> None:
        if name == "base":
            wait_until("the next build", (project.folder / "app.built").exists)

    project.while_sending = await_app
    project.build()


def test_images_that_need_each_other_are_refused_before_any_build(project: Project, capsys) -> None:
    project.add("a", dockerfile="FROM localhost/b")
    project.add("b", dockerfile="FROM localhost/a")
    with pytest.raises(SystemExit, match="1"):
        project.build()
    assert "circular dependency" in capsys.readouterr().err
    assert not list(project.folder.glob("*.begun"))


def test_the_limit_of_compose_applies(project: Project, monkeypatch, capsys) -> None:
    taking_turns(project)
    monkeypatch.setenv("COMPOSE_PARALLEL_LIMIT", "1")
    project.build()
    monkeypatch.setenv("COMPOSE_PARALLEL_LIMIT", "few")
    with pytest.raises(SystemExit, match="1"):
        project.build()
    assert "COMPOSE_PARALLEL_LIMIT=few is no number" in capsys.readouterr().err


def test_the_classic_builder_runs_a_common_step_once(project: Project, monkeypatch) -> None:
    monkeypatch.setenv("BUILD_OPTION", "--rm")
    taking_turns(project, "FROM scratch\nWORKDIR /app")
    project.add("c", "await d.begun", "FROM scratch\nRUN c")
    project.add("d", "await c.begun", "FROM scratch\nRUN d")
    project.build()


@pytest.mark.parametrize(("dockerfile", "step"), [("FROM scratch\nRUN a", "3/3 : LABEL a=b"), ("", "2/2 : RUN a")])
def test_steps_that_no_dockerfile_shows_may_be_common(
    project: Project, monkeypatch, dockerfile: str, step: str
) -> None:
    monkeypatch.setenv("BUILD_OPTION", "--rm")
    taking_turns(project, dockerfile)
    project.add("a", f"echo 'Step {step}'; sleep 0.3", dockerfile)
    project.build()


def test_the_classic_builder_waits_only_for_the_common_steps(project: Project, monkeypatch) -> None:
    monkeypatch.setenv("BUILD_OPTION", "--rm")
    dockerfile = "FROM scratch\nRUN common\nARG NAME\nRUN own"
    steps = "echo 'Step 3/4 : ARG NAME'; sleep 0.3; touch $name.common; echo 'Step 4/4 : RUN own'; await c.begun"
    for name, earlier in zip("abc", ("a.begun", "a.common", "b.common"), strict=True):
        project.add(name, f"[ -e {earlier} ] || exit 1; {steps}", dockerfile, f"PodmanArgs=--build-arg=NAME={name}")
    project.build()


@pytest.mark.parametrize(
    ("steps", "common"),
    [
        ("RUN a; ARG X; RUN b; RUN c", [2, 3]),
        ("ARG X; COPY a /; CMD $X; ENV A=${X}; RUN a", [2, 3, 4]),
        ("ARG X; WORKDIR /$X", [2]),
        ("ARG X; ARG Y=$X", [2]),
        ("ARG Y; RUN echo $X", [2, 3]),
        ("ENV X=1; ARG X; RUN a", [2, 3, 4]),
        ("ARG X; ENV X 1; RUN a", [2, 3, 4]),
        ("ARG X; LABEL a='$X' b=\\$X", [2, 3]),
        ("ARG X; RUN a; FROM b; RUN b", [2, 5]),
        ("ARG X; RUN a; FROM first; RUN b", [2]),
        ("ENV X=1; FROM first; ARG X; RUN a", [2, 4, 5]),
    ],
)
def test_the_steps_that_builds_with_different_arguments_share(steps: str, common: list[int]) -> None:
    text = f"FROM a AS first; {steps}".replace("; ", "\n")
    other = step_keys(text, {"X": "2"})
    assert [number for key, number in step_keys(text, {"X": "1"}).items() if key in other] == common


@pytest.mark.parametrize(
    ("one", "other"),
    [
        ("", "FROM a"),
        ("from a; copy web/list /app/; run  make", "FROM b; COPY api/list /app/; RUN make"),
        ("FROM a; RUN a; RUN b", "FROM a AS first; RUN a; FROM first; RUN b"),
        ("ARG X=1; FROM a; ARG X; RUN a", "FROM a; ARG X; RUN a"),
    ],
)
def test_steps_that_are_written_differently_may_be_equal(one: str, other: str) -> None:
    keys = step_keys(one.replace("; ", "\n"), {}).keys()
    assert keys == step_keys(other.replace("; ", "\n"), {"X": "1"}).keys() != set()


def test_a_cache_is_exported_when_no_build_reads_it(project: Project) -> None:
    project.add("a")
    project.add("b", "await a.sent; ! grep -q cache-to calls || exit 1")
    project.build({"a.build": ["type=local,dest=cache"]})
    assert "--cache-to=type=local" in project.calls("build")[-1]


def test_a_failure_shows_its_own_log_and_ends_the_other_builds(project: Project, capsys) -> None:
    project.add("a", f"echo all is well; {_ENDLESS}")
    project.add("b", "await child; echo no such package; exit 1")
    project.add("c", dockerfile="FROM localhost/b")
    with pytest.raises(SystemExit, match="1"):
        project.build()
    failure = f"argosy: shop-b.service: {project.folder}/b.build: the build failed:\n  no such package\n"
    assert capsys.readouterr().err.endswith(failure)
    assert not (project.folder / "c.begun").exists()
    project.assert_nothing_is_left()


def test_an_interruption_ends_a_build_that_ignores_it(project: Project, monkeypatch) -> None:
    monkeypatch.setattr(programs, "_GRACE_S", 0.01)
    project.add("a", f"trap '' TERM; {_ENDLESS}")
    project.add("b", f"await child; await c.sent; kill -USR1 {os.getpid()}; await never")
    project.add("c")
    before = signal.signal(signal.SIGUSR1, signal.default_int_handler)
    try:
        with pytest.raises(KeyboardInterrupt):
            project.build()
    finally:
        signal.signal(signal.SIGUSR1, before)
    project.assert_nothing_is_left()


def test_a_terminal_shows_each_step_of_several_builds_once(project: Project, monkeypatch, capsys) -> None:
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True)
    monkeypatch.setattr(pulse, "LOOK_S", 0.01)
    project.add("a", "echo 'Step 1/2 : RUN secret'; await b.sent")
    project.add("b")
    step = "argosy: building a.build: step 1/2"
    project.while_sending = lambda name: wait_until("the step is shown", lambda: step in sys.stderr.getvalue())
    project.build()
    output = capsys.readouterr().err
    assert output.count(step) == 1
    assert "secret" not in output
