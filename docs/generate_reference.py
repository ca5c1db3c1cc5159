"""Write the generated pages of ``docs/reference/`` from the code: ``make reference``.

``tests/test_manual.py`` fails when a page differs from what this program writes.
"""

from __future__ import annotations

import inspect
import json
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import fields
from pathlib import Path

import click

from actors.blobs.admission import SENDS_MAX
from actors.network.service_names import FOLLOWED_MAX
from argosy.cli.etcd_flags import table as etcd_flags
from argosy.cli.main import SECTIONS, cli
from argosy.cli.usage import summaries
from argosy.cli.usage.help import load_summaries
from argosy.control.changes.edits import DEPENDENCIES_MAX
from argosy.control.handlers.deployment.secret_versions import VERSIONS_BYTES_MAX
from argosy.control.handlers.unit.listings import LISTED_MAX
from argosy.control.handlers.unit.log_sources import LOG_SOURCES_MAX
from argosy.control.troubles.doctor import limits as counted_limits
from argosy.control.troubles.doctor import watches
from argosy.drivers.resolver.forwarding import FORWARDS_MAX, FORWARDS_PER_CLIENT_MAX
from argosy.drivers.resolver.server import WAITING_MAX, WAITING_PER_CLIENT_MAX
from argosy.host import config
from argosy_core.rules.apps.records import PARTS_MAX, UNITS_MAX
from argosy_core.rules.apps.releases.live_monitoring import WAIT_S_MAX
from argosy_core.rules.cluster.limits import WARNING_PERCENT, Limit
from argosy_core.rules.conflicts import TABLE, Decision, Kind, Rule
from argosy_core.rules.programs import PROGRAMS
from argosy_core.rules.storage.membership import MEMBERS_MAX
from argosy_core.rules.troubles.costs import ADVICE, FAILURES
from argosy_core.rules.troubles.kinds import KINDS
from argosy_core.rules.unit_identity import KEYS_MAX
from argosy_core.rules.unitfile.container import companion_keys, pods
from argosy_core.rules.unitfile.container import keys as container_keys
from argosy_core.rules.unitfile.container.private_keys import PRIVATE_KEYS_MAX
from argosy_core.rules.unitfile.directives import keys, native
from argosy_core.rules.unitfile.timers import timer
from argosy_core.rules.version import FEATURES, VERSION
from metrics.catalogue import CATALOGUE

DOCS = Path(__file__).resolve().parent
REFERENCE = DOCS / "reference"
#: For each section of a unit file, the headings of the manual below which its keys are described.
DESCRIBED_IN = {
    "Unit": ("[Unit]", "Dependencies"),
    "Service": ("[Service]: processes and restarts", "[Service]: environment and limits", "[Unit]"),
    "Container": ("[Container]",),
    "Volume": ("Volume files",),
    "Image": ("Image files",),
    "Build": ("Build files",),
    "Network": ("Network files",),
    "Pod": ("Pods",),
    "Timer": ("Timers",),
    "Install": ("Files and names",),
    "X-Fleet": ("[X-Fleet]",),
    "X-Argosy": ("[X-Argosy]",),
}
TOML_TYPES = {str: "string", bool: "boolean", list: "list of strings", dict: "table of strings"}


def anchor(heading: str) -> str:
    """The anchor that GitHub gives a heading."""
    return re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-")


def prose(text: str) -> str:
    """Plain text as one line of Markdown; what stands between backticks is code already."""
    parts = " ".join(text.split()).split("`")
    parts[::2] = [re.sub(r"([\\*<\[])", r"\\\1", part) for part in parts[::2]]
    return "`".join(parts)


def table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """A table whose cells are Markdown."""
    lines = ["| " + " | ".join(cell.replace("|", r"\|") for cell in row) + " |" for row in (header, *rows)]
    return "\n".join([lines[0], "|---" * len(header) + "|", *lines[1:]])


def page(title: str, source: str, blocks: Iterable[str]) -> str:
    """A whole page, which names the code that it is made from."""
    notice = f"<!-- Generated from {source} by `make reference`. Do not edit. -->"
    return "\n\n".join([notice, f"# {title}", *blocks]) + "\n"


# -- commands ----------------------------------------------------------------------------------

#: Options that many commands have.  They are described once, and named in the synopsis of each command.
COMMON_OPTIONS = (
    ("--json", "Print the output as JSON."),
    ("-w, --watch", "Refresh the output until Ctrl-C."),
    ("--no-block", "Do not wait for the operation to finish."),
)
#: A command that shares at least this many options with an earlier one links to their description.
SHARED_OPTIONS_MIN = 4
#: The command that readers look up most, whose table is therefore complete.
MAIN_COMMAND = "argosy app deploy"
#: The options in the table of each command, by the command's path.
OptionTables = dict[str, list[tuple[str, str]]]


def subcommands(context: click.Context, names: Iterable[str] | None = None) -> Iterator[click.Context]:
    """The commands directly below a group, without the hidden ones."""
    group = context.command
    if isinstance(group, click.Group):
        for name in group.list_commands(context) if names is None else names:
            command = group.get_command(context, name)
            if command is not None and not command.hidden:
                yield click.Context(command, context, name)


def option_records(context: click.Context) -> list[tuple[str, str]]:
    """Return the flags and the text of each option, as ``--help`` prints them."""
    records = [option.get_help_record(context) for option in context.command.params if isinstance(option, click.Option)]
    return list(filter(None, records))


def option_table(records: Iterable[tuple[str, str]]) -> Iterator[str]:
    """Yield a table of these options, unless there are none."""
    if rows := [(f"`{flags}`", prose(text)) for flags, text in records]:
        yield table(("option", "meaning"), rows)


def options_once(path: str, records: list[tuple[str, str]], tables: OptionTables) -> Iterator[str]:
    """Describe a command's options, but only name those that it shares with an earlier table.  Adds to ``tables``."""
    closest = max(tables, key=lambda earlier: len(set(tables[earlier]) & set(records)), default="")
    shared = [record for record in records if record in tables.get(closest, ())]
    if len(shared) < SHARED_OPTIONS_MIN or path == MAIN_COMMAND:
        shared = []
    tables[path] = [record for record in records if record not in shared]
    yield from option_table(tables[path])
    if shared:
        names = ", ".join(f"`{name}`" for flags, _ in shared for name in re.findall(r"--[\w-]+", flags))
        yield f"These options work as in [{closest}](#{anchor(closest)}): {names}."


def describe(context: click.Context, tables: OptionTables) -> Iterator[str]:
    """A command, and those below it."""
    command = context.command
    yield f"{'###' if context.parent is context.find_root() else '####'} {context.command_path}"
    records = option_records(context)
    own = [record for record in records if record not in COMMON_OPTIONS]
    common = [f"[{flags.split()[-1]}]" for flags, text in records if (flags, text) in COMMON_OPTIONS]
    pieces = [piece for piece in command.collect_usage_pieces(context) if piece != command.options_metavar]
    only_groups = isinstance(command, click.Group) and not command.params
    if (common or pieces) and not only_groups:  # Otherwise the headings say as much as the synopsis.
        yield f"`{' '.join([context.command_path, *common, *pieces])}`"
    yield from map(prose, inspect.cleandoc(command.help or "").split("\n\n"))
    yield from options_once(context.command_path, own, tables)
    for below in subcommands(context):
        yield from describe(below, tables)


def commands() -> Iterator[str]:
    """Every command of ``argosy``, in the order of its help, and the flags of ``etcd``."""
    root = click.Context(cli, info_name="argosy")
    yield "`argosy COMMAND --help` prints the same text. These options may stand before or after the command:"
    yield from option_table(option_records(root))
    variables = [f"`{option.envvar}` sets `{option.opts[0]}`" for option in cli.params if option.envvar]
    yield f"{'; '.join(variables)}. All commands have the same [exit statuses](hosts.md#exit-statuses)."
    yield "A command has these options if its synopsis names them:"
    yield from option_table(COMMON_OPTIONS)
    sections = {title: list(subcommands(root, names.split())) for title, names in SECTIONS.items()}
    links = {
        title: ", ".join(f"[{context.info_name}](#{anchor(context.command_path)})" for context in contexts)
        for title, contexts in sections.items()
    }
    yield table(("task", "commands"), links.items())
    tables: OptionTables = {}
    for title, contexts in sections.items():
        yield f"## {title}"
        for context in contexts:
            yield from describe(context, tables)
    yield "## The executable etcd"
    yield (
        "`etcd` runs the store alone, [for etcd's clients](compatibility.md). Each flag takes one or two dashes,\n"
        "and is also a variable: `--data-dir` is `ETCD_DATA_DIR`."
    )
    rows = [(f"`--{f.name}`", f.default and f"`{f.default}`", prose(f.meaning)) for f in etcd_flags.EFFECTIVE]
    yield table(("flag", "default", "meaning"), rows)
    yield "These flags have no effect, and the log says so. The `--experimental-` forms of flags are accepted too."
    yield table(("flags", "reason"), by_reason({f"--{f.name}": f.meaning for f in etcd_flags.HARMLESS}))
    yield "These are refused, unless they have their defaults:"
    yield table(("flags", "reason"), by_reason({f"--{f.name}": f.meaning for f in etcd_flags.REFUSED}))


# -- configuration -----------------------------------------------------------------------------


def configuration() -> Iterator[str]:
    """Every setting of a host."""
    yield (
        "Each setting is a flag of `argosy start` (`--data-dir`), a variable (`ARGOSY_DATA_DIR`) and a key of the\n"
        "TOML file that `--config` names (`data-dir`); the first of these that is set applies. The Debian package\n"
        "reads `/etc/argosy/host.toml`. `argosy check-config FILE` reports all errors in a file."
    )
    yield (
        "In a variable, commas separate the items of a list and the `KEY=VALUE` pairs of a table. A host that\n"
        "joins a cluster has [other defaults](../advanced/by-hand.md#more-hosts) for `data-dir` and `transport`."
    )
    defaults, rows = config.HostConfig(), []
    for setting in fields(config.HostConfig):
        key, default = setting.name.replace("_", "-"), getattr(defaults, setting.name)
        shown = f"`{json.dumps(default)}`" if default or default is False else ""
        rows.append((f"`{key}`", TOML_TYPES[config.KEYS[key]], shown, prose(setting.metadata["help"])))
    yield table(("key", "type", "default", "meaning"), rows)


# -- unit keys ---------------------------------------------------------------------------------


def listed(names: Iterable[str]) -> str:
    """Keys, sorted."""
    return " ".join(f"`{name}=`" for name in sorted(names))


def by_reason(reasons: Mapping[str, str]) -> list[tuple[str, str]]:
    """A row for each reason, with its keys."""
    grouped: dict[str, list[str]] = {}
    for key, reason in reasons.items():
        grouped.setdefault(reason, []).append(key)
    return [(listed(names), prose(reason)) for reason, names in grouped.items()]


def descriptions(section: str, names: Iterable[str]) -> Iterator[tuple[str, str]]:
    """Yield the keys that each part of the manual describes, with a link to it; raises if a key has no such part."""
    page = "containers.md" if section in ("Container", "Pod", *companion_keys.KEYS) else "units.md"
    _, *parts = re.split(r"^#+ (.*)$", (REFERENCE / page).read_text(), flags=re.M)
    texts = dict(zip(parts[::2], parts[1::2], strict=True))
    by_heading: dict[str, list[str]] = {}
    for name in sorted(names):
        condition = re.fullmatch(r"(?:Condition|Assert)(\w+)", name)
        pattern = rf"\b{condition[1]}\b" if condition else rf"[` ]{name}="
        heading = next((heading for heading in DESCRIBED_IN[section] if re.search(pattern, texts[heading])), None)
        if heading is None:
            raise LookupError(f"docs/reference/{page} must describe {name}= below {' or '.join(DESCRIBED_IN[section])}")
        by_heading.setdefault(heading, []).append(name)
    for heading, described in by_heading.items():
        yield listed(described), f"[{prose(heading)}]({page}#{anchor(heading)})"


def unit_keys() -> Iterator[str]:
    """Every key that the parser of unit files knows."""
    yield (
        "Every key that `argosy unit verify` knows; [units.md](units.md) has their meanings and defaults. All\n"
        "other keys are refused. Keys that start with `X-` belong to other programs and are ignored, except in\n"
        "[X-Fleet], where an unknown rule must not be lost."
    )
    supported: dict[str, Iterable[str]] = {
        **keys.KEYS,
        "Container": {*container_keys.KEYS, *container_keys.TRANSLATED} - container_keys.REFUSED.keys(),
        **companion_keys.KEYS,
        "Pod": pods.KEYS,
        "Timer": timer.KEYS["Timer"],
    }
    for section in sorted(supported, key=list(DESCRIBED_IN).index):
        yield f"## [{section}]"
        if section == "Timer":
            yield f"Of the keys of [Unit], a timer has {listed(timer.KEYS['Unit'])}."
        yield table(("keys", "described in"), descriptions(section, supported[section]))
    yield "## Keys that only systemd carries out"
    yield (
        "These keys of [Service] take effect where [systemd runs the units](units.md#systemd-as-the-supervisor).\n"
        "A unit with one of the following is placed only on such machines:"
    )
    yield listed(native.NEEDED)
    yield "The built-in supervisor runs a unit with the following keys, and **ignores** them:"
    yield listed(native.OPTIONAL)
    yield "## Accepted without effect"
    ignored = {"service or container": {**keys.IGNORED, "Container": container_keys.IGNORED}, "timer": timer.IGNORED}
    ignored |= {section.lower(): {section: reasons} for section, reasons in companion_keys.IGNORED.items()}
    ignored["pod"] = {"Pod": pods.IGNORED}
    rows = [
        (kind, f"[{section}]", *row)
        for kind, sections in ignored.items()
        for section, reasons in sections.items()
        for row in by_reason(reasons)
    ]
    yield table(("unit", "section", "keys", "why"), rows)
    yield "## Refused keys of Quadlet"
    refused = {"Container": container_keys.REFUSED, **companion_keys.REFUSED, "Pod": pods.REFUSED}
    refusals = [(f"[{section}]", *row) for section, reasons in refused.items() for row in by_reason(reasons)]
    yield table(("section", "keys", "why"), refusals)


# -- metrics -----------------------------------------------------------------------------------


def metrics() -> Iterator[str]:
    """Every metric, by the name that a query uses."""
    yield (
        "Every HTTP port serves these at `/metrics`. A histogram has the series `NAME_bucket`, `NAME_sum` and\n"
        "`NAME_count`. [deploy/](../../deploy/README.md) has alert rules and a dashboard that use them."
    )
    rows = [
        (f"`{name}{'_total' if kind == 'counter' else ''}`", kind, ", ".join(labels), prose(text))
        for kind, name, text, labels in CATALOGUE.values()
    ]
    yield table(("name", "type", "labels", "meaning"), rows)


def problems() -> Iterator[str]:
    """Every kind of problem, with its check and the delay of its alarm."""
    yield (
        "[`doctor`](../guides/troubleshooting.md) and the console show a problem at once. After its delay, it sends\n"
        "[a notification](../guides/alerts.md) and counts in the gauge `argosy_problems`."
    )
    rows = [(f"`{kind}`", f"`{row.check}`", f"{row.delay_s:g} s", row.when) for kind, row in KINDS.items()]
    yield table(("kind", "check", "delay", "reported when"), rows)
    yield "These kinds send no notification:"
    yield table(("kind", "why"), [(f"`{kind}`", row.exemption) for kind, row in KINDS.items() if row.exemption])
    yield "## Other failures"
    yield "Only `doctor`, `app status` and the console show these. Their ids begin with the name in the table."
    yield table(("name", "reported when"), [(f"`{name}`", when) for name, when in FAILURES.items()])
    yield "## Advice"
    yield "Advice follows the failures, in the order of what is at stake."
    ranked = sorted(ADVICE.items(), key=lambda item: item[1].cost)
    advice = [(f"`{name}`", row.cost.name.lower().replace("_", " "), row.when) for name, row in ranked]
    yield table(("name", "at stake", "given when"), advice)


def features() -> Iterator[str]:
    """What this version has added that needs more than one machine."""
    yield (
        "A release shares a cluster with the one before it. During [an upgrade](../guides/upgrading.md), a feature\n"
        "stays off until the machines that it needs have the new version. Machines that are off count, too.\n"
        "A command that needs the feature names the machines to upgrade."
    )
    if not FEATURES:
        yield f"Argosy {VERSION} has no such feature."
        return
    rows = [(feature.what, str(feature), feature.scope.value) for feature in FEATURES]
    yield table(("feature", "version", "needed on"), rows)


#: The rules of each running operation whose section lists them all.
RuleTables = dict[Kind, Mapping[Kind, Rule]]


def rule_tables(rules: Mapping[Kind, Rule]) -> Iterator[str]:
    """Yield a table for each scope of these rules."""
    by_rule: dict[Rule, list[Kind]] = {}
    for requested, rule in rules.items():
        by_rule.setdefault(rule, []).append(requested)
    effects = {Decision.REFUSE: "is refused", Decision.WAIT: "waits", Decision.CANCEL: "cancels it"}
    for scope in dict.fromkeys(rule.scope for rule in by_rule):
        rows = [(", ".join(by_rule[one]), effects[one.decision], one.reason) for one in by_rule if one.scope == scope]
        yield table((f"request for the same {scope}", "effect", "why"), rows)


def rules_once(running: Kind, rules: Mapping[Kind, Rule], complete: RuleTables) -> Iterator[str]:
    """Describe an operation's rules, but link to an earlier table that has most of them.  Adds to ``complete``."""
    closest = max(complete, key=lambda earlier: len(complete[earlier].items() & rules.items()), default=running)
    earlier = complete.get(closest, {})
    own = {requested: rule for requested, rule in rules.items() if earlier.get(requested) != rule}
    exceptions = [requested for requested, rule in earlier.items() if rules.get(requested) != rule]
    shared = len(rules) - len(own)
    if shared <= len(own) or len(exceptions) > 2 * shared:  # A link would be harder to read than the table.
        complete[running] = rules
        yield from rule_tables(rules)
        return
    link = f"The rules under [{closest.capitalize()}](#{anchor(closest)}) apply"
    yield f"{link}, except those for: {', '.join(exceptions)}." if exceptions else f"{link}."
    yield from rule_tables(own)


def operations() -> Iterator[str]:
    """Which operations may overlap, by the one that is running."""
    yield (
        "`argosy cluster operations` lists the long operations in progress. When you request another one, the cluster\n"
        "does one of four things, as the section of the running operation describes:"
    )
    yield (
        "- It lets both run.\n"
        "- It refuses the new one. The command changes nothing, exits with 1, and names the running operation.\n"
        f"- It lets the new one wait for up to {WAIT_S_MAX:g} s, and refuses it only then.\n"
        "- It cancels the running one, and begins the new one."
    )
    yield (
        "Whatever a section does not list is allowed. Operations that share no application, volume or unit never\n"
        "affect each other, except for reboot rounds."
    )
    harmless: dict[str, list[str]] = {}
    complete: RuleTables = {}
    for kind, row in TABLE.items():
        if not row.rules:
            harmless.setdefault(row.otherwise, []).append(f"**{kind}**: {row.description}")
            continue
        yield f"## {kind.capitalize()}"
        yield f"This is {row.description}."
        yield from rules_once(kind, row.rules, complete)
        yield row.otherwise
    yield "## Operations that allow everything"
    yield table(("running", "why"), [("<br>".join(kinds), reason) for reason, kinds in harmless.items()])


def programs() -> Iterator[str]:
    """The supported versions of the programs that hosts run."""
    yield (
        "`argosy machine add` warns of an unsupported version, and `argosy doctor` reports it. The machine\n"
        "still joins, and runs everything else. Supported versions that are not listed as tested have not been run."
    )
    rows = [(one.name, one.needed_for, one.supported, one.tested, one.otherwise) for one in PROGRAMS]
    yield table(("program", "needed for", "supported", "tested", "with another version"), rows)
    yield (
        "Ubuntu 22.04 has HAProxy 2.4, so it cannot run the ingress. Its restic 0.12 can share the repositories that\n"
        "are created after it has joined; that is tested with restic 0.11.\n"
        "Debian's lego lacks some DNS providers, among them Cloudflare.\n"
        "Replicated volumes are formatted without the features that e2fsprogs 1.46 does not know."
    )


def limits() -> Iterator[str]:
    """What a cluster can hold."""

    def rows(found: Iterable[Limit]) -> list[tuple[str, ...]]:
        return [(limit.what, f"{limit.most:,}", f"`{limit.name}`", limit.effect) for limit in found]

    header, counted = ("resource", "limit", "name", "at the limit"), [limit for limit, _ in counted_limits.COUNTED]
    yield (
        "When a cluster reaches a limit, the error or problem names it. Running units are not affected.\n"
        "Limits promise no speed: see [the measured sizes](../internals/large-fleets.md).\n"
        "[Unit files and commands](unit-limits.md) and [API clients](client-limits.md) have further limits."
    )
    yield "## Limits that `doctor` watches"
    yield f"`argosy doctor` warns when {WARNING_PERCENT}% of one of these is in use."
    yield table(header, rows(counted))
    yield (
        "The private network has these limits. The first is per machine, and `doctor` compares the sum over\n"
        "the machines that accept containers. The others apply to the default ranges, which you can widen.\n"
        "A cluster that has fallen back to [the last default range](../concepts/network.md) has only 256 subnets, and "
        "must be renumbered to get more."
    )
    yield table(header, rows(counted_limits.OF_NETWORK))
    yield (
        "Agents follow the store through watches at a voter: two for each network and service that they use.\n"
        "`doctor` also counts those that a voter would take over from a failed one.\n"
        "An agent leaves a full voter if another has room."
    )
    yield table(header, rows(limit for limit, _ in watches.OF_VOTERS))
    yield "`doctor` also warns of [a nearly full store, disk or storage](problems.md)."
    yield "## Other limits"
    refused = "the command is refused"
    others = [
        Limit("services_max", "services of one application", PARTS_MAX, refused),
        Limit("app_units_max", "units of one application, with all replicas", UNITS_MAX, refused),
        Limit("dependencies_max", "dependencies between units, counted per instance", DEPENDENCIES_MAX, refused),
        Limit("versions_bytes_max", "MiB of old versions of secrets", VERSIONS_BYTES_MAX // 2**20, refused),
        Limit("listed_max", "units that `unit list` shows", LISTED_MAX, "use the console, or name a unit"),
        Limit("log_sources_max", "logs that one command shows", LOG_SOURCES_MAX, "name fewer services or instances"),
        Limit("sends_max", "agents to which a voter sends layers or releases at once", SENDS_MAX, "the others wait"),
        Limit("members_max", "members of the replicated storage", MEMBERS_MAX, refused),
        Limit("followed_max", "services that one machine uses", FOLLOWED_MAX, "further names do not resolve there"),
        Limit(
            "forwards_max", "DNS queries that a machine forwards at once", FORWARDS_MAX, "further ones wait up to 4 s"
        ),
        Limit("forwards_per_client_max", "those of one application", FORWARDS_PER_CLIENT_MAX, "the same"),
        Limit("waiting_max", "unanswered DNS queries on a machine", WAITING_MAX, "further ones are dropped"),
        Limit("waiting_per_client_max", "those of one application", WAITING_PER_CLIENT_MAX, "the same"),
        Limit("keys_max", "entries in a service's `x-argosy.keys`, or a unit's `Keys=`", KEYS_MAX, refused),
        Limit("private_keys_max", "private keys of one service", PRIVATE_KEYS_MAX, "the plan warns of further ones"),
    ]
    yield table(header, rows(others))


def summary_lines(context: click.Context, path: str = "") -> Iterator[str]:
    """The lines of ``summaries.tsv`` for the commands below a group."""
    group = context.command
    if isinstance(group, click.Group):
        for name, summary in load_summaries(group, context).items():
            yield f"{path}{name}\t{summary}\n"
            command = group.get_command(context, name)
            assert command is not None
            yield from summary_lines(click.Context(command, context, name), f"{path}{name} ")


def pages() -> dict[Path, str]:
    """The text of each page."""
    return {
        REFERENCE / "commands.md": page("Commands", "the commands' help", commands()),
        REFERENCE / "configuration.md": page("Configuration of a host", "the fields of HostConfig", configuration()),
        REFERENCE / "unit-keys.md": page("Keys of unit files", "the parser's tables", unit_keys()),
        REFERENCE / "features.md": page("Features by version", "the table of features", features()),
        REFERENCE / "operations.md": page("Operations that overlap", "the table of conflicts", operations()),
        REFERENCE / "programs.md": page("Outside programs", "the table of programs", programs()),
        REFERENCE / "limits.md": page("What a cluster can hold", "the limits in the code", limits()),
        REFERENCE / "problems.md": page("Kinds of problems", "the table of kinds", problems()),
        REFERENCE / "metrics.md": page("Metrics", "the catalogue of metrics", metrics()),
        summaries.FILE: "".join(summary_lines(click.Context(cli))),
    }


if __name__ == "__main__":
    for path, text in pages().items():
        path.write_text(text)
