"""Describes and copies a server, whatever its fields contain. This file belongs to the kit."""

import io
import json
import pickle
import re
import sys
from collections import deque
from enum import Enum
from functools import cache
from types import CellType, FunctionType, MemberDescriptorType, ModuleType
from typing import Any

from raftkit import Config, Membership

# Fields with this prefix do not affect what a core does, so explorations ignore them.
IGNORED_PREFIX = "debug_"
PLAIN_TYPES = {int, bool, float, type(None)}
# Objects from these modules belong to the process, and are not a server's state.
RESOURCE_MODULES = {"logging", "_io", "tempfile", "threading", "_thread"}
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
def constants() -> dict[int, tuple[str, object]]:
    """Return the globals and class attributes of raft.py by ID. Code may compare them with `is`."""
    named = list(vars(sys.modules["raft"]).items())
    classes = [value for _, value in named if isinstance(value, type)]
    named += [item for kind in classes for item in vars(kind).items()]
    return {id(value): (name, value) for name, value in named}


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
        return constants()[id(value)][0]
    return ADDRESS.sub("", repr(value))


# The objects of the server that is being copied, so that its copy can refer to them.
SHARED: list[Any] = []


def shared(position: int) -> object:
    return SHARED[position]


def new_function(position: int, defaults: Any, closure: Any) -> FunctionType:
    original = SHARED[position]
    return FunctionType(
        original.__code__, original.__globals__, original.__name__, defaults, closure
    )


def new_cell() -> CellType:
    return CellType()


class Copier(pickle.Pickler):
    def reducer_override(self, value: Any) -> Any:
        kind: type = type(value)
        if kind is type or (kind is FunctionType and value.__module__ == __name__):
            return NotImplemented
        position = len(SHARED)
        SHARED.append(value)
        if id(value) in constants() or is_resource(kind):
            return shared, (position,)

        # A lambda that refers to the server must refer to the copy.
        if kind is FunctionType and "<" in value.__qualname__:
            state = (vars(value), {"__kwdefaults__": value.__kwdefaults__})
            return new_function, (position, value.__defaults__, value.__closure__), state
        if kind is CellType:
            return new_cell, (), (None, {"cell_contents": value.cell_contents})
        return NotImplemented


def copy(core: object) -> Any:
    """Copy a server. If this raises an exception, the kit replays the server's inputs instead."""
    SHARED.clear()
    data = io.BytesIO()
    Copier(data).dump(core)
    return pickle.loads(data.getvalue())
