"""Gives the routes that return with an earlier release the protections of the present ones.  Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from msgspec import structs

from ...ingress.claims import covering
from ...unitfile.ingress import routes
from ..choices import Choice, Kind
from .files import Entrance, with_options


class Unprotectable(Exception):
    """A route would bypass a protection that it cannot have.  The message says which."""


def inherited(entrance: Entrance, present: Mapping[str, Entrance], siblings: Sequence[Entrance]) -> list[Entrance]:
    """Return a route with the protections that its requests meet now, followed by a route for each protected path.

    ``present`` has the present routes by name, and ``siblings`` those that may lead to the same port of its service.
    """
    if routes.is_for_challenges(entrance.name):  # It admits nothing but tokens, and can have no protection.
        return [entrance]
    namesake = present.get(entrance.name)
    if namesake is not None and namesake in siblings and not namesake.route.options.redirect:
        return [protected_like(entrance, namesake)]
    outer = namesake or next((present[name] for name in covering(entrance.name) if name in present), None)
    if outer is not None:
        entrance = protected_like(entrance, outer)
    if entrance.route.options.redirect:
        return [entrance]
    paths = {}
    for sibling in sorted(_without_bypass(siblings), key=lambda sibling: len(_inner_path(sibling))):
        if _is_below(_inner_path(entrance), _inner_path(sibling)):
            entrance = protected_like(entrance, sibling)
        elif _is_below(_inner_path(sibling), _inner_path(entrance)):
            path = protected_like(_for_path(entrance, sibling), sibling)
            paths[path.name] = path
    return [entrance, *(path for name, path in paths.items() if name not in present or not present[name].protections)]


def protected_like(entrance: Entrance, model: Entrance) -> Entrance:
    """Return a route that has the protections and the password of another, also in its stored choice."""
    secret = model.route.options.password_secret
    if secret and routes.is_stream(entrance.name):
        raise Unprotectable(f"it would bypass the password of {model.name}")
    if model.route.options.auth and routes.is_stream(entrance.name):
        raise Unprotectable(f"it would bypass the sign-on of {model.name}")
    # The earlier release still trusts its own headers, so no visitor may send them.
    trusted = [option for option in entrance.protections if option[0] == "auth-header"]
    protections = [*model.protections, *(option for option in trusted if option not in model.protections)]
    choice = entrance.choice
    if choice is not None:  # A choice has the names of the Compose file, which lack the application's prefix.
        own = [(key, value.split(".", 1)[-1] if value == secret else value) for key, value in protections]
        choice = structs.replace(choice, value=with_options(choice.value, own))
    text = with_options(entrance.text, protections)
    return replace(entrance, text=text, choice=choice, password=model.password if secret else entrance.password)


def _without_bypass(siblings: Sequence[Entrance]) -> Iterator[Entrance]:
    """Yield the protected routes whose content no other host name serves to everybody."""
    public = [sibling for sibling in siblings if not sibling.protections and not sibling.route.options.redirect]
    names = {sibling.name for sibling in siblings if sibling.protections}
    for sibling in (sibling for sibling in siblings if sibling.protections):
        others = (other for other in public if other.route.host + sibling.route.path not in names)
        if not any(_is_below(_inner_path(sibling), _inner_path(other)) for other in others):
            yield sibling


def _for_path(outer: Entrance, model: Entrance) -> Entrance:
    """Return a route for the part of ``outer`` that has the path of ``model``."""
    if routes.is_stream(outer.name) or outer.route.options.strips_prefix:
        raise Unprotectable(f"it would bypass the protection of {model.name}")
    name = routes.host_of(outer.text.partition(",")[0]) + model.route.path
    choice = outer.choice and Choice(Kind.ROUTE, name, outer.choice.service, _at(name, outer.choice.value))
    return replace(outer, text=_at(name, outer.text), choice=choice)


def _at(location: str, text: str) -> str:
    return location + "".join(text.partition(",")[1:])


def _inner_path(entrance: Entrance) -> str:
    """Return the path that the service sees."""
    return "" if entrance.route.options.strips_prefix else entrance.route.path


def _is_below(path: str, outer: str) -> bool:
    return f"{path}/".startswith(f"{outer}/")
