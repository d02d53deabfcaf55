"""Measures every container that can be reached from an object or from etcdpy's modules.

A container is named after the attribute that holds it, such as `History._events`, and one inside
another gets the suffix `[]`. Instances are counted by class, which shows a growing linked list.
"""

import asyncio
import gc
import logging
import sys
from array import array
from collections import Counter, deque
from collections.abc import Collection, Iterator
from contextvars import Context
from functools import _lru_cache_wrapper
from types import CodeType, FrameType, FunctionType, MemberDescriptorType, ModuleType

_CONTAINERS = (dict, list, set, frozenset, tuple, deque, bytearray, array)
#: Values without contents, and objects that lead to the rest of the process, such as pytest.
_SKIPPED = (
    *(str, bytes, int, float, type(None)),
    *(type, ModuleType, CodeType, FrameType, Context, logging.Logger, asyncio.AbstractEventLoop),
)


def measure(root: object, limited: Collection[str]) -> Counter[str]:
    """Return the number of items in the containers of each name.

    Containers of one name are added up. For those in `limited` and whatever only they hold, the
    result is the size of the largest, because a limit applies to each one. Their nameless entries
    are left out, as are the local variables of tasks and timers, which differ at each moment.
    """
    loop = asyncio.get_running_loop()
    timers = [timer for timer in loop._scheduled if not timer.cancelled()]
    tasks = asyncio.all_tasks() - {asyncio.current_task()}
    free = deque([("root", root), ("timers", timers), ("tasks", tasks), *_list_globals()])
    held = deque()
    sizes = Counter[str]()
    seen = {id(asyncio.current_task()): None}
    while free or held:
        is_held = not free
        name, thing = (free or held).popleft()
        if id(thing) in seen:
            continue
        seen[id(thing)] = thing  # kept, so that its id is not used again
        if isinstance(thing, asyncio.Task | asyncio.Handle):  # also if an attribute holds it
            name = "running[]"
            is_held = True
        is_held = is_held or name in limited or name in ("timers", "tasks")
        size = _size_of(thing)
        if is_held:
            if size is not None and not name.endswith("[]"):
                sizes[name] = max(sizes[name], size)
        elif size is not None:
            sizes[name] += size
        elif _is_ours(thing):
            sizes[f"instances of {type(thing).__qualname__}"] += 1
        parts = (part for part in _list_parts(name, thing) if not isinstance(part[1], _SKIPPED))
        (held if is_held else free).extend(parts)
    return sizes


def _is_ours(thing: object) -> bool:
    return str(type(thing).__module__).startswith("etcdpy.")


def _size_of(thing: object) -> int | None:
    if isinstance(thing, _lru_cache_wrapper):
        return thing.cache_info().currsize
    return len(thing) if isinstance(thing, _CONTAINERS) else None


def _list_globals() -> Iterator[tuple[str, object]]:
    for module_name, module in sorted(sys.modules.items()):
        if module_name.startswith("etcdpy."):
            for name, value in vars(module).items():
                if not name.startswith("__") and (_size_of(value) is not None or _is_ours(value)):
                    yield f"{module_name}.{name}", value


def _list_parts(name: str, thing: object) -> Iterator[tuple[str, object]]:
    if isinstance(thing, FunctionType):  # without its globals
        yield from ((f"closure of {thing.__qualname__}", cell) for cell in thing.__closure__ or ())
    elif _is_ours(thing) and not isinstance(thing, _CONTAINERS):
        kind = type(thing)
        slots = [
            slot
            for base in kind.__mro__
            for slot, descriptor in vars(base).items()
            if isinstance(descriptor, MemberDescriptorType)
        ]
        for attribute in [*slots, *getattr(thing, "__dict__", ())]:
            yield f"{kind.__qualname__}.{attribute}", getattr(thing, attribute, None)
    else:
        inner = name if _size_of(thing) is None else f"{name.removesuffix('[]')}[]"
        yield from ((inner, part) for part in gc.get_referents(thing))
