# ===- zero_faults.py - faults of programs with shards --------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Gathers, shards, micro-steps and replicas of ZeRO.

A fault is made on all ranks alike and, unless it is a race, on one stream, so
that nothing but the proof that it is aimed at can find it.
"""

import math
import sys
from collections.abc import Callable
from random import Random
from typing import Any

from certificates import (
    buffer_of,
    bytes_of,
    calls_of,
    copy_of,
    fragments_of,
    has_race,
    index_of,
    insert_after,
    insert_before,
    loop_of,
    one_class_per_rank,
    overlap,
    phase_of,
    remove,
    step_of,
)
from fault_kinds import choose

Json = dict[str, Any]
Fault = Callable[[Json, Random], Json | None]
Place = tuple[Json, Json, Json]
"""A class, one of its phases and an action of that."""

FAULTS: dict[str, Fault] = {}
MESSAGES: dict[str, tuple[str, ...]] = {}
"""What the checker's first error about a fault has to begin with."""


def on_one_stream(cert: Json) -> Json:
    cert = copy_of(cert)
    for cls in cert["classes"]:
        for phase in cls["phases"]:
            phase["actions"] = [
                a
                for a in phase["actions"]
                if "record" not in a and "wait" not in a
            ]
            for action in phase["actions"]:
                if "stream" in action:
                    action["stream"] = "compute"
    return cert


def fault(*messages: str, races: bool = False) -> Callable[..., None]:
    """Registers a function that edits a certificate and says whether it has,
    in FAULTS and MESSAGES of the function's module."""

    def register(edit: Callable[[Json, Random], object]) -> None:
        def make(cert: Json, rng: Random) -> Json | None:
            cert = copy_of(cert) if races else on_one_stream(cert)
            return cert if edit(cert, rng) else None

        make.__name__ = name = edit.__name__.replace("_", "-")
        module = sys.modules[edit.__module__]
        module.FAULTS[name], module.MESSAGES[name] = make, messages

    return register


def places(cert: Json, wanted: Callable[[Json, Json], object]) -> list[Place]:
    return [
        (cls, phase, action)
        for cls in cert["classes"]
        for phase in cls["phases"]
        for action in phase["actions"]
        if wanted(phase, action)
    ]


def one(
    cert: Json, rng: Random, wanted: Callable[[Json, Json], object]
) -> list[Place]:
    """One place, or none."""
    place = choose(rng, places(cert, wanted))
    return [place] if place else []


def one_call(
    cert: Json, rng: Random, wanted: Callable[[Json, Json], object]
) -> list[Place]:
    """One call, and that with the same label and place in every other class."""

    def alike(phase: Json, label: str) -> list[Json]:
        return [c for c in calls_of(phase) if c["label"] == label]

    for _, chosen, call in one(
        cert, rng, lambda p, a: "call" in a and wanted(p, a)
    ):
        label = call["label"]
        place = index_of({"actions": alike(chosen, label)}, call)
        phases = [(c, phase_of(c, chosen["phase"])) for c in cert["classes"]]
        return [(cls, p, alike(p, label)[place]) for cls, p in phases]
    return []


def beside(phase: Json, action: Json, distance: int) -> Json:
    return phase["actions"][index_of(phase, action) + distance]


def shard_in(phase: Json, action: Json, key: str) -> int | None:
    """The shard that is the first of a launch's reads or writes."""
    return (
        phase["buffers"][action[key][0]].get("shard")
        if action.get(key)
        else None
    )


def add_buffer(phase: Json, buffer: Json) -> int:
    phase["buffers"].append(buffer)
    return len(phase["buffers"]) - 1


def add_view(cls: Json, phase: Json, number: int) -> int:
    shard = cls["shards"][number]
    view = {key: shard[key] for key in ("name", "type", "count", "at")}
    return add_buffer(phase, {**view, "purpose": "bucket", "shard": number})


def fill(buffer: int) -> Json:
    return {
        "launch": "nn.fused",
        "stream": "compute",
        "reads": [],
        "writes": [buffer],
    }


# ---- Gathers ----------------------------------------------------------------

NOT_GATHERED = (
    "a parameter is used before it is gathered",
    "a parameter is overwritten or not gathered where it is used",
    "a parameter is gathered from another place than its own",
)


def is_gather(phase: Json, action: Json) -> bool:
    return (
        action.get("label", "").startswith("gather bucket")
        and action["count"] > 0
    )


def is_copy_out(phase: Json, action: Json) -> bool:
    return (
        action.get("launch") == "copy"
        and shard_in(phase, action, "reads") is not None
    )


def reads_of(phase: Json, action: Json, purpose: str) -> list[Json]:
    buffers = [phase["buffers"][b] for b in action.get("reads", [])]
    return [b for b in buffers if b["purpose"] == purpose and b["count"]]


def first_reader(phase: Json, gather: Json) -> Json | None:
    bucket = bytes_of(buffer_of(phase, gather))
    for action in phase["actions"][index_of(phase, gather) :]:
        if any(
            overlap(bytes_of(b), bucket)
            for b in reads_of(phase, action, "gathered")
        ):
            return action
    return None


@fault(*NOT_GATHERED)
def gather_dropped(cert: Json, rng: Random) -> object:
    found = one_call(cert, rng, is_gather)
    for _, phase, gather in found:
        remove(phase, beside(phase, gather, -1))
        remove(phase, gather)
    return found


@fault(NOT_GATHERED[0])
def only_the_own_part_is_copied(cert: Json, rng: Random) -> object:
    found = one_call(cert, rng, is_gather)
    for _, phase, gather in found:
        remove(phase, gather)
    return found


@fault("a call gathers parts that no owner has made", NOT_GATHERED[0])
def the_own_part_is_not_copied(cert: Json, rng: Random) -> object:
    found = one_call(cert, rng, is_gather)
    for _, phase, gather in found:
        remove(phase, beside(phase, gather, -1))
    return found


@fault(NOT_GATHERED[0])
def gather_late(cert: Json, rng: Random) -> object:
    found = one_call(cert, rng, is_gather)
    for _, phase, gather in found:
        reader = first_reader(phase, gather)
        # More than one class would have to keep one order of calls.
        if not reader or len(found) > 1:
            return False
        remove(phase, gather)
        insert_after(phase, reader, gather)
    return found


@fault("the streams race", races=True)
def gather_not_waited_for(cert: Json, rng: Random) -> object:
    for _, phase, gather in one(cert, rng, is_gather):
        event = beside(phase, gather, 1).get("record", -1)
        phase["actions"] = [
            a for a in phase["actions"] if a.get("wait") != event
        ]
        return has_race(phase)
    return False


@fault("the streams race", races=True)
def gather_does_not_wait_for_its_bytes(cert: Json, rng: Random) -> object:
    for _, phase, copy in one(cert, rng, is_copy_out):
        if "wait" in beside(phase, copy, -1):
            remove(phase, beside(phase, copy, -1))
            return has_race(phase)
    return False


@fault(NOT_GATHERED[1])
def gathered_buffer_overwritten(cert: Json, rng: Random) -> object:
    found = one(cert, rng, lambda p, a: reads_of(p, a, "gathered"))
    for _, phase, reader in found:
        victim = rng.choice(reads_of(phase, reader, "gathered"))
        early = dict(victim, name="activation", purpose="temporary", count=1)
        insert_before(phase, reader, fill(add_buffer(phase, early)))
    return found


@fault("a buffer is read after it was overwritten")
def bucket_overwrites_an_activation(cert: Json, rng: Random) -> object:
    found = one(cert, rng, lambda p, a: reads_of(p, a, "temporary"))
    for cls, phase, reader in found:
        victim = rng.choice(reads_of(phase, reader, "temporary"))
        if victim["at"] < cls["persistent"]:
            return False
        bucket = dict(victim, name="gaps", purpose="bucket")
        insert_before(phase, reader, fill(add_buffer(phase, bucket)))
    return found


@fault(NOT_GATHERED[2])
def gather_from_another_shard(cert: Json, rng: Random) -> object:
    for cls, phase, copy in one(cert, rng, is_copy_out):
        own = shard_in(phase, copy, "reads")
        alike = [
            number
            for number, shard in enumerate(cls["shards"])
            if number != own and shard["parts"] == copy["parts"]
            if shard["axes"] == copy["axes"]
            and "gradients" not in shard["name"]
        ]
        if alike and first_reader(phase, beside(phase, copy, 1)):
            copy["reads"] = [add_view(cls, phase, rng.choice(alike))]
            return True
    return False


@fault(NOT_GATHERED[2])
def gather_from_a_stale_shard(cert: Json, rng: Random) -> object:
    """It holds the same parameters, but no update reaches it."""
    for cls, phase, copy in one(cert, rng, is_copy_out):
        own = shard_in(phase, copy, "reads")
        stale = dict(cls["shards"][own], at=cls["arena"])
        stale["frozen"] = [
            {
                "name": cert["parameters"][use["parameter"]]["name"],
                "value": use["value"][:2],
                "cut": [],
            }
            for use in cls["parameters"]
            if use["value"][2:] == [own]
        ]
        cls["shards"].append(stale)
        cls["arena"] = cls["persistent"] = bytes_of(stale)[1]
        copy["reads"] = [add_view(cls, phase, len(cls["shards"]) - 1)]
        return stale["frozen"] and first_reader(phase, beside(phase, copy, 1))
    return False


@fault("a parameter is gathered after its update")
def gather_after_the_update(cert: Json, rng: Random) -> object:
    for cls, phase, update in one(cert, rng, is_update):
        for copy in phase["actions"]:
            if (
                is_copy_out(phase, copy)
                and copy["reads"][0] == update["writes"][0]
            ):
                insert_after(phase, update, dict(copy))
                return cls
    return False


@fault("a sharded tensor is used where it has no elements")
def layer_reads_the_shard(cert: Json, rng: Random) -> object:
    found = one(cert, rng, lambda p, a: reads_of(p, a, "gathered"))
    for _, phase, reader in found:
        name = reads_of(phase, reader, "gathered")[0]["name"]
        empty = {"name": name, "purpose": "variable", "type": "f32", "count": 0}
        reader["reads"].append(
            add_buffer(phase, {**empty, "at": 0, "shard": 0})
        )
    return found


# ---- Shards and their updates -----------------------------------------------


def is_update(phase: Json, action: Json) -> bool:
    return "parts" in action and action.get("launch", "copy") not in (
        "copy",
        "downcast",
        "nn.accumulate",
        "sum_of_squares",
    )


def states_of(update: Json) -> list[int]:
    """A 16-bit copy is written too, but not read."""
    return [b for b in update["writes"][1:] if b in update["reads"]]


@fault("a shard is updated twice", "a parameter is written by something else")
def shard_updated_twice(cert: Json, rng: Random) -> object:
    found = one(cert, rng, is_update)
    for _, phase, update in found:
        insert_after(phase, update, dict(update))
    return found


@fault("a parameter is never updated", "a call gathers parts that no owner has")
def shard_never_updated(cert: Json, rng: Random) -> object:
    found = one(cert, rng, is_update)
    for _, phase, update in found:
        remove(phase, update)
    return found


@fault("an update does not work on its parameter's state")
def state_never_updated(cert: Json, rng: Random) -> object:
    found = one(cert, rng, lambda p, a: is_update(p, a) and states_of(a))
    for _, _, update in found:
        update["writes"].remove(states_of(update)[-1])
    return found


@fault("an update does not read its parameter")
def update_starts_from_a_state(cert: Json, rng: Random) -> object:
    found = one(cert, rng, lambda p, a: is_update(p, a) and states_of(a))
    for _, _, update in found:
        update["reads"][0] = update["writes"][1]
    return found


@fault("the shard of a frozen parameter is written")
def frozen_shard_written(cert: Json, rng: Random) -> object:
    for cls, phase, copy in one(cert, rng, is_copy_out):
        if "frozen" in cls["shards"][shard_in(phase, copy, "reads")]:
            write = dict(
                fill(copy["reads"][0]), axes=copy["axes"], parts=copy["parts"]
            )
            insert_before(phase, copy, write)
            return True
    return False


@fault("a parameter is sharded among ranks that have different parts")
def frozen_parts_taken_for_copies(cert: Json, rng: Random) -> object:
    shards = [
        s for c in cert["classes"] for s in c.get("shards", []) if "frozen" in s
    ]
    if shard := choose(rng, shards):
        rng.choice(shard["frozen"])["cut"] = shard["axes"]
    return shard


def one_shard(cert: Json, rng: Random) -> tuple[Json, Json]:
    cls = rng.choice(cert["classes"])
    return cls, rng.choice([s for s in cls["shards"] if s["elements"]])


def resize_part(cert: Json, rng: Random, by: int) -> bool:
    """One part changes, wherever this division of a bucket is stated."""
    old = one_shard(cert, rng)[1]["parts"]
    sizes = [size for size, times in old for _ in range(times)]
    owner = rng.choice([i for i, size in enumerate(sizes) if size])
    sizes[owner] = max(0, sizes[owner] + by)
    for cls in cert["classes"]:
        for each in cls["shards"] + [
            a for p in cls["phases"] for a in p["actions"]
        ]:
            if each.get("parts") == old:
                each["parts"] = [[size, 1] for size in sizes]
    return True


@fault("shards do not cover their bucket exactly once")
def parts_overlap(cert: Json, rng: Random) -> object:
    return resize_part(cert, rng, rng.randint(1, 16))


@fault("shards do not cover their bucket exactly once")
def parts_leave_a_gap(cert: Json, rng: Random) -> object:
    return resize_part(cert, rng, -rng.randint(1, 16))


@fault("a launch works on another part than its shard holds")
def owner_takes_another_part(cert: Json, rng: Random) -> object:
    def is_on_shard(phase: Json, action: Json) -> bool:
        operands = action.get("reads", []) + action.get("writes", [])
        return any("shard" in phase["buffers"][b] for b in operands)

    for _, _, launch in one(cert, rng, is_on_shard):
        old, launch["parts"] = launch["parts"], launch["parts"][::-1]
        return old != launch["parts"]
    return False


def change_shard(cls: Json, shard: Json, **members: int) -> None:
    number = next(i for i, each in enumerate(cls["shards"]) if each is shard)
    shard.update(members)
    for phase in cls["phases"]:
        for buffer in phase["buffers"]:
            if buffer.get("shard") == number and buffer["purpose"] == "bucket":
                buffer.update(members)


@fault("a shard buffer is too small")
def shard_buffer_too_small(cert: Json, rng: Random) -> object:
    cls, shard = one_shard(cert, rng)
    least = min(size for size, _ in shard["parts"])
    change_shard(cls, shard, count=least - 1)
    return least > 0


@fault("a buffer lies on a shard")
def shards_share_bytes(cert: Json, rng: Random) -> object:
    cls, shard = one_shard(cert, rng)
    other = rng.choice(cls["shards"])
    is_earlier = other["at"] < shard["at"] and other["count"] > 0
    change_shard(cls, shard, at=other["at"])
    return is_earlier


# ---- Gradients and micro-steps ----------------------------------------------


def is_sum(phase: Json, action: Json) -> bool:
    return (
        action.get("launch") == "nn.accumulate"
        and shard_in(phase, action, "writes") is not None
    )


def is_push(phase: Json, action: Json) -> bool:
    return action.get("kind") == "reduce_scatter" and is_sum(
        phase, beside(phase, action, 1)
    )


@fault("a gradient is added to its shard without being reduced")
def micro_step_not_reduced(cert: Json, rng: Random) -> object:
    found = one_call(cert, rng, is_push)
    for _, phase, push in found:
        remove(phase, push)
    return found


@fault("a call reduces what is divided")
def micro_step_reduced_twice(cert: Json, rng: Random) -> object:
    found = one_call(cert, rng, is_push)
    for _, phase, push in found:
        insert_after(phase, push, dict(push))
    return found


@fault(
    "micro-batches add to different accumulators",
    "a parameter is updated without a gradient",
)
def micro_step_not_added(cert: Json, rng: Random) -> object:
    found = one_call(cert, rng, is_push)
    for _, phase, push in found:
        remove(phase, beside(phase, push, 1))
    return found


@fault("an accumulator is used before its sum is complete")
def micro_step_added_twice(cert: Json, rng: Random) -> object:
    for cls, phase, add in one(cert, rng, is_sum):
        insert_after(phase, add, dict(add))
        return loop_of(cls)
    return False


@fault("a sum leaves out all micro-batches but the last")
def micro_steps_overwrite(cert: Json, rng: Random) -> object:
    for cls, phase, add in one(cert, rng, is_sum):
        shard = shard_in(phase, add, "writes")
        for each in cls["phases"]:
            for action in each["actions"]:
                if (
                    is_sum(each, action)
                    and shard_in(each, action, "writes") == shard
                ):
                    action["launch"] = "copy"
        return loop_of(cls)
    return False


@fault("a shard gets something else than its gradient")
def unreduced_gradient_overwritten(cert: Json, rng: Random) -> object:
    found = one(cert, rng, is_push)
    for _, phase, push in found:
        early = dict(
            buffer_of(phase, push), name="activation", purpose="temporary"
        )
        insert_before(
            phase, push, fill(add_buffer(phase, dict(early, count=1)))
        )
    return found


@fault("the gap between two gradients is not zero")
def gaps_not_zeroed(cert: Json, rng: Random) -> object:
    def zeroes(phase: Json, action: Json) -> bool:
        names = [phase["buffers"][b]["name"] for b in action.get("writes", [])]
        return any(name.startswith("gaps of") for name in names)

    for _, phase, launch in one(cert, rng, zeroes):
        del launch["neutral"]
        return phase
    return False


@fault("ranks that communicate in a loop have different trip counts")
def unequal_trip_counts(cert: Json, rng: Random) -> object:
    """One rank makes a trip of another one, so the samples still add up."""
    cert.update(one_class_per_rank(cert))
    if not all(map(loop_of, cert["classes"])) or len(cert["grid"]) > 1:
        return False
    inputs = []
    more, fewer = rng.sample(cert["classes"], 2)
    for cls, change in ((more, 1), (fewer, -1)):
        step = step_of(cls)
        if not any("call" in a for a in fragments_of(step)["backward"]):
            return False
        loop_of(cls)["repeat"] += change
        for call in step["schedule"]:
            if "batch" in call:
                call["batch"] += change
        inputs.append([a["inputs"] for a in step["actions"] if "inputs" in a])
    return inputs[0] == inputs[1]


@fault("a mean gives its terms wrong weights")
def ranks_weighted_equally(cert: Json, rng: Random) -> object:
    """The mean of the ranks' means, though their shares differ."""
    cls = rng.choice(cert["classes"])
    means = [a["mean"] for a in step_of(cls)["actions"] if "mean" in a]
    if not means:
        return False
    # Each mean has a launch in the loop, and one for the last micro-batch.
    trips = [loop_of(cls)["repeat"], 1] if loop_of(cls) else [1]
    count, rest = divmod(len(means), len(trips))
    if rest:
        return False
    launches = means[rng.randrange(count) :: count]
    terms = sum(
        times * each["terms"]
        for times, each in zip(trips, launches, strict=True)
    )
    mean = rng.choice(launches)
    ranks = math.prod(
        size for axis, size in cert["grid"] if axis in mean["over"]
    )
    right, mean["scale"] = mean["scale"], 1 / (terms * ranks)
    return not math.isclose(right, mean["scale"], rel_tol=1e-3)


# ---- Replicas and the norm --------------------------------------------------


def is_of_replicas(phase: Json, action: Json) -> bool:
    return "call" in action and "shard" in buffer_of(phase, action)


@fault("a parameter is updated with a gradient that is not reduced")
def replicas_not_reduced(cert: Json, rng: Random) -> object:
    found = one_call(cert, rng, is_of_replicas)
    for _, phase, call in found:
        remove(phase, call)
    return found


@fault("a value is reduced over an axis over which it is not partial")
def replicas_reduced_twice(cert: Json, rng: Random) -> object:
    found = one_call(cert, rng, is_of_replicas)
    for _, phase, call in found:
        insert_after(phase, call, dict(call))
    return found


@fault("a call mixes different shards")
def owners_taken_for_replicas(cert: Json, rng: Random) -> object:
    found = one_call(cert, rng, is_of_replicas)
    for cls, phase, call in found:
        call["axes"] = (
            call["axes"]
            + cls["shards"][buffer_of(phase, call)["shard"]]["axes"]
        )
    return found


@fault("the norm does not count a gradient once")
def norm_miscounts_a_shard(cert: Json, rng: Random) -> object:
    found = one(
        cert,
        rng,
        lambda p, a: a.get("launch") == "sum_of_squares" and "parts" in a,
    )
    for _, phase, squares in found:
        if rng.random() < 0.5:
            remove(phase, squares)
        else:
            squares["copies"] *= 2
    return found
