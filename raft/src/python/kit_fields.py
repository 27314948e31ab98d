"""Describes and copies a server, whatever its fields contain. This file belongs to the kit."""

import io
import json
import pickle
import re
import sys
from binascii import crc32
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from enum import Enum
from functools import cache
from types import (
    CellType,
    CodeType,
    FunctionType,
    MappingProxyType,
    MemberDescriptorType,
    ModuleType,
)
from typing import Any
from weakref import ProxyTypes

from raftkit import Config, Membership

# Fields with this prefix do not affect what a core does, so explorations ignore them.
IGNORED_PREFIX = "debug_"
PLAIN_TYPES = {int, bool, float, type(None)}
VIEW_TYPES: set[type] = {type({}.keys()), type({}.values()), type({}.items())}
# Objects from these modules belong to the process, and are not a server's state.
RESOURCE_MODULES = {"logging", "_io", "tempfile", "_thread"}
# It differs from one process to the next.
ADDRESS = re.compile(r" at 0x[0-9a-fA-F]+")
# A report shows this much of a string or of bytes.
MAX_SHOWN = 24
# A value that is nested more deeply, as every cycle is, is described as a list of its objects.
MAX_DEPTH = 10
# Each round tells apart the objects that differ one reference further away.
CHECKSUM_ROUNDS = 4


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


def state_of(value: Any, brief: bool) -> list[tuple[str, Any]]:
    """Return the attributes that are an object's state."""
    fields = getattr(value, "__dict__", {})
    if names := slots(value.__class__):
        fields = fields | {name: getattr(value, name, None) for name in names}
    return [
        (name, item)
        for name, item in (fields.items() if brief else sorted(fields.items()))
        if not name.startswith(IGNORED_PREFIX) and type(item) not in (Config, Membership)
    ]


def outline(value: Any, brief: bool, inner: Callable[[Any], str]) -> str:
    """Describe one object. `inner` describes those that it refers to."""
    kind: type = type(value)
    if kind in PLAIN_TYPES:
        return repr(value)
    if isinstance(value, Enum):
        return f"{kind.__name__}.{value.name}"
    if isinstance(value, (str, bytes, bytearray)):
        if brief and len(value) > MAX_SHOWN:
            return outline(value[:MAX_SHOWN], brief, inner) + "…"
        if isinstance(value, str):
            return json.dumps(value)
        return 'b"' + repr(bytes(value))[2:-1].replace('"', '\\"') + '"' if brief else value.hex()
    if kind is io.BytesIO and not value.closed:
        return f"BytesIO({outline(value.getvalue(), brief, inner)})"

    if isinstance(value, (list, tuple, deque, set, frozenset)):
        items = [repr(item) if type(item) in PLAIN_TYPES else inner(item) for item in value]
        if isinstance(value, (set, frozenset)):
            return "{" + ", ".join(sorted(items)) + "}" if items else "set()"
        if isinstance(value, tuple):
            return f"({items[0]},)" if len(items) == 1 else f"({', '.join(items)})"
        return f"[{', '.join(items)}]"
    if kind in VIEW_TYPES:
        return outline(value.mapping, brief, inner)
    if isinstance(value, (dict, MappingProxyType)):
        items = [f"{inner(key)}: {inner(item)}" for key, item in value.items()]
        return "{" + ", ".join(sorted(items)) + "}"

    if callable(value) or is_resource(kind):
        return f"<{kind.__name__} {getattr(value, '__name__', 'object')}>"
    if hasattr(value, "__dict__") or slots(kind):
        items = [
            f"{name}={item if type(item) in PLAIN_TYPES else inner(item)}"
            for name, item in state_of(value, brief)
        ]
        return f"{kind.__name__}({', '.join(items)})"
    if kind is object and id(value) in constants():
        return f"<object {list(constants()).index(id(value))}>"
    return ADDRESS.sub("", repr(value))


def describe_graph(root: object, core: object) -> str:
    """List the objects that `root` leads to, each once, however they refer to each other.

    A reference is a checksum of its target's text from the previous round. Numbering the objects
    would not work, because the order of a set depends on their addresses.
    """
    objects = [root]
    checksums = {id(root): 0}

    def refer(value: object) -> str:
        if value is core:
            return "..."
        if id(value) not in checksums:
            checksums[id(value)] = 0
            objects.append(value)
        return f"#{checksums[id(value)]:08x}"

    for _ in range(CHECKSUM_ROUNDS):
        # `refer` extends the list during the loop.
        texts = [outline(value, False, refer) for value in objects]
        for value, text in zip(objects, texts, strict=True):
            checksums[id(value)] = crc32(text.encode(errors="replace"))
    return "; ".join([texts[0], *sorted(set(texts))])


def describe(value: Any, brief: bool = True, core: object = None) -> str:
    """Like `repr`, but equal values give equal texts. A reference back to `core` is `...`."""
    depth = 0

    def nest(item: object) -> str:
        nonlocal depth
        if item is core and item is not None:
            return "..."
        if depth == MAX_DEPTH:
            raise RecursionError
        depth += 1
        text = outline(item, brief, nest)
        depth -= 1
        return text

    def elide(item: object) -> str:
        return describe(item) if type(item) in (*PLAIN_TYPES, str) else "..."

    try:
        return nest(value)
    except RecursionError:
        if not brief:
            return describe_graph(value, core)
        return outline(value, brief, lambda item: outline(item, brief, elide))


def describe_fields(core: object, brief: bool) -> dict[str, str]:
    return {
        name: repr(item) if type(item) in PLAIN_TYPES else describe(item, brief, core)
        for name, item in state_of(core, brief)
    }


# What a server and its copy have in common, by ID.
SHARED: dict[int, object] = {}


@cache
def is_shared(kind: type) -> bool:
    return is_resource(kind) or issubclass(kind, (type, CodeType))


@cache
def is_copied_wrongly(kind: type) -> bool:
    """Return whether `pickle` may return a wrong copy of such an object, and raise no exception."""
    # In a cycle, it adds an object to a set before it restores the fields that the hash uses.
    if isinstance(kind.__hash__, FunctionType):
        with suppress(AttributeError, TypeError):
            hash(object.__new__(kind))
            return True
    # It turns a weak proxy into a second copy of the target.
    return kind in ProxyTypes


class Saver(pickle.Pickler):
    def persistent_id(self, value: Any) -> int | None:
        kind: type = type(value)
        if is_shared(kind):
            SHARED[id(value)] = value
        return id(value) if id(value) in SHARED else None

    def reducer_override(self, value: Any) -> Any:
        kind: type = type(value)
        if is_copied_wrongly(kind):
            raise pickle.PicklingError(f"cannot copy a {kind.__name__}")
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
