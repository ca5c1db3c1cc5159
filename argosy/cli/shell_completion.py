"""Adapts click's shell completion; imported only when a shell asks for it.

Click's script for bash passes COMP_WORDS, which bash also splits at ``@``, ``:`` and ``=``.  That breaks ``api@1`` and
``--endpoint HOST:PORT``, so this script passes the line.
"""

from __future__ import annotations

import io
import os
import re
import sys

from click.shell_completion import (
    BashComplete,
    CompletionItem,
    FishComplete,
    ShellComplete,
    ZshComplete,
    add_completion_class,
    split_arg_string,
)

from .usage import summaries

#: Set by the script: the line up to the cursor, and the part of its last word that bash will replace.
_LINE = "ARGOSY_COMPLETE_LINE"
_TAIL = "ARGOSY_COMPLETE_TAIL"
_SCRIPT = f"""\
%(complete_func)s() {{
    local type value line="${{COMP_LINE:0:COMP_POINT}}" tail="$2"
    if [[ -z $COMP_LINE ]]; then  # another function has called this one, with words only
        tail="${{COMP_WORDS[COMP_CWORD]}}"
        line="${{COMP_WORDS[*]:0:COMP_CWORD}} $tail"
    fi
    COMPREPLY=()
    while IFS=, read -r type value; do
        case $type in
            plain) COMPREPLY+=("$value") ;;
            dir) compopt -o dirnames ;;
            file) compopt -o default ;;
        esac
    done < <({_LINE}="$line" {_TAIL}="$tail" \\
        %(complete_var)s=bash_complete "${{1/#\\~\\//$HOME/}}" 2>/dev/null)
}}

complete -o nosort -F %(complete_func)s %(prog_name)s
"""


class _StoredNames(ShellComplete):
    """Completes the name of a command without importing its group."""

    def get_completions(self, args: list[str], incomplete: str) -> list[CompletionItem[str]]:
        """Return the words that can follow ``args`` and begin with ``incomplete``."""
        commands = summaries.commands_of(args)
        if not commands or incomplete.startswith("-"):
            return super().get_completions(args, incomplete)
        return [CompletionItem(name, help=text) for name, text in commands.items() if name.startswith(incomplete)]


class _Zsh(_StoredNames, ZshComplete):
    """Completion for zsh."""


class _Fish(_StoredNames, FishComplete):
    """Completion for fish."""


class _Bash(_StoredNames, BashComplete):
    """Falls back to click's behaviour for a script that an earlier version has installed."""

    source_template = _SCRIPT

    def complete(self) -> str:
        """A line for each completion: its type, and the text that replaces the tail."""
        if _LINE not in os.environ:
            return super().complete()
        line = os.environ[_LINE]
        tail = os.environ.get(_TAIL, "")
        *words, last = split_arg_string(line + "\0")  # the mark keeps an empty last word
        last = last.removesuffix("\0")
        typed = last.partition("=")[2] if last.startswith("-") and "=" in last else last
        is_quoted = line.removesuffix(tail).endswith(("'", '"'))
        kept = max(0, len(typed) - len(tail if is_quoted else "".join(split_arg_string(tail))))
        lines = []
        for item in self.get_completions(words[1:], last):
            text = str(item.value)[kept:]
            lines.append(f"{item.type},{text if is_quoted else _escaped(text)}")
        return "\n".join(lines)


def _escaped(text: str) -> str:
    return re.sub(r"[^\w./:@+=-]", r"\\\g<0>", text)


def prepare() -> None:
    """Install these classes, and discard messages, which would land in the middle of the prompt."""
    for shell in (_Bash, _Fish, _Zsh):
        add_completion_class(shell)
    sys.stderr = io.StringIO()
