"""Steps that CI takes for a pull request, with a grant that is limited to previews."""

from __future__ import annotations

from contextlib import AbstractContextManager
from http import HTTPStatus

from .. import project
from ..model import Model
from ..project import APP, PREVIEW, PREVIEW_APP, PREVIEW_DOMAIN
from ..rules import Rule, require
from ..user import User
from ..visitors import OFFICES
from .base import Step
from .deploying import require_no_volumes


def _in_pull_request(user: User) -> AbstractContextManager[None]:
    grant = {"name": "pull-request", "role": "operator", "previews": [APP]}
    return user.site.with_token(user.site.ask("access.grant", grant)["token"])


def _orphaned_routes(user: User) -> list[str]:
    """Return the stored routes that still answer, but name a service which the project lacks.

    A preview refuses those, as production's next deployment would.
    """
    model = user.model
    misfits = (name for name, route in model.live.stored_routes.items() if not route.fits and name not in model.taken)
    seen = {name: user.site.visit(name, model.visitors).values() for name in misfits}
    return [name for name, answers in seen.items() if any(one.status != HTTPStatus.NOT_FOUND for one in answers)]


class Preview(Step, frozen=True):
    """Deploys a branch to its preview, which then stays through whatever happens to production."""

    COMMANDS = ("app previews",)

    @classmethod
    def weight(cls, model: Model) -> float:
        return 2 * (model.is_running and model.is_adopted and model.failure is None)

    def take(self, user: User) -> None:
        model = user.model
        site = user.site
        route = f"{model.live.web}=*.{PREVIEW_DOMAIN},port=80,tls=none,allow={OFFICES[0]}"
        user.insist("app", "previews", APP, "--route", route)
        model.has_previews = True
        is_new = PREVIEW_APP not in user.applications()
        project.write_shop(user.folder, project.image_of(0), model.live.web, [], is_awkward=model.has_awkward_files)
        options = [word for name in _orphaned_routes(user) for word in ("--no-route", name)]
        with _in_pull_request(user):
            outcome = user.insist("app", "deploy", APP, "--preview", PREVIEW, *options)
        if not outcome.was_struck:
            url = outcome.output.splitlines()[-1]
            require(url == f"http://{PREVIEW}.{PREVIEW_DOMAIN}", Rule.TELLING, f"the last line is {url}")
            seen = site.containers.read(PREVIEW_APP)
            require(seen == model.data or not is_new, Rule.DATA, f"the preview has {seen}, not {model.data}")
        site.containers.write(PREVIEW_APP, "of the preview")


class ClosePullRequest(Step, frozen=True):
    """Removes the preview, if it still exists."""

    @classmethod
    def weight(cls, model: Model) -> float:
        return 0.6 * model.has_previews

    def take(self, user: User) -> None:
        with _in_pull_request(user):
            user.insist("app", "remove", APP, "--preview", PREVIEW)
        require_no_volumes(user, PREVIEW_APP)
