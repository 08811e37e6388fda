# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Names the part of a script's data that cannot be sent to the workers.

`train` pickles the data sets for its worker processes. If that fails, this
module finds the object at fault, the *culprit*, and builds an error such as:

    the data set cannot be sent to the workers: Corpus.file is a TextIOWrapper
    of io, which has no copy. Open files and create such objects in ...
"""

import collections
import types
from collections.abc import Iterator, Mapping
from typing import Any

from ..devices import pickling
from ..errors import InputError, summary
from ..workers.readers import variables_in
from ..workers.walker import MOST_ITEMS

# Objects of these packages, such as locks and queues, work only in the script's
# own processes.
_PROCESS_BOUND_PACKAGES = {
    "_queue",
    "_thread",
    "concurrent",
    "multiprocess",
    "multiprocessing",
    "queue",
    "subprocess",
    "threading",
}


def _is_process_bound(thing: Any) -> bool:
    packages = (
        str(x.__module__).partition(".")[0] for x in type(thing).__mro__
    )
    return not _PROCESS_BOUND_PACKAGES.isdisjoint(packages)


def _named_parts(name: str, thing: Any) -> Iterator[tuple[str, Any]]:
    """Yields the objects that `thing` refers to, each with a name for messages.

    `name` is the name of `thing`. An item is named `name[key]`. An attribute is
    named `Class.attribute`, which the user can search for in the source.
    """
    kind = type(thing)
    if issubclass(kind, dict) and len(thing) <= MOST_ITEMS:
        yield from ((f"{name}[{k!r}]", x) for k, x in dict.items(thing))
    elif kind in (list, tuple) and len(thing) <= MOST_ITEMS:
        yield from ((f"{name}[{i}]", x) for i, x in enumerate(thing))
    if kind is types.MethodType:
        yield from ((name, thing.__self__), (name, thing.__func__))
    elif kind is types.FunctionType:
        for key, each in variables_in(thing).items():
            yield f"the variable '{key}' of {thing.__qualname__}()", each
    elif kind.__dictoffset__ and not issubclass(kind, types.ModuleType):
        owner = thing if issubclass(kind, type) else kind
        for key, each in vars(thing).items():
            yield f"{owner.__name__}.{key}", each
        yield name, kind
    if hasattr(kind, "keywords") and hasattr(kind, "func"):
        arguments = thing.func, *thing.args, *thing.keywords.values()
        yield from (("an argument of a function", x) for x in arguments)


def _locate(culprit: Any, data: Mapping[str, Any]) -> tuple[str, Any]:
    """Searches `data` for the culprit, and returns its name and the object.

    If the culprit is inside a queue, a process or the like, returns that outer
    object instead, since the user has created it.
    """
    pending: collections.deque[tuple[str, Any, Any]] = collections.deque(
        (name, each, None) for name, each in data.items()
    )
    seen = {}
    while pending:
        name, thing, outer = pending.popleft()
        if id(thing) in seen:
            continue
        seen[id(thing)] = thing
        outer = outer or ((name, thing) if _is_process_bound(thing) else None)
        if thing is culprit:
            return outer or (name, thing)
        pending += ((*each, outer) for each in _named_parts(name, thing))
    return "one of its parts", culprit


def refusal_of(data: Mapping[str, Any], error: BaseException) -> InputError:
    """Explains the `error` that copying or pickling these data has raised."""
    start = "the data set cannot be sent to the workers"
    if (culprit := pickling.find_unpicklable(data)) is None:
        return InputError(
            f"{start}: {summary(error)}; open files in __getitem__, and not in "
            "__init__"
        )
    name, thing = _locate(culprit, data)
    kind = type(thing)
    package = str(kind.__module__).partition(".")[0].lstrip("_")
    if _is_process_bound(thing):
        advice = (
            "which only the script's own processes can use. Do that work "
            "without it, since Partita's workers already run beside the "
            "training, or create it on its first use in __iter__ or __getitem__"
        )
    elif isinstance(thing, types.GeneratorType):
        advice = (
            "which has no copy. Keep its function, and call that in __iter__"
        )
    else:
        advice = (
            "which has no copy. Open files and create such objects in __iter__ "
            "or __getitem__, and not in __init__"
        )
    origin = "" if package == "builtins" else f" of {package}"
    return InputError(f"{start}: {name} is a {kind.__name__}{origin}, {advice}")
