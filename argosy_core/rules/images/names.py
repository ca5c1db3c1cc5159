"""The names of images.

A pushed image has three: the tag that it was pushed with (``web:1``), the name by which a stored unit fixes it
(``argosy.localhost/web@sha256:HEX``), and its name in the engines (``argosy.localhost/web:HEX``).
"""

from __future__ import annotations

import re

from .. import own_registry

CLUSTER = own_registry.CLUSTER
is_reserved = own_registry.is_reserved
DIGEST = re.compile(r"sha256:[0-9a-f]{64}")
#: The maximum length of a tag with its repository; engines accept 255 characters, including CLUSTER.
NAME_CHARS_MAX = 200
_PINNED = re.compile(rf"{re.escape(CLUSTER)}/([^:@]+)@sha256:([0-9a-f]{{64}})")
_LOCAL = re.compile(rf"{re.escape(CLUSTER)}/[^:@]+:([0-9a-f]{{64}})")
_DEFAULT_REGISTRY = re.compile(r"^(?:(?:index\.)?docker\.io/)?(?:library/(?=[^/]+$))?")


def split(image: str) -> tuple[str, str, str]:
    """The repository without the default registry, the tag and the digest; the last two may be empty."""
    name, _, digest = image.removeprefix("docker://").partition("@")
    repository, colon, tag = name.rpartition(":")
    if not colon or "/" in tag:
        repository = name
        tag = ""
    return _DEFAULT_REGISTRY.sub("", repository), tag, digest


def canonical(image: str) -> str:
    """The same text for all spellings of a name: ``nginx:latest`` for ``docker.io/library/nginx``."""
    repository, tag, digest = split(image)
    return f"{repository}@{digest}" if digest else f"{repository}:{tag or 'latest'}"


def application_of(tag: str) -> str:
    """The application that a tag belongs to, as in ``localhost/shop/web``; empty if it belongs to none."""
    parts = split(tag)[0].split("/")
    return parts[1] if len(parts) > 2 and parts[0] == "localhost" else ""


def pinned(tag: str, digest: str) -> str:
    """The name by which a unit fixes a pushed image.  Only the digest counts; the path is for people."""
    return f"{CLUSTER}/{_plain(split(tag)[0].removeprefix('localhost/'))}@{digest}"


def _plain(path: str) -> str:
    """A path that is valid in the name of a repository."""
    return "/".join(re.sub(r"[^a-z0-9]+", "-", part).strip("-") or "image" for part in path.lower().split("/"))


def borrowed(application: str, image: str) -> str:
    """The tag with which an application pushes an image that only the client's engine has.

    The image's own tag becomes a part of the path, which :func:`pinned` preserves.
    """
    repository, tag, _ = split(image)
    return f"localhost/{application}/local/" + _plain(f"{repository}/{tag or 'latest'}")


def is_borrowed(image: str) -> bool:
    """Whether a unit's name for a pushed image was made from a :func:`borrowed` tag."""
    return re.match(rf"{re.escape(CLUSTER)}/[^/]+/local/", image) is not None


def may_be_id(image: str) -> bool:
    """Whether an engine may take a name for the beginning of an id, and so run any image that it has."""
    return re.fullmatch(r"(sha256:)?[0-9a-f]+", image) is not None


def pushed_digest(image: str) -> str:
    """The digest in the name that a pushed image has in a unit; empty for any other name."""
    match = _PINNED.fullmatch(image)
    return f"sha256:{match[2]}" if match else ""


def local_name(image: str) -> str:
    """What an engine calls the image that a unit names."""
    match = _PINNED.fullmatch(image)
    return f"{CLUSTER}/{match[1]}:{match[2]}" if match else image


def in_engine(image: str) -> str:
    """The canonical form of :func:`local_name`."""
    return canonical(local_name(image))


def local_digest(name: str) -> str:
    """The digest in the name that a pushed image has in an engine; empty for any other name."""
    match = _LOCAL.fullmatch(name)
    return f"sha256:{match[1]}" if match else ""


def shortened(text: str) -> str:
    """A text with abbreviated digests.  A whole one gives access to an image, so states of units must not show it."""
    return re.sub(r"\b([0-9a-f]{12})[0-9a-f]{52}\b", r"\1", text)
