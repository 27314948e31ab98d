"""Finds the line of raft.py that explains a failure. This file belongs to the kit.

Nothing here fails a test. It runs only after a failure, so correct code pays nothing for it.
"""

import ast
import linecache
import os
import re
import sys
from collections.abc import Iterator
from difflib import get_close_matches
from textwrap import shorten
from traceback import walk_stack, walk_tb
from types import FrameType, UnionType
from typing import Any, NamedTuple, get_args, get_origin

import raftkit as kit
from kit_fields import ADDRESS, describe

HERE = os.path.dirname(kit.__file__)
# Where reports say that the files are, also in the grader.
FOLDER = "raft/src/python"
HIDDEN_FILES = {"serve.py", "kit_checks.py", "kit_fields.py"}
KIT_FILES = HIDDEN_FILES | {"dispatch.py", "raftkit.py"}
MAX_FRAMES = 4
MAX_TRACED_LINES = 500

# The fields and results that reach the tests.
STATE = {"term": int, "role": kit.Role, "vote": int | None, "leader": int | None, "commit": int}
REPLIES = {
    "on_pre_vote": kit.VoteReply,
    "on_vote": kit.VoteReply,
    "on_append": kit.AppendReply,
    "on_entries": kit.AppendReply,
    "on_install": kit.InstallReply,
}
# The others. Correct code may give them other types.
FIELDS = {
    "votes": set[int],
    "heard": set[int],
    "log": kit.Log,
    "applied": int,
    "progress": dict[int, kit.Progress],
}
RESULTS = {
    "is_up_to_date": bool,
    "conflict_at": kit.Conflict,
    "step_back": int,
    "durable_index": int,
}


# ---- Exceptions ----------------------------------------------------------------------------------


class Place(NamedTuple):
    file: str
    line: int
    function: str

    def source(self) -> str:
        return linecache.getline(os.path.join(HERE, self.file), self.line).strip()


def places(frames: Iterator[tuple[FrameType, int]]) -> Iterator[Place]:
    for frame, line in frames:
        folder, file = os.path.split(frame.f_code.co_filename)
        if folder == HERE and file not in HIDDEN_FILES:
            yield Place(file, line, frame.f_code.co_name)


def report(message: str, stack: list[Place]) -> dict[str, Any]:
    """Return the protocol's `error`. Its location is the student's last line, if there is one."""
    own = [place for place in stack if place.file not in KIT_FILES] or stack
    traceback = []
    for place in stack[stack.index(own[0]) :][-MAX_FRAMES:] if own else []:
        traceback.append(f'File "{FOLDER}/{place.file}", line {place.line}, in {place.function}')
        traceback.append(f"  {place.source()}")
    location = f"{FOLDER}/{own[-1].file}:{own[-1].line}" if own else None
    message = ADDRESS.sub("", message).replace(HERE, FOLDER)
    return {"message": message, "location": location, "traceback": traceback}


def describe_error(error: BaseException) -> dict[str, Any]:
    stack = list(places(walk_tb(error.__traceback__)))
    if isinstance(error, NotImplementedError):
        return report(str(error), stack) | {"not_implemented": True}
    if isinstance(error, AssertionError) and error.args:
        return report(str(error), stack)

    message = f"{type(error).__name__}: {error}".rstrip(": ")
    if isinstance(error, SyntaxError):
        stack.append(Place(os.path.basename(error.filename or ""), error.lineno or 0, "<module>"))
    elif isinstance(error, AttributeError) and error.name:
        if isinstance(error.obj, kit.Core) and not hasattr(error.obj, "me"):
            message += " (__init__ must first call super().__init__)"
        elif similar := get_close_matches(error.name, dir(error.obj), 1):
            message += f" (did you mean '{similar[0]}'?)"
    return report(message, stack)


# ---- Types ---------------------------------------------------------------------------------------


def has_type(value: Any, kind: Any) -> bool:
    if isinstance(kind, UnionType):
        return any(has_type(value, option) for option in get_args(kind))
    if kind is int:
        return type(value) is int and value >= 0
    similar: dict[type, Any] = {list: (list, tuple), bytes: (bytes, bytearray)}
    kind = get_origin(kind) or kind
    return isinstance(value, similar.get(kind, kind))


def type_errors(subject: str, value: Any, kind: Any) -> Iterator[str]:
    """Describe each part of a value that has the wrong type, as in `self.term is None, but …`."""
    if not has_type(value, kind):
        expected = str(kind).replace("raftkit.", "") if get_args(kind) else kind.__name__
        if type(value) is int and has_type(0, kind):
            expected += ", and not negative"
        yield f"{subject} {shorten(describe(value), 100, placeholder=' …')}, but the expected type is {expected}"
    elif get_origin(kind) in (list, set, dict):
        for item in value.values() if isinstance(value, dict) else value:
            yield from type_errors(f"an item of {subject}", item, get_args(kind)[-1])
    elif type(value).__module__ == kit.__name__ and hasattr(value, "__dataclass_fields__"):
        for name, item in vars(value).items():
            if field := value.__dataclass_fields__.get(name):
                yield from type_errors(f"{type(value).__name__}.{name} is", item, field.type)
            else:
                yield f"{type(value).__name__} has no field '{name}'"


def field_errors(core: object, kinds: dict[str, Any]) -> Iterator[str]:
    for name, kind in kinds.items():
        if hasattr(core, name):
            yield from type_errors(f"self.{name} is", getattr(core, name), kind)


class TypeTracer:
    """Follows one server line by line, and notes where each value of a wrong type first appears."""

    def __init__(self) -> None:
        self.core: Any = None
        self.origins: dict[str, list[Place]] = {}
        self.begin_step([])

    def begin_step(self, out: list[kit.Effect]) -> None:
        self.out = out
        self.stack: list[Place] = []
        self.lines = 0
        self.is_raising = False
        self.wrong_replies: list[str] = []
        self.wrong_results: list[str] = []

    def errors(self) -> list[str]:
        """Return what makes this step's answer invalid."""
        effects = self.out + getattr(getattr(self.core, "log", None), "changes", [])
        wrong_effects = type_errors("out is", effects, list[kit.Effect])
        return [*self.wrong_replies, *field_errors(self.core, STATE), *wrong_effects]

    def suspects(self) -> list[str]:
        return [*self.wrong_results, *field_errors(self.core, FIELDS)]

    def __call__(self, frame: FrameType, event: str, result: Any) -> "TypeTracer | None":
        folder, file = os.path.split(frame.f_code.co_filename)
        if folder != HERE or file in KIT_FILES or self.lines > MAX_TRACED_LINES:
            return None
        self.lines += 1
        if isinstance(frame.f_locals.get("self"), kit.Core):
            self.core = frame.f_locals["self"]

        # A function that an exception leaves also "returns" None.
        name = frame.f_code.co_name
        if event == "return" and not self.is_raising and name in REPLIES | RESULTS:
            wrong = self.wrong_replies if name in REPLIES else self.wrong_results
            wrong += type_errors(f"{name} returned", result, (REPLIES | RESULTS)[name])
        self.is_raising = event == "exception"

        # Whatever is new comes from the line that has just run.
        in_variables = type_errors("", list(frame.f_locals.values()), list[object])
        stack = list(places(walk_stack(frame)))[::-1]
        for error in [*self.errors(), *self.suspects(), *in_variables]:
            self.origins.setdefault(error, self.stack or stack)
        self.stack = stack[:-1] if event == "return" else stack
        return self

    def explain(self, raised: dict[str, Any] | None) -> dict[str, Any] | None:
        """Return the step's error, with the values of wrong types that may have caused it."""
        suspects = self.suspects()
        if raised and os.path.basename(raised["location"] or "").startswith("raft.py"):
            suspects = self.errors() + suspects
        elif errors := self.errors():
            raised = report(f"TypeError: {errors[0]}", self.origins.get(errors[0], []))
        if raised and suspects and suspects[0] in self.origins:
            file, line, function = self.origins[suspects[0]][-1]
            raised["traceback"].append(f"Earlier, in {function} ({file}:{line}): {suspects[0]}.")
        return raised


# ---- Mistakes that raise no exception ------------------------------------------------------------


class LineTracer:
    """Notes which lines of raft.py run in a server's next step."""

    def __init__(self, is_wanted: bool) -> None:
        self.is_wanted = is_wanted
        self.lines: list[Place] = []

    def begin_step(self) -> None:
        self.lines.clear()
        if self.is_wanted:
            sys.settrace(self)
        self.is_wanted = False

    def __call__(self, frame: FrameType, event: str, _result: Any) -> "LineTracer | None":
        code = frame.f_code
        if code.co_filename != os.path.join(HERE, "raft.py") or code.co_name.startswith("<"):
            return None
        if event == "line":
            self.lines.append(Place("raft.py", frame.f_lineno, code.co_name))
        # This also lets an endless recursion end in the same place as it does without tracing.
        if len(self.lines) == MAX_TRACED_LINES:
            sys.settrace(None)
        return self

    def describe(self) -> str:
        """Return a text such as `on_vote 7 9-12; is_up_to_date 40`."""
        parts = []
        for function in dict.fromkeys(place.function for place in self.lines):
            lines = sorted({place.line for place in self.lines if place.function == function})
            firsts = [line for line in lines if line - 1 not in lines]
            lasts = [line for line in lines if line + 1 not in lines]
            ranges = [f"{a}-{b}" if a < b else str(a) for a, b in zip(firsts, lasts, strict=True)]
            parts.append(" ".join([function, *ranges]))
        return "; ".join(parts) + (" …" if len(self.lines) == MAX_TRACED_LINES else "")


class Slip(NamedTuple):
    line: int
    problem: str


def within(*trees: ast.AST) -> list[ast.AST]:
    return [node for tree in trees for node in ast.walk(tree)]


def names(use: type[ast.expr_context], *trees: ast.AST) -> set[str]:
    """Return the variables that are read (`ast.Load`) or assigned (`ast.Store`)."""
    return {
        node.id for node in within(*trees) if isinstance(node, ast.Name) and type(node.ctx) is use
    }


def always_leaves(block: list[ast.stmt]) -> bool:
    match block:
        case [*_, ast.If(_, body, otherwise)]:
            return always_leaves(body) and always_leaves(otherwise)
    return any(isinstance(statement, (ast.Break, ast.Return)) for statement in block)


def loop_slips(
    loop: ast.For | ast.While, preceding: list[ast.stmt], following: list[ast.stmt]
) -> Iterator[Slip]:
    inside = within(*loop.body)
    kinds = set(map(type, inside))
    where = f"the loop in line {loop.lineno}"
    if always_leaves(loop.body) and ast.Continue not in kinds:
        yield Slip(
            loop.body[-1].lineno, f"always ends {where} in its first round; check the indentation"
        )
    # A search may use, or remove, the item that it has found.
    if isinstance(loop, ast.While) or ast.Break in kinds:
        return

    # A variable that has a default is meant to be used after the loop.
    defaults = [statement for statement in preceding if isinstance(statement, ast.Assign)]
    variables = names(ast.Store, loop.target) - names(ast.Store, *defaults)
    for statement in following:
        variables -= names(ast.Store, statement)
        variables -= {node.arg for node in within(statement) if isinstance(node, ast.arg)}
        for name in sorted(variables & names(ast.Load, statement)):
            yield Slip(
                statement.lineno,
                f"is after {where}, so it sees only the last `{name}`; check the indentation",
            )
            variables.remove(name)

    for node in inside:
        match node:
            case ast.Call(ast.Attribute(items, "remove" | "pop" | "insert")) | ast.Delete(
                [ast.Subscript(items)]
            ):
                if ast.unparse(items) == ast.unparse(loop.iter) and ast.Return not in kinds:
                    yield Slip(node.lineno, f"changes what {where} iterates over; loop over a copy")


def block_slips(block: list[ast.stmt]) -> Iterator[Slip]:
    """Find the statements that are in the wrong place."""
    for position, statement in enumerate(block):
        following = block[position + 1 :]
        match statement:
            case ast.For() | ast.While():
                yield from loop_slips(statement, block[:position], following)
            # The `raise` of a stub may be left over.
            case ast.Return() | ast.Break() | ast.Continue():
                if following and not isinstance(following[0], ast.Raise):
                    yield Slip(
                        statement.lineno,
                        f"keeps line {following[0].lineno} from ever running; check the indentation",
                    )
            case ast.FunctionDef(name, decorator_list=[]):
                for other in following:
                    if isinstance(other, ast.FunctionDef) and other.name == name:
                        yield Slip(
                            other.lineno, f"replaces the function in line {statement.lineno}"
                        )
            case ast.Assign([ast.Name(name)], ast.Call(ast.Name("Progress"))):
                for node in within(*following):
                    match node:
                        case (
                            ast.DictComp(value=ast.Name(used))
                            | ast.For(body=[ast.Assign([ast.Subscript()], ast.Name(used))])
                        ) if used == name:
                            yield Slip(node.lineno, "gives all servers the same `Progress` object")


def is_always_true(condition: ast.expr) -> bool:
    match condition:
        case ast.Attribute(ast.Name("Role")) | ast.Tuple([_, *_]):
            return True
    return ast.unparse(condition) in ("self.me", "args.candidate", "args.leader")


def condition_problems(node: ast.AST) -> Iterator[str]:
    match node:
        case ast.If(test) | ast.While(test) | ast.UnaryOp(ast.Not(), test) if is_always_true(test):
            yield f"tests `{ast.unparse(test)}` alone, which is always true"
        case ast.BoolOp(
            ast.Or(),
            [ast.Compare() as one, ast.BoolOp(ast.And()) as other]
            | [ast.BoolOp(ast.And()) as other, ast.Compare() as one],
        ):
            # A vote for the same candidate needs no further condition, but a free vote does.
            is_free = ast.unparse(one) in ("self.vote is None", "self.vote == None")
            if is_free and {"self.vote " in ast.unparse(part) for part in other.values} == {
                True,
                False,
            }:
                yield f"is true whenever `{ast.unparse(one)}`, because `and` binds before `or`"
        case ast.BoolOp(ast.Or(), [ast.Compare(), ast.Constant(None)]):
            yield "does not compare with None; each side of `or` needs its own comparison"
        case ast.BoolOp(_, operands) if ast.Compare in map(type, operands):
            for operand in filter(is_always_true, operands):
                yield f"tests `{ast.unparse(operand)}` alone, which is always true; it needs its own comparison"
        case ast.Compare(
            _,
            [ast.Eq() | ast.NotEq() | ast.Is() | ast.IsNot()],
            [
                ast.BoolOp(
                    _,
                    [ast.Constant() | ast.Attribute(ast.Name("Role")), *_]
                    | [*_, ast.Constant(None)],
                )
            ],
        ):
            yield "compares with only one of the values; use `in`"
        case ast.Compare(_, _, [ast.BinOp(op=ast.BitAnd() | ast.BitOr()), _, *_]):
            yield "computes `&` or `|` before it compares; use `and` or `or`"
        case ast.Compare(left, _, [right]) if ast.unparse(left) == ast.unparse(right):
            yield f"compares `{ast.unparse(left)}` with itself"


def unit(name: str) -> str | None:
    """Return "term" or "index" for a name such as `args.prev_term` or `self.log.last_index()`."""
    found = re.fullmatch(r"(\w+\.)*(last_|prev_|base_)?(term|index)(\(\))?", name)
    return found[3] if found else None


def argument_problems(call: ast.Call, signatures: dict[str, list[str]]) -> Iterator[str]:
    """Terms and indexes are both `int`, so only their names show that they are swapped."""
    parameters = signatures.get(ast.unparse(call.func), [])
    for parameter, argument in zip(parameters, map(ast.unparse, call.args), strict=False):
        if {unit(parameter), unit(argument)} == {"term", "index"}:
            yield f"passes `{argument}` as `{parameter}`; the order is ({', '.join(parameters)})"
            return


def warnings() -> list[str]:
    """Return the suspicious lines of raft.py, such as `self.voet = 2`, without running it."""
    nodes = list(ast.walk(ast.parse("".join(linecache.getlines(os.path.join(HERE, "raft.py"))))))
    attributes = [node for node in nodes if isinstance(node, ast.Attribute)]
    functions = [node for node in nodes if isinstance(node, ast.FunctionDef)]
    signatures = {name: [*getattr(kind, "__match_args__", [])] for name, kind in vars(kit).items()}
    # The kit reads the fields of its own types.
    read = {node.attr for node in attributes if isinstance(node.ctx, ast.Load)}
    read.update(vars(kit.Log(0, 0, [])), *signatures.values())
    for function in functions:
        match [parameter.arg for parameter in function.args.args]:
            case ["self", *others]:
                signatures[f"self.{function.name}"] = others
    fields = {*STATE, *FIELDS, "snap", "incoming", *vars(kit.Progress(0))}
    methods = {f"self.{function.name}" for function in functions if not function.decorator_list}
    methods |= {
        "self.hard",
        "self.log.last_index",
        "self.log.last_term",
        "self.membership.is_quorum",
        "self.membership.is_voter",
    }
    methods -= {ast.unparse(node) for node in attributes if isinstance(node.ctx, ast.Store)}
    effects = {"self.election_timer", *(kind.__name__ for kind in kit.Effect.__subclasses__())}

    def check(node: ast.AST, variables: set[str], parameters: set[str]) -> Iterator[str]:
        match node:
            case ast.Expr(ast.Call(callee)) if ast.unparse(callee) in effects:
                yield "creates an effect, but does not append it to `out`"
            case ast.Expr(ast.Attribute()):
                yield "does nothing; a call needs parentheses"
            case ast.Expr(
                ast.Compare()
                | ast.BinOp()
                | ast.Call(ast.Name("max" | "min" | "sorted") | ast.Attribute(attr="union"))
                | ast.Call(ast.Name("VoteReply" | "AppendReply" | "InstallReply"))
            ):
                yield "computes a value, but neither assigns nor returns it"
            case ast.AnnAssign(ast.Attribute(attr=name), value=None) if name in fields:
                yield "assigns nothing; did you mean `=` in place of `:`?"
            case ast.Assign([ast.Name("out" | "effects" as name)]) if name in parameters:
                yield f"replaces `{name}` with a list that the kit does not see"
            case ast.Assign([ast.Name(name)]) if name in fields - variables:
                yield f"sets a local variable that is never read, and not the field `{name}`"
            case ast.Assign([ast.Attribute(attr=name)]) if name not in read | fields:
                similar = get_close_matches(name, fields) or sorted(fields & set(name.split("_")))
                if similar and not name.startswith("debug_"):
                    yield f"sets `{name}`, which is never read; did you mean `{similar[0]}`?"
            case ast.Assign([ast.Attribute(attr="role")], ast.Constant(str())):
                yield "has a str, but the type of `role` is Role, as in `Role.LEADER`"
            case ast.Compare(ast.Attribute(attr="role"), [op], [ast.Constant(str() as text)]):
                if text not in list(kit.Role) or isinstance(op, (ast.Is, ast.IsNot)):
                    yield "compares a Role with a str that never matches; write `Role.…`"
            case ast.Compare(
                ast.Attribute(attr="term" | "commit"),
                [ast.Is() | ast.IsNot()],
                [ast.Attribute() | ast.BinOp()],
            ):
                yield "compares numbers with `is`, which fails for large ones; use `==`"
            case ast.Assign([ast.Attribute(attr="vote" | "leader")], ast.Constant(0)):
                yield "names server 0; write None for no server"
            case ast.Assign(value=ast.UnaryOp(ast.UAdd())):
                yield "has `=+`, which only assigns; did you mean `+=`?"
            case ast.Assign([ast.Attribute(attr=name)], ast.UnaryOp(ast.USub())) if name in fields:
                if " =-" in Place("raft.py", node.lineno, "").source():
                    yield "assigns a negative number; did you mean `-=`?"
            case ast.Assign([target], value) if ast.unparse(target) == ast.unparse(value):
                yield f"assigns `{ast.unparse(target)}` to itself"
            case ast.Assign(targets, value) if {"self.votes", "self.heard"} <= set(
                map(ast.unparse, [*targets, value])
            ):
                yield "makes `votes` and `heard` the same set, so a change to one changes both"
            case ast.For(ast.Name(name)) if name in parameters:
                yield f"overwrites the parameter `{name}`"
            case ast.Try(
                handlers=[ast.ExceptHandler(None | ast.Name("Exception"), _, [ast.Pass()])]
            ):
                yield "hides every exception, even one that would explain this failure"
            case ast.Call(ast.Attribute(attr="fromkeys"), [_, ast.Call(ast.Name("Progress"))]):
                yield "gives all servers the same `Progress` object"
            case ast.Call(ast.Name("Entry"), [_, ast.Constant(str() | bytes())]):
                yield "creates a command; the `command` of a no-op is None"
            case ast.Call():
                yield from argument_problems(node, signatures)
            case ast.If() | ast.BoolOp() | ast.UnaryOp() | ast.Compare():
                for operand in ast.iter_child_nodes(node):
                    if isinstance(operand, ast.Attribute) and ast.unparse(operand) in methods:
                        yield f"uses the method `{operand.attr}` without calling it"

    found: list[Slip] = []
    for parent in nodes:
        for field, block in ast.iter_fields(parent):
            if field in ("body", "orelse") and isinstance(block, list):
                found += block_slips(block)
    for function in functions:
        body = [node for node in ast.walk(function) if isinstance(node, (ast.stmt, ast.expr))]
        variables = names(ast.Load, function)
        parameters = {parameter.arg for parameter in function.args.args}
        # A function may hand a new list, or a variable, to its caller.
        for node in body:
            match node:
                case ast.Return(ast.Name(name)) if function.name in read:
                    parameters.discard(name)
                case ast.Nonlocal(outer):
                    variables.update(outer)
        for node in body:
            problems = [*check(node, variables, parameters), *condition_problems(node)]
            found += [Slip(node.lineno, problem) for problem in problems]
    return [
        f"{FOLDER}/raft.py:{line}: `{Place('raft.py', line, '').source()}` {problem}"
        for line, problem in sorted(set(found))
    ]
