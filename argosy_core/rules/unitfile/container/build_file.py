"""The keys of ``.build`` files (podman-systemd.unit(5)), as options of ``docker build``.

The client builds the image and pushes it, so paths are the client's, and no specifiers or variables are replaced.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from ..syntax import Setting
from . import companion_keys, values
from .words import Findings, Word

#: The keys whose words each become one option.
_OPTIONS = {
    "BuildArg": "--build-arg",
    "Environment": "--build-arg",
    "Label": "--label",
    "Network": "--network",
    "Secret": "--secret",
    "Target": "--target",
}
#: The options in ``PodmanArgs=`` that ``docker build`` has too, each with whether it takes a value.
_SHARED = dict.fromkeys(("--add-host", "--build-arg", "--build-context", "--cache-from", "--label"), True)
_SHARED |= dict.fromkeys(("--platform", "--secret", "--shm-size", "--ssh", "--target", "--ulimit"), True)
_SHARED |= {"--no-cache": False}
_PULL = {"always": ["--pull"], "newer": ["--pull"], "missing": [], "never": []}
_URL = re.compile(r"(https?|git|ssh)://|git@")
_SECRET_ARGUMENT = re.compile(r"(--build-arg=[^=]+=)\{\{secret:([\w.-]+)\}\}")


@dataclass(frozen=True, slots=True)
class BuildFile:
    """The settings of a ``.build`` file; relative paths start at its directory."""

    tags: list[str]  # the first is the image's name
    context: str  # a directory or a URL
    file: str  # empty: the Containerfile or Dockerfile in the context
    options: list[str]
    inline: str = ""  # the text of the Dockerfile, instead of a file
    variables: Mapping[str, str] = field(default_factory=dict, repr=False)  # for the secrets with env=
    may_pull: bool = True  # false with Pull=never

    @property
    def is_remote(self) -> bool:
        """Whether the engine fetches the context; ``file`` is a path in it then."""
        return _URL.match(self.context) is not None


def secret_argument(secret: str) -> str:
    """The value of a ``BuildArg=`` that stands for a secret of the project."""
    return "{{secret:" + secret + "}}"


def with_secrets(build: BuildFile, secrets: Mapping[str, bytes]) -> BuildFile:
    """A build whose arguments have the values of a project's secrets; raises ``ValueError``."""
    options = []
    for option in build.options:
        found = _SECRET_ARGUMENT.fullmatch(option)
        if found and found[2] not in secrets:
            raise ValueError(f"BuildArg= needs the file secrets/{found[2]} in the folder that 'app deploy' is given")
        options.append(found[1] + secrets[found[2]].decode() if found else option)
    return replace(build, options=options)


def default_tag(name: str) -> str:
    """The name of the image of a file without ``ImageTag=``."""
    return "localhost/" + re.sub(r"[^a-z0-9]+", "-", name.removesuffix(".build").lower()).strip("-")


def read(name: str, settings: list[Setting], findings: Findings) -> BuildFile:
    """Read the assignments of a file; raises ``ValueError``."""
    given: dict[str, list[str]] = {}
    options: list[str] = []
    for word in companion_keys.own_words(name, settings, findings):
        text = word.text.replace("%%", "%")
        given.setdefault(word.key, []).append(text)
        if word.key in _OPTIONS:
            options.append(f"{_OPTIONS[word.key]}={text}")
            _check(word, findings)
    last = {key: texts[-1] for key, texts in given.items()}
    if last.get("Pull", "missing") not in _PULL:
        raise ValueError(f"{name}: Pull={last['Pull']} is not one of {', '.join(_PULL)}")
    if "Arch" in last:
        architecture = {"x86_64": "amd64", "aarch64": "arm64"}.get(last["Arch"], last["Arch"])
        options.append("--platform=" + "/".join(filter(None, ("linux", architecture, last.get("Variant")))))
    elif "Variant" in last:
        raise ValueError(f"{name}: Variant= needs an Arch=")
    options += _PULL[last.get("Pull", "missing")] + _shared_options(name, given.get("PodmanArgs", []))
    tags = [values.image(tag) for tag in given.get("ImageTag", ())] or [default_tag(name)]
    context, file = _paths(name, last.get("SetWorkingDirectory", ""), last.get("File", ""))
    if "Inline" in given and (file or _URL.match(context)):
        raise ValueError(f"{name}: Inline= excludes File= and a context that is a URL")
    return BuildFile(
        tags, context, file, options, " ".join(given.get("Inline", ())), may_pull=last.get("Pull") != "never"
    )


def _check(word: Word, findings: Findings) -> None:
    if word.key == "Network" and word.text not in ("host", "none", "default"):
        findings.refuse(word.setting, "a build runs on the client, in the network host, none or default")
    elif word.key == "Environment":
        findings.warn(word.setting, "becomes a build argument, not a variable of the image; use ENV in the file")


def _paths(name: str, directory: str, file: str) -> tuple[str, str]:
    """The context and the file."""
    if not directory and not file:
        raise ValueError(f"{name} needs a File= or a SetWorkingDirectory=")
    if not directory and _URL.match(file):
        return file, ""
    if directory in ("", "file"):
        return posixpath.dirname(file) or ".", file
    if directory == "unit":
        return ".", file
    return directory, file if not file or _URL.match(directory) else posixpath.join(directory, file)


def _shared_options(name: str, arguments: list[str]) -> list[str]:
    options = []
    left = iter(arguments)
    for argument in left:
        option, equals, value = argument.partition("=")
        if option not in _SHARED:
            raise ValueError(f"{name}: PodmanArgs={option} is not supported; accepted are {', '.join(sorted(_SHARED))}")
        options.append(f"{option}={value if equals else next(left, '')}" if _SHARED[option] else argument)
    return options
