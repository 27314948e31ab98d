"""Describes and copies a server, whatever its fields contain. This file belongs to the kit."""

import io
import json
import pickle
import re
import sys
from collections import deque
from enum import Enum
from functools import cache
from types import CellType, CodeType, FunctionType, MemberDescriptorType, ModuleType
from typing import Any

from raftkit import Config, Membership

# Fields with this prefix do not affect what a core does, so explorations ignore them.
IGNORED_PREFIX = "debug_"
PLAIN_TYPES = {int, bool, float, type(None)}
# Objects from these modules belong to the process, and are not a server's state.
RESOURCE_MODULES = {"logging", "_io", "tempfile", "_thread"}
# It differs from one process to the next.
ADDRESS = re.compile(r" at 0x[0-9a-fA-F]+")
# A report shows this much of a string or of bytes.
MAX_SHOWN = 24


@cache
def is_resource(kind: type) -> bool:
    # It may hold the chunks of a snapshot.
    if kind is io.BytesIO:
        return False
    return kind is ModuleType or any(base.__module__ in RESOURCE_MODULES for base in kind.__mro__)


@cache
def slots(kind: type) -> list[str]:
    members = [
        item for base in kind.__mro__ if "__slots__" in vars(base) for item in vars(base).items()
    ]
    return [name for name, member in members if isinstance(member, MemberDescriptorType)]


@cache
def constants() -> dict[int, object]:
    """Return the globals and class attributes of raft.py by ID. Code may compare them with `is`."""
    values = list(vars(sys.modules["raft"]).values())
    classes = [value for value in values if isinstance(value, type)]
    values += [value for kind in classes for value in vars(kind).values()]
    return {id(value): value for value in values if type(value) not in PLAIN_TYPES}


def describe_fields(value: Any, brief: bool, owners: tuple[int, ...] = ()) -> dict[str, str]:
    """Describe the attributes that are an object's state."""
    fields = getattr(value, "__dict__", {})
    if names := slots(value.__class__):
        fields = fields | {name: getattr(value, name, None) for name in names}
    owners += (id(value),)
    return {
        name: repr(item) if type(item) in PLAIN_TYPES else describe(item, brief, owners)
        for name, item in (fields.items() if brief else sorted(fields.items()))
        if not name.startswith(IGNORED_PREFIX) and type(item) not in (Config, Membership)
    }


def describe(value: Any, brief: bool = True, owners: tuple[int, ...] = ()) -> str:
    """Like `repr`, but equal values give equal texts. `owners` are the IDs of what contains it."""
    kind: type = type(value)
    if kind in PLAIN_TYPES:
        return repr(value)
    if isinstance(value, Enum):
        return f"{kind.__name__}.{value.name}"
    if isinstance(value, (str, bytes, bytearray)):
        if brief and len(value) > MAX_SHOWN:
            return describe(value[:MAX_SHOWN]) + "…"
        if isinstance(value, str):
            return json.dumps(value)
        return 'b"' + repr(bytes(value))[2:-1].replace('"', '\\"') + '"' if brief else value.hex()
    if kind is io.BytesIO and not value.closed:
        return f"BytesIO({describe(value.getvalue(), brief)})"
    if id(value) in owners:
        return "..."

    inner = (*owners, id(value))
    if isinstance(value, (list, tuple, deque, set, frozenset)):
        items = [describe(item, brief, inner) for item in value]
        if isinstance(value, (set, frozenset)):
            return "{" + ", ".join(sorted(items)) + "}" if items else "set()"
        if isinstance(value, tuple):
            return f"({items[0]},)" if len(items) == 1 else f"({', '.join(items)})"
        return f"[{', '.join(items)}]"
    if isinstance(value, dict):
        items = [
            ": ".join([describe(half, brief, inner) for half in pair]) for pair in value.items()
        ]
        return "{" + ", ".join(sorted(items)) + "}"

    if callable(value) or is_resource(kind):
        return f"<{kind.__name__} {getattr(value, '__name__', 'object')}>"
    if hasattr(value, "__dict__") or slots(kind):
        fields = describe_fields(value, brief, owners)
        return f"{kind.__name__}({', '.join(map('='.join, fields.items()))})"
    if kind is object and id(value) in constants():
        return f"<object {list(constants()).index(id(value))}>"
    return ADDRESS.sub("", repr(value))


# What a server and its copy have in common, by ID.
SHARED: dict[int, object] = {}


@cache
def is_shared(kind: type) -> bool:
    return is_resource(kind) or issubclass(kind, (type, CodeType))


class Saver(pickle.Pickler):
    def persistent_id(self, value: Any) -> int | None:
        kind: type = type(value)
        if is_shared(kind):
            SHARED[id(value)] = value
        return id(value) if id(value) in SHARED else None

    def reducer_override(self, value: Any) -> Any:
        kind: type = type(value)
        # A lambda that refers to the server must refer to the copy.
        if kind is FunctionType and "<" in value.__qualname__:
            SHARED[id(value.__globals__)] = value.__globals__
            parts = (value.__code__, value.__globals__, None, value.__defaults__, value.__closure__)
            return FunctionType, parts, (vars(value), {"__kwdefaults__": value.__kwdefaults__})
        if kind is CellType:
            return CellType, (), (None, {"cell_contents": value.cell_contents})
        return NotImplemented


class Loader(pickle.Unpickler):
    def persistent_load(self, key: int) -> object:
        return SHARED[key]


def copy(core: object) -> Any:
    """Copy a server. If this raises an exception, the kit replays the server's inputs instead."""
    SHARED.clear()
    SHARED.update(constants())
    data = io.BytesIO()
    Saver(data).dump(core)
    data.seek(0)
    return Loader(data).load()
