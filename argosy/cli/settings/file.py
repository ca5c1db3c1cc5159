"""The file of settings, in YAML.

The type of a setting decides how its text is read, so YAML 1.1 turns neither ``no`` into false nor ``3:00`` into 180.
An error never quotes a value, because that may be a credential in the wrong place.
"""

from __future__ import annotations

import re

import yaml
from msgspec import Struct, inspect

from argosy_core.rules.settings.model import Settings
from argosy_core.rules.settings.spelling import Shape, document_of, fields_of, read_number, shape_of, write_number
from argosy_core.rules.unitfile import syntax
from kernel.util.documents import dump_yaml

#: The most bytes of a file, and the most values that it may have once its aliases are expanded.
FILE_BYTES_MAX = 4 * 1024 * 1024
_VALUES_MAX = 500_000
_HEADER = "# The settings of an Argosy cluster, for 'argosy cluster apply'. Secrets appear by name only.\n"
_SYNTAX = "indent with spaces, and put quotes around a value that begins with * or contains ': '"
_NULL = ("", "~", "null", "Null", "NULL")
_STANDARD_TAG = re.compile(r"tag:yaml\.org,2002:(str|seq|map|int|float|bool)")
_KEY = re.compile(r"[\w-]{1,40}")


class SettingsFileError(ValueError):
    """A file is invalid.  The message begins with the line, if there is one."""


def dump(settings: Settings) -> str:
    """Return the text of the file.  Equal settings have equal texts."""
    return _HEADER + dump_yaml(document_of(settings))


def load(text: str) -> Settings:
    """Parse a file; raises :class:`SettingsFileError`."""
    try:
        return _Reader().section(_compose(text), Settings, "")
    except RecursionError:
        raise SettingsFileError("it is nested too deeply, or an alias refers to itself") from None
    except SettingsFileError as error:
        if (position := text.find("\N{NO-BREAK SPACE}")) < 0:
            raise
        line = text.count("\n", 0, position) + 1
        hint = f"line {line} has a no-break space (U+00A0), which YAML does not take for a space"
        raise SettingsFileError(f"{error}; {hint}") from None


def _compose(text: str) -> yaml.Node:
    try:
        root: yaml.Node | None = yaml.compose(text, yaml.BaseLoader)
    except yaml.MarkedYAMLError as error:
        line = error.problem_mark.line + 1 if error.problem_mark is not None else 1
        cause = ", ".join(filter(None, (error.context, error.problem)))
        raise SettingsFileError(f"line {line}: invalid YAML: {cause}; {_SYNTAX}") from None
    except yaml.reader.ReaderError as error:
        line = text.count("\n", 0, error.position) + 1
        raise SettingsFileError(f"line {line}: YAML does not allow the character U+{error.character:04X}") from None
    except ValueError, OverflowError:
        raise SettingsFileError("an escape sequence stands for no character") from None
    if root is None:
        raise SettingsFileError("it has no settings; 'argosy cluster export' writes a file to start from")
    return root


def _error(node: yaml.Node, path: str, problem: str) -> SettingsFileError:
    return SettingsFileError(": ".join(filter(None, (f"line {node.start_mark.line + 1}", path, problem))))


class _Reader:
    """Converts the nodes of a document to the types of the model."""

    def __init__(self) -> None:
        self._values = 0

    def _visit(self, node: yaml.Node, path: str) -> None:
        self._values += 1
        if self._values > _VALUES_MAX:
            raise _error(node, path, f"values_max: a file has at most {_VALUES_MAX} values, counting those of aliases")
        if not _STANDARD_TAG.fullmatch(node.tag):
            raise _error(node, path, "tags are not supported; put quotes around a value that begins with !")

    def section[S: Struct](self, node: yaml.Node, section: type[S], path: str) -> S:
        """Read a mapping whose keys are fixed."""
        fields = {field.encode_name: field for field in fields_of(section)}
        values = {}
        for name, (key, value) in self._pairs(node, path).items():
            if name not in fields:
                shown = f" {name}{syntax.nearest(name, set(fields))}" if _KEY.fullmatch(name) else ""
                raise _error(key, path, f"unknown key{shown}; the keys are {', '.join(fields)}")
            values[fields[name].name] = self._value(value, shape_of(fields[name].type), f"{path}.{name}".lstrip("."))
        for name, field in fields.items():
            if field.required and field.name not in values:
                raise _error(node, path, f"{name} is required")
        return section(**values)

    def _pairs(self, node: yaml.Node, path: str) -> dict[str, tuple[yaml.ScalarNode, yaml.Node]]:
        """Return the nodes of each key and its value, including those that ``<<`` merges."""
        self._visit(node, path)
        if not isinstance(node, yaml.MappingNode):
            raise _error(node, path, "expected a mapping of keys to values")
        pairs: dict[str, tuple[yaml.ScalarNode, yaml.Node]] = {}
        for key, value in node.value:
            self._visit(key, path)
            if not isinstance(key, yaml.ScalarNode) or not key.value:
                raise _error(key, path, "expected a name as the key")
            if key.value in pairs:
                raise _error(key, path, f"line {pairs[key.value][0].start_mark.line + 1} has the same key")
            pairs[key.value] = key, value
        if "<<" in pairs and pairs["<<"][0].style is None:
            _, bases = pairs.pop("<<")
            for base in bases.value if isinstance(bases, yaml.SequenceNode) else [bases]:
                pairs = self._pairs(base, path) | pairs
        return pairs

    def _value(self, node: yaml.Node, shape: Shape, path: str) -> object:
        self._visit(node, path)
        kind = shape.type
        if isinstance(node, yaml.ScalarNode) and node.style is None and node.value in _NULL:
            empty = {
                inspect.StructType: "{}",
                inspect.DictType: "{}",
                inspect.VarTupleType: "[]",
                inspect.StrType: "''",
            }
            remedy = f", or write {empty[type(kind)]} for an empty one" if type(kind) in empty else ""
            raise _error(node, path, f"the value is missing; remove the key to leave the setting alone{remedy}")
        if isinstance(kind, inspect.UnionType):  # a command, as one string or as a list
            kind = kind.types[1] if isinstance(node, yaml.SequenceNode) else kind.types[0]
        if isinstance(kind, inspect.StructType):
            return self.section(node, kind.cls, path)
        if isinstance(kind, inspect.DictType):
            keys = shape_of(kind.key_type)
            values = shape_of(kind.value_type)
            pairs = self._pairs(node, path).items()
            return {
                self._value(key, keys, path): self._value(item, values, f"{path}.{name}") for name, (key, item) in pairs
            }
        if isinstance(kind, inspect.VarTupleType):
            if not isinstance(node, yaml.SequenceNode):
                raise _error(node, path, "expected a list, such as [first, second]")
            return tuple(self._value(item, shape_of(kind.item_type), path) for item in node.value)
        if not isinstance(node, yaml.ScalarNode):
            raise _error(node, path, "expected a single value; put quotes around text with ': ' or brackets")
        try:
            return _scalar(node.value, shape._replace(type=kind))
        except ValueError as error:
            raise _error(node, path, str(error)) from None


def _scalar(text: str, shape: Shape) -> object:
    kind = shape.type
    if isinstance(kind, inspect.BoolType):
        try:
            return syntax.boolean(text)
        except ValueError:
            raise ValueError("expected true or false") from None
    if isinstance(kind, inspect.IntType | inspect.FloatType):
        number = read_number(text, shape.unit)
        least = kind.ge or 0
        most = kind.le or 2**31
        if not least <= number <= most:
            raise ValueError(f"expected from {write_number(least, shape.unit)} to {write_number(most, shape.unit)}")
        if isinstance(kind, inspect.IntType) and number % 1:
            raise ValueError("expected whole seconds")
        return int(number) if isinstance(kind, inspect.IntType) else float(number)
    if isinstance(kind, inspect.EnumType | inspect.LiteralType):
        choices = {str(choice): choice for choice in (kind.cls if isinstance(kind, inspect.EnumType) else kind.values)}
        if text not in choices:
            raise ValueError(f"expected one of {', '.join(choices)}")
        return choices[text]
    if isinstance(kind, inspect.StrType) and kind.pattern and not re.search(kind.pattern, text):
        raise ValueError(f"expected {shape.description}")
    if re.search("[\0\ud800-\udfff]", text):
        raise ValueError("an escape sequence stands for a NUL character or for half of a character")
    return text
