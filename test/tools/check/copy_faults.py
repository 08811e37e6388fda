# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Faults that would let layers read a stale or wrong 16-bit copy of a weight."""

from random import Random

from certificates import calls_of, insert_before, remove, step_of
from zero_faults import Fault, Json, fault, one, one_call

FAULTS: dict[str, Fault] = {}
MESSAGES: dict[str, tuple[str, ...]] = {}

STALE = "a 16-bit copy is stale"


def is_half(phase: Json, buffer: int) -> bool:
    return phase["buffers"][buffer]["type"] in ("bf16", "f16")


def writes_copy(phase: Json, action: Json) -> bool:
    """Whether `action` is an update that also writes a bucket of copies."""
    writes = action.get("writes", [])
    return (
        len(writes) > 1
        and phase["buffers"][writes[-1]]["purpose"] == "bucket"
        and is_half(phase, writes[-1])
    )


def reads_copy(phase: Json, action: Json) -> bool:
    buffers = [phase["buffers"][b] for b in action.get("reads", [])]
    return any(buffer["purpose"] == "downcast" for buffer in buffers)


@fault(STALE, "a call gathers parts that no owner has made")
def update_leaves_copy(cert: Json, rng: Random) -> bool:
    for _, _, update in one(cert, rng, writes_copy):
        return update["writes"].pop() >= 0
    return False


@fault(STALE)
def missing_downcast(cert: Json, rng: Random) -> bool:
    for _, phase, launch in one(
        cert, rng, lambda _, a: a.get("launch") == "downcast"
    ):
        remove(phase, launch)
        return True
    return False


@fault(STALE, "a value is read of which this rank has only its part")
def missing_gather_of_copies(cert: Json, rng: Random) -> bool:
    found = one_call(
        cert,
        rng,
        lambda p, c: c["label"].startswith("fetch") and is_half(p, c["buffer"]),
    )
    for _, phase, call in found:
        remove(phase, call)
    return bool(found)


@fault(STALE)
def missing_refresh(cert: Json, _: Random) -> bool:
    for cls in cert["classes"]:
        cls["phases"] = [p for p in cls["phases"] if p["phase"] != "refresh"]
    return True


@fault(STALE, "a value is read of which this rank has only its part")
def downcast_before_fetch(cert: Json, rng: Random) -> bool:
    for _, step, launch in one(
        cert,
        rng,
        lambda p, a: p["phase"] == "step" and a.get("launch") == "downcast",
    ):
        remove(step, launch)
        fetch = next(c for c in calls_of(step) if c["buffer"] in launch["reads"])
        insert_before(step, fetch, launch)
        return True
    return False


@fault("a 16-bit copy is made from something else than its parameter")
def copy_of_another_bucket(cert: Json, rng: Random) -> bool:
    for _, phase, launch in one(
        cert, rng, lambda _, a: a.get("launch") == "downcast" and "parts" not in a
    ):
        others = [
            a["reads"]
            for a in phase["actions"]
            if a.get("launch") == "downcast" and a is not launch
        ]
        launch["reads"] = rng.choice(others or [launch["reads"]])
        return True
    return False


@fault(
    "a 16-bit copy is read after its parameter was updated",
    "a gradient is taken at a mixed parameter",
)
def copy_read_after_update(cert: Json, rng: Random) -> bool:
    for cls, phase, launch in one(cert, rng, reads_copy):
        if phase is not step_of(cls) or "schedule" in phase:
            return False
        copies = [
            b for b in launch["reads"] if phase["buffers"][b]["purpose"] == "downcast"
        ]
        phase["actions"].append({**launch, "reads": copies})
        return True
    return False


@fault("a 16-bit copy is overwritten")
def layer_writes_copy(cert: Json, rng: Random) -> bool:
    for cls, phase, launch in one(cert, rng, reads_copy):
        if phase is not step_of(cls):
            return False
        copy = next(
            b for b in launch["reads"] if phase["buffers"][b]["purpose"] == "downcast"
        )
        write = {"launch": "nn.fused", "stream": "compute", "reads": []}
        insert_before(phase, launch, {**write, "writes": [copy]})
        return True
    return False
