"""The pages of the manual whose commands are checked."""

from __future__ import annotations

from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
#: The README and the hand-written pages; a generated page begins with a comment.
PAGES = [
    page
    for page in (ROOT / "README.md", *sorted((ROOT / "docs").rglob("*.md")))
    if page.parent.name != "decisions" and not page.read_text().startswith("<!--")
]
