"""The names that people know from Docker and other tools, and what they stand for in Argosy.

A name is an alias only if it means the same. Otherwise it is refused, with a sentence that names the equivalent.
"""

from __future__ import annotations

#: In every group, any word of a row stands for the one that the group has.
_SYNONYMS = (("list", "ls"), ("remove", "delete", "del", "rm"), ("status", "show", "inspect"), ("logs", "log"))
#: Aliases that hold in one group only, by their path.
_ALIASES = {"node": "machine", "app ps": "status", "app up": "deploy"}
#: Each key stands for its value, in every command that has only the latter.
_OPTION_ALIASES = {"--tail": "--lines", "--follow": "--watch", "-y": "--yes"}
#: The same for single commands. Elsewhere, ``-f`` would be Docker's ``--filter``.
_COMMAND_OPTION_ALIASES = {"ingress logs -f": "--watch"}

_DETACHED = "Services always run in the background. To return before they are healthy, use --no-block."
_LOG_OPTIONS = {
    **dict.fromkeys(("--tail all", "--lines all", "-n all"), "Use --all, which shows all retained lines."),
    **dict.fromkeys(("-t", "--timestamps"), "Every line begins with its time without that option."),
}
#: What to do instead, by the path of a command or option that does not exist. An option may include its value.
_EQUIVALENTS = {
    "compose": "The commands for Compose projects are in 'argosy app'; begin with 'argosy app deploy'.",
    "stack": "The commands for Compose projects are in 'argosy app'; begin with 'argosy app deploy'.",
    "ps": "'argosy app list' lists the applications, and 'argosy app status APP' their containers.",
    "list": "'argosy app list' lists the applications, and 'argosy machine list' the machines.",
    "status": "Use 'argosy app status APP', 'argosy cluster status' or 'argosy doctor'.",
    "stats": "Use 'argosy top'.",
    "images": "Use 'argosy image list'.",
    "push": "Use 'argosy image push'.",
    "login": "Use 'argosy registry login'.",
    "logout": "Use 'argosy registry logout'.",
    **{
        name: f"Use 'argosy app {name}'."
        for name in ("cp", "deploy", "exec", "logs", "remove", "restart", "rollback", "run", "scale", "stop")
    },
    "up -d": "'argosy app deploy' starts a Compose project. 'argosy up --detach' starts a local trial cluster.",
    "app down": "'argosy app stop APP' stops its services. 'argosy app remove APP' also deletes its releases.",
    "app build": "'argosy app deploy' builds the images of a project.",
    "app pull": "'argosy app deploy --pull' and 'argosy app update APP' pull newer images and deploy them.",
    "app config": "'argosy app plan' checks a project, and 'argosy app convert' shows its translation.",
    "app kill": "Use 'argosy app stop APP --timeout 0'.",
    "app top": "Use 'argosy top'.",
    "app events": "Use 'argosy events --app APP'.",
    "app history": "Use 'argosy app releases APP'.",
    "app deploy --dry-run": "'argosy app plan' shows what a deployment would change.",
    "app deploy --build": "A deployment builds the images of its project without that option.",
    "app deploy --wait": "A deployment waits for healthy services without that option.",
    "app deploy --detach": _DETACHED,
    "app deploy -d": _DETACHED,
    "app deploy --remove-orphans": "A deployment always removes the services that its project no longer has.",
    "app deploy --force-recreate": "'argosy unit unload UNIT' removes a container, and 'argosy app start' makes one.",
    "app deploy -p": "Use --name.",
    "app deploy --project-name": "Use --name.",
    **dict.fromkeys(("app status -a", "app status --all"), "Stopped services are listed without that option."),
    **{f"{group} logs {option}": advice for group in ("app", "unit") for option, advice in _LOG_OPTIONS.items()},
    "app update --dry-run": "Use --check.",
    "unit apply --dry-run": "'argosy unit plan' shows what would change.",
    "unit remove": "'argosy unit destroy' stops a unit and deletes its file.",
    "secret create": "Use 'argosy secret set', which also replaces an existing secret.",
    "image remove": "'argosy image prune' removes the images that nothing uses.",
    "volume create": "A volume is created when a service that mounts it is first deployed.",
    "volume remove": (
        "'argosy app remove APP --volumes' deletes an application with its data. "
        "For a single volume, read 'argosy volume forget --help'."
    ),
}


def command_names(path: tuple[str, ...], word: str) -> tuple[str, ...]:
    """Return the commands for which a word may stand in the group at ``path``, beginning with the word itself."""
    if alias := _ALIASES.get(" ".join((*path, word))):
        return word, alias
    return word, *next((row for row in _SYNONYMS if word in row), ())


def option_name(path: tuple[str, ...], option: str) -> str:
    """Return the option for which an unknown one may stand in the command at ``path``, or an empty string."""
    return _COMMAND_OPTION_ALIASES.get(" ".join((*path, option))) or _OPTION_ALIASES.get(option, "")


def equivalent(path: tuple[str, ...], word: str) -> str:
    """Return what to use instead of an unknown command or option, or an empty string."""
    if word == "help":
        group = " ".join(("argosy", *path))
        return f"Use '{group} --help' or '{group} COMMAND --help'."
    keys = (" ".join((*path, name)) for name in command_names(path, word))
    return next((_EQUIVALENTS[key] for key in keys if key in _EQUIVALENTS), "")
