"""The reference and the quoted messages match the code, links lead somewhere, and every kept benchmark run is cited."""

from __future__ import annotations

import ast
import re
import subprocess
import tomllib
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import pytest

from argosy_core.rules.conflicts import Decision, Kind, Rule
from argosy_core.rules.version import VERSION
from docs.generate_reference import OptionTables, anchor, descriptions, options_once, pages, prose, rules_once, table

from .test_tidy import PACKAGES, ROOT

PAGES = sorted(
    [*ROOT.glob("*.md"), ROOT / "bench" / "README.md", ROOT / "tests" / "README.md"]
    + [page for folder in ("docs", "deploy", "examples") for page in (ROOT / folder).rglob("*.md")]
)
MEASUREMENTS = [ROOT / "docs" / "internals" / name for name in ("performance.md", "large-fleets.md")]


def without_blocks(page: Path) -> str:
    """A page without its blocks of code."""
    return re.sub(r"^```.*?^```", "", page.read_text(), flags=re.M | re.S)


def links(page: Path) -> Iterator[tuple[Path, str]]:
    """The file and the anchor of each link into the repository."""
    for target in re.findall(r"\]\((?!https?:)([^)\s]+)\)", without_blocks(page)):
        name, _, fragment = target.partition("#")
        yield (page.parent / name if name else page), fragment


def exists(path: Path, fragment: str) -> bool:
    """Whether a link has a target."""
    if not fragment or not path.exists():
        return path.exists()
    return fragment in map(anchor, re.findall(r"^#+ (.*)$", without_blocks(path), re.M))


def test_the_reference_matches_the_code() -> None:
    generated = pages()
    assert {page: page.read_text() for page in generated} == generated, "run `make reference`"


def test_a_unit_key_without_a_description_is_an_error() -> None:
    with pytest.raises(LookupError, match="Undescribed="):
        list(descriptions("X-Argosy", ["Port", "Undescribed"]))


def test_help_texts_are_not_read_as_markdown() -> None:
    assert prose("backup@* or\n  <none>, `a*b`") == r"backup@\* or \<none>, `a*b`"
    assert table(["option"], [["voter|agent"]]).endswith(r"| voter\|agent |")


def test_options_are_linked_only_to_a_table_with_the_same_description() -> None:
    shared = [(f"--{name} TEXT", "Shared.") for name in "abcd"]
    tables: OptionTables = {}
    list(options_once("app deploy", [*shared, ("--name", "One meaning.")], tables))
    for path in ("app plan", "app convert"):
        own, link = options_once(path, [*shared, ("--name", "Another meaning.")], tables)
        assert "Another meaning." in own and "Shared." not in own
        assert link.endswith("(#app-deploy): `--a`, `--b`, `--c`, `--d`.")


def test_a_link_to_the_rules_of_another_operation_names_every_difference() -> None:
    busy, gone = Rule(Decision.REFUSE, "Busy."), Rule(Decision.CANCEL, "Gone.")
    shared = {Kind.START: busy, Kind.STOP: busy}
    complete = {Kind.DEPLOYMENT: shared | {Kind.CLONE: busy, Kind.REMOVAL: busy}}
    link, own = rules_once(Kind.REHEARSAL, shared | {Kind.REMOVAL: gone}, complete)
    assert link == "The rules under [Deployment](#deployment) apply, except those for: clone, removal."
    assert own.splitlines()[2:] == ["| removal | cancels it | Gone. |"]
    assert list(complete) == [Kind.DEPLOYMENT]


def test_every_link_has_a_target() -> None:
    broken = [(page, *link) for page in PAGES for link in links(page) if not exists(*link)]
    assert not broken


def test_every_page_that_code_or_configuration_names_exists() -> None:
    search = ["git", "grep", "-IoE", r"docs/[a-zA-Z0-9/_-]+\.md(#[a-z0-9-]+)?", "--", ":!bench/results"]
    mentions = subprocess.run(search, cwd=ROOT, capture_output=True, text=True, check=True).stdout.splitlines()
    broken = []
    for mention in mentions:
        name, _, fragment = mention.rpartition(":")[2].partition("#")
        if not exists(ROOT / name, fragment):
            broken.append(mention)
    assert not broken


def test_every_page_is_linked_from_another() -> None:
    linked = {path.resolve() for page in PAGES for path, _ in links(page) if path != page}
    assert not set((ROOT / "docs").rglob("*.md")) - linked


def test_every_committed_benchmark_run_is_cited() -> None:
    listing = subprocess.run(["git", "ls-files", "bench/results"], cwd=ROOT, capture_output=True, text=True, check=True)
    cited = {path.stem for page in MEASUREMENTS for path, _ in links(page)}
    kept = {Path(name).stem for name in listing.stdout.split()}
    assert not kept - cited
    assert not {name for name in kept if name[0].isdigit()}, "name a result after its benchmark, not its date"


def test_every_section_of_measurements_names_a_version() -> None:
    sections = [section for page in MEASUREMENTS for section in re.split(r"\n##+ ", page.read_text())[1:]]
    without = {section.splitlines()[0] for section in sections if not re.search(r"\b0\.\d+\.0\b", section)}
    assert without == {"Method and hardware", "Limits of large fleets", "What the simulated machines leave out"}


def test_a_link_to_a_result_names_the_version_that_it_has_measured() -> None:
    for page in MEASUREMENTS:
        for text, target in re.findall(r"\[([^]]*)\]\(([^)]*/bench/results/[^)]*)\)", page.read_text()):
            assert f"\n- Argosy: {text}, " in (page.parent / target).read_text(), target


def test_the_guide_for_workstations_names_every_installed_command() -> None:
    commands = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["scripts"]
    guide = (ROOT / "docs" / "guides" / "workstation.md").read_text()
    assert not [command for command in commands if f"`{command}`" not in guide]


def test_the_index_has_every_page() -> None:
    linked = {path.resolve() for path, _ in links(ROOT / "docs" / "README.md")}
    assert not {page for page in (ROOT / "docs").glob("*/*.md") if page.parent.name != "decisions"} - linked


def test_the_source_files_that_a_page_names_exist() -> None:
    source = re.compile(rf"`((?:{'|'.join(PACKAGES)})/(?:[\w/]+(?:\.py|\.js|/))?)`")
    named = {(str(page.relative_to(ROOT)), path) for page in PAGES for path in source.findall(page.read_text())}
    assert named and not [(page, path) for page, path in sorted(named) if not (ROOT / path).exists()]


def test_the_index_of_decisions_lists_each_subject_by_its_title() -> None:
    folder = ROOT / "docs" / "decisions"
    listed = re.findall(r"^- \[(.*)\]\((.*)\)$", (folder / "README.md").read_text(), re.M)
    titles = [(page.read_text().splitlines()[0].removeprefix("# "), page.name) for page in folder.glob("*.md")]
    titles.remove(("Decisions", "README.md"))
    assert sorted(listed) == sorted(titles)


def test_a_decision_is_cited_by_its_section() -> None:
    by_number = r"[Dd]ecisions?[ /][0-9]+"
    whole_page = r"decisions/[a-z-]+\.md([^#]|$)"
    search = ["git", "grep", "-InE", "-e", by_number, "-e", whole_page, "--", ":!bench/results"]
    found = subprocess.run(search, cwd=ROOT, capture_output=True, text=True, check=False)
    assert not found.stdout + found.stderr


@pytest.mark.parametrize("page", sorted((ROOT / "docs" / "decisions").glob("*.md")), ids=lambda page: page.stem)
def test_each_decision_has_its_own_anchor_on_the_page_of_a_subject(page: Path) -> None:
    anchors = [anchor(heading) for heading in re.findall(r"^#+ (.*)$", without_blocks(page), re.M)]
    assert len(anchors) == len(set(anchors))
    assert not page.name[0].isdigit(), "make it a section of its subject's page"


def sections_of_versions(texts: dict[str, str]) -> list[tuple[str, str]]:
    """Return the page and the title of each section about a version's upgrade or downgrade. A title may be in bold."""
    title = r"^(?:#+ |\*\*)((?:From|(?:Up|Down)grad\w+ (?:to|from)) \d+\.\d+\.\d+(?: to \d+\.\d+\.\d+)?)"
    return [(page, found) for page, text in texts.items() for found in re.findall(title, text, re.M)]


def released_versions() -> list[str]:
    """Return this version and all earlier ones, the newest first."""
    released = re.findall(r"^## (\d+\.\d+\.\d+)$", (ROOT / "CHANGELOG.md").read_text(), re.M)
    return list(dict.fromkeys([VERSION, *released]))


def test_only_this_release_has_sections_on_its_upgrade_and_downgrade() -> None:
    previous = released_versions()[1]
    titles = [f"From {previous} to {VERSION}", f"Downgrading to {previous}"]
    found = sections_of_versions({str(page.relative_to(ROOT)): without_blocks(page) for page in PAGES})
    assert found == [("docs/guides/upgrading.md", title) for title in titles]


def test_the_guide_to_upgrades_lists_the_earlier_versions_in_order() -> None:
    section = (ROOT / "docs" / "guides" / "upgrading.md").read_text().partition("\n## Earlier versions\n")[2]
    rows = re.findall(r"^\| (\d+\.\d+\.\d+) \|", section, re.M)
    assert rows and rows[::-1] == released_versions()[2:]


def test_a_second_section_of_a_version_is_noticed() -> None:
    texts = {"a.md": "## From 0.9.0 to 0.10.0\n\nFrom 0.9.0 on, it works.", "b.md": "**Downgrades to 0.9.0.** Wait."}
    assert sections_of_versions(texts) == [("a.md", "From 0.9.0 to 0.10.0"), ("b.md", "Downgrades to 0.9.0")]


def quoted_messages(page: Path) -> Iterator[str]:
    """Yield what a page quotes in the first column of its troubleshooting tables."""
    for rows in re.findall(r"^\| (?:message|symptom) \|.*\n((?:\|.*\n)+)", page.read_text(), re.M):
        for row in rows.splitlines():
            yield from re.findall(r"`([^`]+)`", row.split("|")[1])


@cache
def with_joined_strings(source: str) -> str:
    """Return a module's text with each string on one line, so that a search finds words across a line break."""
    return re.sub(r'"\n +f?"', "", source)


def string_literals(source: str) -> str:
    """Return the strings of a module, one on each line.  Docstrings are left out, and so are the fields of f-strings."""
    nodes = list(ast.walk(ast.parse(source)))
    docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
    constants = [node.value for node in nodes if isinstance(node, ast.Constant) and node not in docstrings]
    return "\n".join(value for value in constants if isinstance(value, str))


def contains_message(source: str, message: str) -> bool:
    """Whether a module's strings have all fixed parts of a message.  Words in capitals and ``...`` are placeholders."""
    parts = [part.strip() for part in re.split(r"\.\.\.|\b[A-Z]{2,}\b", message)]
    if not all(part in with_joined_strings(source) for part in parts):
        return False  # This saves parsing nearly every module.
    literals = string_literals(source)
    return all(part in literals for part in parts)


def test_the_messages_in_troubleshooting_tables_exist() -> None:
    sources = [path.read_text() for package in PACKAGES for path in sorted((ROOT / package).rglob("*.py"))]
    quoted = [(page.name, message) for page in PAGES for message in quoted_messages(page)]
    missing = [
        (name, message) for name, message in quoted if not any(contains_message(source, message) for source in sources)
    ]
    assert quoted and not missing


def test_a_reworded_message_is_noticed() -> None:
    source = '"""The disk is full."""\nfail(f"the volume {name} is "\n    "on a lost machine")  # it is gone'
    assert contains_message(source, "the volume NAME is on a lost ...")
    assert not contains_message(source, "the machine NAME is lost")
    assert not contains_message(source, "The disk is full")
    assert not contains_message(source, "it is gone")
