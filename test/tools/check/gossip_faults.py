# ===- gossip_faults.py - faults of programs with gossip ------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Rounds, exchanges, their order, and what must hold inside a replica.

As in zero_faults.py a fault is made on one stream unless it is a race.
"""

from random import Random
from typing import NamedTuple

import zero_faults
from certificates import (
    buffer_of,
    calls_of,
    coordinates,
    group_size,
    has_race,
    index_of,
    insert_after,
    insert_before,
    loop_of,
    one_class_per_rank,
    ranks_of,
    remove,
    significant,
    step_of,
)
from fault_kinds import choose
from zero_faults import (
    Fault,
    Json,
    add_buffer,
    fault,
    fill,
    one,
    one_call,
    states_of,
)

FAULTS: dict[str, Fault] = {}
MESSAGES: dict[str, tuple[str, ...]] = {}

NOT_STOCHASTIC = "mixing is not doubly stochastic"
NOT_CONNECTED = "a period does not connect all replicas"
NOT_CURRENT = "a mix does not start from the parameters of this step"
DIFFERENT = "ranks of one communicator issue different calls"
UNMATCHED = "a rank issues a call that others of its communicator do not"
ACROSS = "a training step communicates across replicas"


class Mix(NamedTuple):
    """What one class does for one bucket."""

    cls: Json
    step: Json
    copy: Json
    call: Json
    scale: Json
    update: Json


def mixes_of(cls: Json) -> list[Mix]:
    step = step_of(cls)

    def launch(key: str, buffer: int) -> Json:
        return next(a for a in step["actions"] if a.get(key) == [buffer])

    found = []
    for call in calls_of(step):
        if call["kind"] != "mix" or call["count"] == 0:
            continue
        scale = launch("reads", call["buffer"])
        update = next(
            use["update"]
            for use in cls["parameters"]
            if "update" in use
            and use["update"]["writes"][0] == scale["writes"][0]
        )
        copy = launch("writes", call["buffer"])
        found.append(Mix(cls, step, copy, call, scale, update))
    return found


def one_bucket(cert: Json, rng: Random) -> list[Mix]:
    """The mix of one bucket in every class."""
    mixes = [mix for cls in cert["classes"] for mix in mixes_of(cls)]
    label = rng.choice(mixes).call["label"]
    return [mix for mix in mixes if mix.call["label"] == label]


def one_rank(cert: Json, rng: Random) -> list[Mix]:
    """The mixes of one rank, which becomes a class, in a random order."""
    cert.update(one_class_per_rank(cert))
    mixes = mixes_of(rng.choice(cert["classes"]))
    return rng.sample(mixes, len(mixes))


def move_before(step: Json, anchor: Json, *actions: Json) -> None:
    for action in actions:
        remove(step, action)
    insert_before(step, anchor, *actions)


def inner_axes(cert: Json) -> list[str]:
    axes = [a for a, _ in cert["grid"] if a not in cert["gossip"]["axes"]]
    return significant(cert, axes)


# ---- Doubly stochastic ------------------------------------------------------


@fault(NOT_STOCHASTIC)
def replica_in_no_group(cert: Json, rng: Random) -> object:
    rng.choice(cert["gossip"]["rounds"]).pop()
    return True


@fault(NOT_STOCHASTIC)
def peers_take_the_maximum(cert: Json, rng: Random) -> object:
    for mix in one_bucket(cert, rng):
        mix.call["reduction"] = "max"
    return True


@fault("a mixed bucket is used without being scaled")
def sum_taken_for_the_mean(cert: Json, rng: Random) -> object:
    for mix in one_bucket(cert, rng):
        mix.scale["launch"] = "copy"
        del mix.scale["mix_phase"]
    return True


@fault(NOT_STOCHASTIC)
def scaled_without_a_sum(cert: Json, rng: Random) -> object:
    for mix in one_bucket(cert, rng):
        remove(mix.step, mix.call)
    return True


@fault(NOT_STOCHASTIC)
def scaled_by_another_group(cert: Json, rng: Random) -> object:
    every = cert["gossip"]["every"]
    scale = one_rank(cert, rng)[0].scale
    scale["mix_phase"] = (scale["mix_phase"] + 1) % every
    return every > 1


# ---- Connected --------------------------------------------------------------


@fault(NOT_CONNECTED)
def replica_always_alone(cert: Json, rng: Random) -> object:
    rounds = cert["gossip"]["rounds"]
    lonely = rng.randrange(len(rounds[0]))
    for groups in rounds:
        groups[lonely] = len(groups)
    return True


@fault(NOT_CONNECTED)
def one_round_for_ever(cert: Json, rng: Random) -> object:
    rounds = cert["gossip"]["rounds"]
    groups = rng.choice(rounds)
    rounds[:] = [groups] * len(rounds)
    return len(set(groups)) > 1


@fault("a bucket is never mixed")
def phase_never_comes(cert: Json, rng: Random) -> object:
    for mix in one_bucket(cert, rng):
        mix.call["mix_phase"] = mix.scale["mix_phase"] = cert["gossip"]["every"]
    return True


# ---- Exchanges match --------------------------------------------------------


@fault(DIFFERENT, UNMATCHED)
def peer_skips_a_mix(cert: Json, rng: Random) -> object:
    mix = one_rank(cert, rng)[0]
    remove(mix.step, mix.call)
    return True


@fault(DIFFERENT)
def peer_swaps_two_mixes(cert: Json, rng: Random) -> object:
    mixes = one_rank(cert, rng)[:2]
    mixes.sort(key=lambda mix: index_of(mix.step, mix.call))
    if len(mixes) == 2:
        move_before(mixes[0].step, mixes[0].copy, mixes[1].copy, mixes[1].call)
    return len(mixes) == 2


@fault(DIFFERENT)
def peer_mixes_in_another_phase(cert: Json, rng: Random) -> object:
    every = cert["gossip"]["every"]
    mix = one_rank(cert, rng)[0]
    phase = (mix.call["mix_phase"] + 1) % every
    mix.call["mix_phase"] = mix.scale["mix_phase"] = phase
    return every > 1


@fault(DIFFERENT, "a call has a wrong number of elements")
def peer_sends_fewer_elements(cert: Json, rng: Random) -> object:
    one_rank(cert, rng)[0].call["count"] -= 1
    return True


@fault("a bucket holds other parameters on other ranks")
def peer_sends_another_bucket(cert: Json, rng: Random) -> object:
    first, *others = one_rank(cert, rng)
    if others and "parts" not in first.copy and "parts" not in others[0].copy:
        first.copy["reads"] = others[0].copy["reads"]
        return True
    return False


@fault("replicas have different shards of a bucket")
def replica_shards_in_its_own_way(cert: Json, rng: Random) -> object:
    """All is right inside the replica, and the counts are the peers'."""
    mix = one_rank(cert, rng)[0]
    old = mix.copy.get("parts", [])
    # The outer two of three owners have equal shares, and so room for either part.
    if len(old) != 3 or old == old[::-1]:
        return False
    own = coordinates(cert, ranks_of(mix.cls)[0])
    for cls in cert["classes"]:
        at = coordinates(cert, ranks_of(cls)[0])
        if any(at[axis] != own[axis] for axis in cert["gossip"]["axes"]):
            continue
        actions = [a for phase in cls["phases"] for a in phase["actions"]]
        for each in cls["shards"] + actions:
            if each.get("parts") == old:
                each["parts"] = old[::-1]
    return True


@fault("a mix joins other ranks than peers")
def mix_joins_a_replica(cert: Json, rng: Random) -> object:
    for mix in one_bucket(cert, rng):
        mix.call["axes"] = mix.call["axes"] + inner_axes(cert)
    return inner_axes(cert)


# ---- Deadlocks and races ----------------------------------------------------


@fault("ranks wait for each other in a circle")
def mix_and_reduction_cross(cert: Json, rng: Random) -> object:
    """One rank mixes after a call for which the rest of its replica waits, and
    so does a peer of theirs. Every communicator sees its calls in order."""
    if not inner_axes(cert):
        return False
    cert.update(one_class_per_rank(cert))
    first = rng.choice(cert["classes"])
    own = coordinates(cert, ranks_of(first)[0])
    opposite = next(
        cls
        for cls in cert["classes"]
        if all(
            at != own[axis]
            for axis, at in coordinates(cert, ranks_of(cls)[0]).items()
            if significant(cert, [axis])
        )
    )
    for cls in (first, opposite):
        mix = mixes_of(cls)[-1]
        actions = mix.step["actions"]
        between = actions[
            index_of(mix.step, mix.call) + 1 : index_of(mix.step, mix.scale)
        ]
        if not any("call" in a for a in between):
            return False
        move_before(mix.step, mix.scale, mix.call)
    return True


@fault("the streams race", races=True)
def mix_not_waited_for(cert: Json, rng: Random) -> object:
    mix = one_rank(cert, rng)[0]
    mixed = {
        zero_faults.beside(mix.step, each.call, 1).get("record", -1)
        for each in mixes_of(mix.cls)
    }
    mix.step["actions"] = [
        a for a in mix.step["actions"] if a.get("wait") not in mixed
    ]
    return has_race(mix.step)


@fault("the streams race", races=True)
def copy_overtakes_the_last_update(cert: Json, rng: Random) -> object:
    """Only the next step's copy is too early for an update in the background."""
    mix = one_rank(cert, rng)[0]
    if mix.update["stream"] != "comm":
        return False
    mix.copy["stream"] = "compute"
    remove(mix.step, mix.copy)
    event = 1 + max(a.get("record", 0) for a in mix.step["actions"])
    mix.step["actions"][:0] = [
        mix.copy,
        {"record": event, "stream": "compute"},
        {"wait": event, "stream": "comm"},
    ]
    return has_race(mix.step)


@fault("the streams race", races=True)
def next_step_overtakes_the_mean(cert: Json, rng: Random) -> object:
    """Mean and update move behind the step's end, and nothing waits for them."""
    mix = one_rank(cert, rng)[0]
    if mix.update["stream"] != "compute" or "parts" in mix.update:
        return False
    event = 1 + max(a.get("record", 0) for a in mix.step["actions"])
    for action in (mix.scale, mix.update):
        remove(mix.step, action)
        action["stream"] = "comm"
    mix.step["actions"] += [
        {"record": event, "stream": "compute"},
        {"wait": event, "stream": "comm"},
        mix.scale,
        mix.update,
    ]
    return has_race(mix.step)


# ---- Once per step, from the current value ----------------------------------


@fault("a parameter is updated without being mixed")
def bucket_not_mixed(cert: Json, rng: Random) -> object:
    for mix in one_bucket(cert, rng):
        for action in (mix.copy, mix.call, mix.scale):
            remove(mix.step, action)
    return True


@fault("a parameter is updated without being mixed")
def mean_overwrites_the_update(cert: Json, rng: Random) -> object:
    mix = one_rank(cert, rng)[0]
    move_before(mix.step, mix.scale, mix.update)
    return True


@fault("a parameter is mixed twice in a step")
def summed_twice(cert: Json, rng: Random) -> object:
    for mix in one_bucket(cert, rng):
        insert_after(mix.step, mix.call, dict(mix.call))
    return True


@fault(NOT_CURRENT)
def last_sum_is_mixed_again(cert: Json, rng: Random) -> object:
    for mix in one_bucket(cert, rng):
        remove(mix.step, mix.copy)
    return True


@fault(NOT_CURRENT)
def copied_at_the_end_of_the_step(cert: Json, rng: Random) -> object:
    """The first step, and the first one after a checkpoint, would mix nothing."""
    for mix in one_bucket(cert, rng):
        remove(mix.step, mix.copy)
        mix.step["actions"].append(mix.copy)
    return True


@fault(NOT_CURRENT)
def gradients_are_mixed(cert: Json, rng: Random) -> object:
    for mix in one_bucket(cert, rng):
        mix.copy["reads"] = [mix.update["reads"][1]]
    return not any(loop_of(cls) for cls in cert["classes"])


@fault("a bucket gets the mix of another one")
def mean_of_another_bucket(cert: Json, rng: Random) -> object:
    first, *others = one_rank(cert, rng)
    if others and first.copy.get("parts") == others[0].copy.get("parts"):
        first.scale["reads"] = others[0].scale["reads"]
        return True
    return False


@fault("a mixed bucket holds something else")
def mixed_bucket_overwritten(cert: Json, rng: Random) -> object:
    mix = one_rank(cert, rng)[0]
    mixed = buffer_of(mix.step, mix.call)
    early = dict(mixed, name="activation", purpose="temporary", count=1)
    insert_before(mix.step, mix.scale, fill(add_buffer(mix.step, early)))
    return "shard" not in mixed


@fault("a mix overwrites a variable")
def mixed_bucket_on_a_state(cert: Json, rng: Random) -> object:
    mix = one_rank(cert, rng)[0]
    if not states_of(mix.update) or "parts" in mix.update:
        return False
    state = mix.step["buffers"][mix.update["writes"][1]]
    buffer_of(mix.step, mix.call)["at"] = state["at"]
    return True


@fault("a gradient is taken at a mixed parameter")
def mean_before_the_forward_pass(cert: Json, rng: Random) -> object:
    mix = one_rank(cert, rng)[0]
    remove(mix.step, mix.scale)
    insert_after(mix.step, mix.call, mix.scale)
    return True


@fault("replicas are mixed outside the step")
def mixed_in_every_micro_step(cert: Json, rng: Random) -> object:
    for mix in one_bucket(cert, rng):
        if not loop_of(mix.cls):
            return False
        for fragment in list(mix.step["actions"]):
            if fragment.get("fragment") == "backward":
                insert_after(mix.step, fragment, dict(mix.call))
    return True


# ---- Replicas ---------------------------------------------------------------


def is_inner_sum(phase: Json, action: Json) -> bool:
    return phase["phase"] == "step" and action.get("kind") == "all_reduce"


@fault(ACROSS)
def loss_of_all_replicas(cert: Json, rng: Random) -> object:
    for cls in cert["classes"]:
        step = step_of(cls)
        loss = next(
            i for i, b in enumerate(step["buffers"]) if b["purpose"] == "result"
        )
        call = dict(mixes_of(cls)[0].call, kind="all_reduce", label="loss")
        del call["mix_phase"]
        step["actions"].append(dict(call, buffer=loss, count=1))
    return True


@fault(ACROSS)
def reduced_over_all_replicas(cert: Json, rng: Random) -> object:
    found = one_call(cert, rng, is_inner_sum)
    for _, _, call in found:
        call["axes"] = cert["gossip"]["axes"] + call["axes"]
    return found


@fault("a replica has only a part of the model")
def sharded_among_replicas(cert: Json, rng: Random) -> object:
    shards = [s for cls in cert["classes"] for s in cls.get("shards", [])]
    if shard := choose(rng, shards):
        shard["axes"] = cert["gossip"]["axes"]
    return shard


@fault("replicas do not divide the terms of a mean")
def replicas_have_the_same_samples(cert: Json, rng: Random) -> object:
    found = one(cert, rng, lambda _, action: "mean" in action)
    for _, _, launch in found:
        launch["mean"]["over"] = inner_axes(cert)
    return found


@fault("a replica's gradient has a wrong weight")
def factor_counts_ranks(cert: Json, rng: Random) -> object:
    mix = one_rank(cert, rng)[0]
    factor = mix.step["buffers"][mix.update["reads"][-1]]
    if "number" not in factor:
        return False
    factor["number"] *= group_size(cert, inner_axes(cert))
    return inner_axes(cert)


@fault(
    "a replica's gradient has a wrong weight",
    "a parameter is updated before the norm is known",
)
def factor_left_out(cert: Json, rng: Random) -> object:
    one_rank(cert, rng)[0].update["reads"].pop()
    return True


@fault("a parameter is updated with a gradient that is not reduced")
def replica_does_not_reduce(cert: Json, rng: Random) -> object:
    found = one_call(
        cert, rng, lambda _, call: call["label"].startswith("push bucket")
    )
    for _, phase, push in found:
        if zero_faults.is_push(phase, push):
            return False
        remove(phase, push)
    return found


@fault("the norm leaves out the shards of other ranks")
def norm_of_one_rank(cert: Json, rng: Random) -> object:
    found = one_call(
        cert, rng, lambda _, call: call["label"] == "gradient squares"
    )
    for _, phase, call in found:
        remove(phase, call)
    return found


for inherited in (
    "gather-dropped",
    "gathered-buffer-overwritten",
    "micro-step-not-reduced",
    "norm-miscounts-a-shard",
    "ranks-weighted-equally",
):
    FAULTS[inherited] = zero_faults.FAULTS[inherited]
    MESSAGES[inherited] = zero_faults.MESSAGES[inherited]
