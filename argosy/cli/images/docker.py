"""Runs the ``docker`` program, which knows the user's engine, contexts, logins and builder."""

from __future__ import annotations

import os
import re
import secrets
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, nullcontext
from contextvars import Context
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import IO

import msgspec

from argosy_core.rules.container import dockerfile
from argosy_core.rules.container.accounts import ACCOUNTS_BYTES_MAX, account_of, is_root
from argosy_core.rules.images import names
from argosy_core.rules.images.port import Account
from argosy_core.rules.unitfile.container.build_file import BuildFile

from ..output.pulse import pulse
lazy from . import build_cache, programs

#: Lines of a failed build that are shown if its output was not.
TAIL_LINES = 100
#: Seconds to wait for an engine that the command can do without.
LOOK_S = 30.0
#: The repository in which each build gets a tag that no other command uses.
_OWN_REPOSITORY = "localhost/argosy-build"
#: The version of the engine's API from which ``docker save`` takes ``--platform``.
_SAVES_PLATFORM_SINCE = (1, 48)
_CONTEXT = "--build-context="
#: The start of a step in the output of the classic builder or of BuildKit.
_STEP = re.compile(r"^(?:Step |#\d+ \[(?:\S+ +)*? *)(\d+/\d+)", re.MULTILINE)
#: The same for the classic builder alone, without labels: ``--label`` adds steps that no Dockerfile shows.
_CLASSIC_STEP = re.compile(r"^Step (\d+)/\d+ : (?!LABEL )\w+ ", re.MULTILINE)


class ImageError(Exception):
    """An image cannot be built or read; the text names the cause and the remedy."""


class _Layers(msgspec.Struct, frozen=True, rename="pascal"):
    layers: list[str] | None = None


class _Settings(msgspec.Struct, frozen=True, rename="pascal"):
    user: str | None = None
    volumes: dict[str, object] | None = None


class Present(msgspec.Struct, frozen=True, rename="pascal"):
    """An image in the user's engine."""

    id: str
    os: str = ""
    architecture: str = ""
    repo_tags: list[str] | None = None
    #: where it was pulled from, as ``NAME@DIGEST``; the containerd store also lists built images here
    repo_digests: list[str] | None = None
    variant: str = ""
    size: int = 0
    root_fs: _Layers = msgspec.field(name="RootFS", default=_Layers())
    config: _Settings | None = None

    @property
    def layers(self) -> list[str]:
        """The digests of the uncompressed layers, from the bottom up."""
        return self.root_fs.layers or []

    @property
    def volumes(self) -> list[str]:
        """The paths that it declares with VOLUME."""
        return list((self.config or _Settings()).volumes or ())


def program() -> str:
    """The path of the program."""
    path = shutil.which("docker")
    if path is None:
        remedy = "install Docker Desktop or Colima" if sys.platform == "darwin" else "apt install docker.io"
        raise ImageError(f"images are built and read with the program docker, which is missing: {remedy}")
    return path


def _run(
    *arguments: str,
    folder: Path | None = None,
    output: IO[str] | None = None,
    variables: Mapping[str, str] | None = None,
    watch: Callable[[], None] | None = None,
) -> subprocess.CompletedProcess[str]:
    programs.raise_if_stopped()
    process = subprocess.Popen(
        [program(), *arguments],
        cwd=folder,
        # Attestations would give each build another id.
        env={**os.environ, **(variables or {}), "BUILDX_NO_DEFAULT_ATTESTATIONS": "1"},
        stdin=subprocess.DEVNULL,
        stdout=output or subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        errors="replace",
    )
    return programs.outcome_of(process, watch)


def inspect(image: str) -> Present:
    """Return what the user's engine knows of an image."""
    done = _run("image", "inspect", "--format={{json .}}", "--", image)
    if done.returncode:
        raise ImageError(f"{image} cannot be read from the engine: {done.stdout.strip()}")
    return msgspec.json.decode(done.stdout.rstrip().rpartition("\n")[2], type=Present)


def native_platform() -> str:
    """The platform of the user's engine, which need not be this computer's; empty if it does not answer."""
    done = _run("version", "--format={{.Server.Os}}/{{.Server.Arch}}")
    found = re.search(r"^\w+/\w+$", done.stdout, re.MULTILINE)
    return found[0] if found and not done.returncode else ""


def present(images: list[str]) -> dict[str, Present]:
    """Those of the tags that the user's engine has, by their canonical names; none if there is no engine."""
    if not images:
        return {}
    try:
        command = ["docker", "image", "inspect", "--", *images]
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, timeout=LOOK_S, check=False)
        found = msgspec.json.decode(done.stdout, type=list[Present])
    except OSError, subprocess.TimeoutExpired, msgspec.DecodeError:
        return {}
    return {names.canonical(tag): one for one in found for tag in one.repo_tags or ()}


def account(image: Present, user: str) -> Account | None:
    """The ids of a user in an image, by default of its own; None if they cannot be found."""
    user = user or (image.config or _Settings()).user or ""
    if is_root(user):
        return Account(0, 0)
    platform = "/".join(filter(None, (image.os, image.architecture, image.variant)))
    options = ("--pull=never", "--network=none", "--entrypoint=none", f"--platform={platform}")
    made = _run("create", *options, "--", image.id)
    probe = re.search(r"^[0-9a-f]{64}$", made.stdout, re.MULTILINE)
    if probe is None:
        return None
    try:
        return account_of(user, lambda path: _text_in(probe[0], path))
    finally:
        _run("rm", "--volumes", probe[0])


def _text_in(container: str, path: str) -> str:
    """A plain file of a container that has not started; empty if it has none."""
    with tempfile.TemporaryDirectory(prefix="argosy-accounts-") as folder:
        copy = Path(folder, "copy")
        _run("cp", "--follow-link", f"{container}:{path}", str(copy))
        if copy.is_symlink() or not copy.is_file():
            return ""
        with copy.open("rb") as file:
            return file.read(ACCOUNTS_BYTES_MAX).decode(errors="replace")


def save(image: str, path: Path, advance: Callable[[int], None] = lambda size: None) -> None:
    """Write an image to an archive, and report the size of each part that is written.

    The containerd store fails on an image that was pulled only for another platform, unless it is told that platform.
    """
    refusal = _save(image, path, advance)
    if refusal and (platform := _platform_to_save(image)):
        refusal = _save(image, path, advance, f"--platform={platform}")
    if refusal:
        raise ImageError(f"the engine cannot save {image}: {refusal}")


def _platform_to_save(image: str) -> str:
    """The platform of which the engine has an image; empty if ``docker save`` cannot be given one."""
    api = re.search(r"^(\d+)\.(\d+)$", _run("version", "--format={{.Client.APIVersion}}").stdout, re.MULTILINE)
    if api is None or (int(api[1]), int(api[2])) < _SAVES_PLATFORM_SINCE:
        return ""
    described = _run("image", "inspect", "--format={{.Os}}/{{.Architecture}}", "--", image)
    found = re.search(r"^\w+/\w+$", described.stdout, re.MULTILINE)
    return found[0] if found else ""


def _save(image: str, path: Path, advance: Callable[[int], None], *options: str) -> str:
    """Run ``docker save``, and return its error, which is empty if it has succeeded."""
    command = [program(), "image", "save", *options, "--", image]
    try:
        with path.open("wb") as archive, tempfile.TemporaryFile("w+", errors="replace") as errors:
            process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=errors)
            with programs.ending(process):
                assert process.stdout is not None
                for part in programs.parts_of(process.stdout):
                    advance(archive.write(part))
                if not process.wait():
                    return ""
            errors.seek(0)
            return errors.read().strip() or f"exit status {process.returncode}"
    except OSError as error:
        raise ImageError(f"{image} cannot be saved in {path.parent} (TMPDIR): {error.strerror}") from None


def add_tag(image: str, name: str) -> None:
    """Give an image a name, which another image may have had."""
    done = _run("image", "tag", "--", image, name)
    if done.returncode:
        raise ImageError(f"{image} cannot be tagged as {name}: {done.stdout.strip()}")


def pull(image: str, platform: str) -> None:
    """Replace the engine's copy of an image with the registry's.  An empty ``platform`` is the default one."""
    with pulse(lambda: f"pulling {image}"):
        done = _run("image", "pull", "--quiet", *([f"--platform={platform}"] if platform else []), "--", image)
    if done.returncode:
        raise ImageError(done.stdout.strip().rpartition("\n")[2] or f"exit status {done.returncode}")


def remove_tags(tags: Sequence[str]) -> None:
    """Remove the tags that exist, even if this thread is stopped.  The engine deletes an image that has no other."""
    if tags:
        Context().run(_run, "image", "rm", "--no-prune", "--", *tags)


def build_options() -> set[str]:
    """The options that ``docker build`` has.  They depend on whether it uses buildx."""
    return set(re.findall(r"^\s*(--[\w-]+)", _run("build", "--help").stdout, re.MULTILINE))


def build(
    name: str,
    wanted: BuildFile,
    folder: Path,
    tags: list[str],
    own_tags: list[str] | None = None,
    loads: bool = False,
    shows_output: bool = False,
    on_step: Callable[[int], None] | None = None,
) -> Present:
    """Build the image of the file ``name`` in ``folder``.

    Another command may move ``tags`` at any time, and an engine may delete an image that has lost its last tag.  The
    image therefore also gets a tag of its own.  If there is a list of ``own_tags``, the caller removes those.

    A separate builder keeps the image to itself without ``--load``, which the classic builder refuses.  ``loads`` says
    that the option is known to exist.  Otherwise it is only used if the image turns out to be missing.

    Unless the output is shown, ``on_step`` gets the numbers of steps that the classic builder has begun.
    """
    # Jobs that share an engine move each other's tags, so each build also gets a random one.
    own_tag = f"{_OWN_REPOSITORY}:{secrets.token_hex(12)}"
    tag_options = [f"--tag={tag}" for tag in (own_tag, *tags)]
    with ExitStack() as stack:
        if own_tags is None:
            stack.callback(remove_tags, [own_tag])
        else:
            own_tags.append(own_tag)  # A build that is ended may have set it already.
        _build(name, wanted, folder, ["--load", *tag_options] if loads else tag_options, shows_output, on_step)
        try:
            return inspect(own_tag)  # with BuildKit and the containerd store, --iidfile has a digest that is no id
        except ImageError:
            if loads or "--load" not in build_options():
                raise
        _repeat(name, wanted, folder, "--load", *tag_options)
        return inspect(own_tag)


def export_cache(name: str, wanted: BuildFile, folder: Path, targets: Sequence[str]) -> None:
    """Export the cache of a build that has just succeeded.

    The build is repeated from the builder's own cache.  That way a failed export is told from a failed build.
    """
    with ExitStack() as stack:
        for target in targets:
            stack.enter_context(build_cache.pruning(target, folder))
        _repeat(name, wanted, folder, "--output=type=cacheonly", *(f"--cache-to={target}" for target in targets))
    if problem := next(filter(None, map(build_cache.why_skipped, targets)), ""):
        raise ImageError(problem)


def has_separate_builder() -> bool:
    """Return whether buildx uses a builder that cannot see the engine's images."""
    driver = re.search(r"^Driver:\s+(\S+)", _run("buildx", "inspect").stdout, re.MULTILINE)
    return driver is not None and driver[1] != "docker"


def export_layout(name: str, wanted: BuildFile, folder: Path, layout: Path) -> str:
    """Write the image of a build that has just succeeded to a folder, and return that as the context of a build."""
    _repeat(name, wanted, folder, f"--output=type=oci,tar=false,dest={layout}")
    digest = msgspec.json.decode((layout / "index.json").read_bytes())["manifests"][0]["digest"]
    return f"oci-layout://{layout}@{digest}"


def with_contexts(wanted: BuildFile, contexts: Mapping[str, str]) -> BuildFile:
    """Return a build that reads some images, by their canonical names, from these contexts."""
    options = []
    for option in wanted.options:
        start, _, image = option.partition(f"={dockerfile.IMAGE_CONTEXT}")
        context = contexts.get(names.canonical(image)) if image and start.startswith(_CONTEXT) else None
        options.append(f"{start}={context}" if context else option)
    return replace(wanted, options=[*(f"{_CONTEXT}{image}={one}" for image, one in contexts.items()), *options])


def _repeat(name: str, wanted: BuildFile, folder: Path, *outputs: str) -> None:
    cached = replace(wanted, options=[option for option in wanted.options if option not in ("--no-cache", "--pull")])
    _build(name, cached, folder, ["--quiet", *outputs], shows_output=False)


def _build(
    name: str,
    wanted: BuildFile,
    folder: Path,
    more: list[str],
    shows_output: bool,
    on_step: Callable[[int], None] | None = None,
) -> None:
    file = wanted.file if wanted.is_remote else _local_file(name, wanted, folder)
    context = wanted.context if wanted.is_remote else str(folder / wanted.context)
    options = [*wanted.options, *more, *([f"--file={file}"] if file else [])]
    with tempfile.TemporaryDirectory(prefix="argosy-build-") as scratch:
        if wanted.inline:
            (Path(scratch) / "Dockerfile").write_text(wanted.inline, encoding="utf-8")
            options.append(f"--file={scratch}/Dockerfile")
        arguments = ("build", "--force-rm", *options, "--", context)
        log = Path(scratch) / "log"
        progress = pulse(lambda: _progress_of(name, log), each_change=sys.stderr.isatty())
        with (
            log.open("w") as hidden,
            log.open(errors="replace") as written,
            nullcontext() if shows_output else progress,
        ):
            output = sys.stderr if shows_output else hidden
            watch = partial(_report_step, written, on_step) if on_step else None
            done = _run(*arguments, folder=folder, output=output, variables=wanted.variables, watch=watch)
        if done.returncode:
            tail = "".join(f"\n  {line}" for line in log.read_text(errors="replace").splitlines()[-TAIL_LINES:])
            failure = f"{folder / name}: the build failed"
            raise ImageError(f"{failure}:{tail}" if tail else failure)


def _report_step(log: IO[str], on_step: Callable[[int], None]) -> None:
    """Report the last step in the part of a log that has not been read yet."""
    if steps := _CLASSIC_STEP.findall(log.read()):
        on_step(int(steps[-1]))


def _progress_of(name: str, log: Path) -> str:
    """Name the step of a build by its number, because its command may contain a secret."""
    steps = _STEP.findall(log.read_text(errors="replace"))
    return f"building {name}: step {steps[-1]}" if steps else f"building {name}"


def _dockerfile_of(name: str, wanted: BuildFile, folder: Path) -> str:
    """The text of a build's Dockerfile; empty if this computer does not have it."""
    file = "" if wanted.is_remote else _local_file(name, wanted, folder)
    try:
        return Path(file).read_text(errors="replace") if file else wanted.inline
    except OSError as error:
        raise ImageError(f"{file}: {error.strerror}") from None


def needed_images(name: str, wanted: BuildFile, folder: Path) -> set[str]:
    """The canonical names of the images that a build reads, as far as this computer has its Dockerfile."""
    text = _dockerfile_of(name, wanted, folder)
    contexts = _pairs(wanted, "--build-context")
    in_file = dockerfile.needed_images(text, _pairs(wanted, "--build-arg")) - set(map(names.canonical, contexts))
    return in_file | dockerfile.needed_images("", {}, contexts.values())


def step_keys(name: str, wanted: BuildFile, folder: Path) -> dict[int, int]:
    """The numbers of a build's steps, by keys that are equal for those that the classic builder may share."""
    return dockerfile.step_keys(_dockerfile_of(name, wanted, folder), _pairs(wanted, "--build-arg"))


def _pairs(wanted: BuildFile, option: str) -> dict[str, str]:
    split = (one.split("=", 2) for one in wanted.options)
    return {parts[1]: parts[2] for parts in split if parts[0] == option and len(parts) == 3}


def _local_file(name: str, wanted: BuildFile, folder: Path) -> str:
    context = folder / wanted.context
    if not context.is_dir():
        raise ImageError(f"{folder / name}: the context {context} is not a directory; see SetWorkingDirectory=")
    if wanted.inline:
        return ""
    files = [folder / wanted.file] if wanted.file else [context / "Containerfile", context / "Dockerfile"]
    for file in files:
        if file.is_file():
            return str(file)
    raise ImageError(f"{folder / name}: there is no {' or '.join(map(str, files))}; see File=")
