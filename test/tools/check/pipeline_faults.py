# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Faults in the schedules, messages, rings and tied weights of pipelines."""

import re
from collections.abc import Iterator
from random import Random

from certificates import copy_of, fragments_of, name_of, ranks_of, step_of
from fault_kinds import choose
from zero_faults import Fault, Json, fault

FAULTS: dict[str, Fault] = {}
MESSAGES: dict[str, tuple[str, ...]] = {}
# The first error names a stage and a micro-batch.
DETAILS = re.compile(r"stages? \d.*micro-batch \d", re.DOTALL)

NOT_ONCE = "the schedule does not run each micro-batch once"
UNMATCHED = ("a message is sent that is not", "a message is awaited that is")
OVERWRITTEN = "a slot of a ring is overwritten before it is read"
STALE = (
    "an action reads what an earlier micro-batch has left",
    "a buffer is read before it is written",
    "a buffer is read after it was overwritten",
    OVERWRITTEN,
)


def unroll(cert: Json) -> None:
    """Writes out the loops of all schedules."""
    for cls in cert["classes"]:
        entries = []
        for entry in step_of(cls)["schedule"]:
            for trip in range(entry.get("repeat", 1)):
                shift = trip * entry.get("stride", 0)
                for each in copy_of(entry.get("schedule", [entry])):
                    if "batch" in each:
                        each["batch"] += shift
                    for message in each.get("transfer", []):
                        message[2] += shift
                    entries.append(each)
        step_of(cls)["schedule"] = entries


def other_program(cert: Json) -> Json:
    cert = copy_of(cert)
    unroll(cert)
    return cert


def mailboxes_of(phase: Json) -> list[Json]:
    return [b for b in phase["buffers"] if b["purpose"] == "mailbox"]


def messages_of(step: Json, direction: str) -> list[Json]:
    """The messages of an unrolled step for which it has mailboxes."""
    channels = {mailbox["channel"] for mailbox in mailboxes_of(step)}
    return [
        message
        for entry in step["schedule"]
        for message in entry.get("transfer", [])
        if message[0] == direction and message[1] in channels
    ]


def used_mailboxes(step: Json, direction: str) -> list[Json]:
    channels = {message[1] for message in messages_of(step, direction)}
    return [m for m in mailboxes_of(step) if m["channel"] in channels]


def one_step(cert: Json, rng: Random) -> Json:
    unroll(cert)
    return step_of(rng.choice(cert["classes"]))


def all_transfers(cert: Json) -> Iterator[tuple[list[Json], Json]]:
    for cls in cert["classes"]:
        schedule = step_of(cls)["schedule"]
        for entry in [each for each in schedule if "transfer" in each]:
            yield schedule, entry


def place_in(entries: list[Json], entry: Json) -> int:
    return next(i for i, each in enumerate(entries) if each is entry)


def is_on(buffer: Json, mailbox: Json) -> bool:
    return buffer["at"] == mailbox["at"] and buffer["name"] == mailbox["name"]


def transfers_for(step: Json, run: Json, messages: list[Json]) -> list[Json]:
    """A transfer for each of the messages that a call awaits."""
    name = name_of({**run, "fragment": run["run"]})
    channels = {action.get("await") for action in fragments_of(step)[name]}
    return [
        {"transfer": [message]}
        for message in sorted(messages)
        if message[1] in channels and run.get("batch", message[2]) == message[2]
    ]


# ---- Schedules -------------------------------------------------------------


@fault("ranks wait for each other in a circle", races=True)
def both_ends_send_first(cert: Json, _: Random) -> bool:
    """Each call receives right before it and sends right after it. In 1F1B two
    neighbours then send to each other, and both block."""
    unroll(cert)
    for cls in cert["classes"]:
        step = step_of(cls)
        sends, receives = (messages_of(step, d) for d in ("send", "receive"))
        runs = [entry for entry in step["schedule"] if "run" in entry]
        step["schedule"] = []
        for run in runs:
            step["schedule"] += [
                *transfers_for(step, run, receives),
                run,
                *transfers_for(step, run, sends),
            ]
    first = step_of(cert["classes"][0])["schedule"]
    order = " ".join(entry["run"] for entry in first if "run" in entry)
    is_linear = len(cert["pipeline"]["placement"]) == cert["grid"][0][1]
    return is_linear and "backward last_forward backward" in order


@fault(NOT_ONCE, races=True)
def micro_batch_skipped(cert: Json, rng: Random) -> bool:
    schedule = one_step(cert, rng)["schedule"]
    schedule.remove(rng.choice([e for e in schedule if "batch" in e]))
    return True


@fault(NOT_ONCE, races=True)
def micro_batches_swapped(cert: Json, rng: Random) -> bool:
    runs = [e for e in one_step(cert, rng)["schedule"] if "batch" in e]
    a, b = rng.sample(runs, 2)
    a["batch"], b["batch"] = b["batch"], a["batch"]
    return (a["run"], a["stage"]) == (b["run"], b["stage"])


# ---- Messages --------------------------------------------------------------


@fault(*UNMATCHED, races=True)
def messages_swapped_at_one_end(cert: Json, rng: Random) -> bool:
    messages = messages_of(one_step(cert, rng), rng.choice(["send", "receive"]))
    if len(messages) < 2:
        return False
    a, b = rng.sample(messages, 2)
    a[2], b[2] = b[2], a[2]
    return a[1] == b[1]


@fault(*STALE, races=True)
def message_skipped_at_both_ends(cert: Json, rng: Random) -> bool:
    message = choose(rng, messages_of(one_step(cert, rng), "receive"))
    for _, entry in all_transfers(cert) if message else []:
        entry["transfer"] = [
            each for each in entry["transfer"] if each[1:] != message[1:]
        ]
    return bool(message)


@fault(*STALE, races=True)
def message_sent_before_it_is_made(cert: Json, rng: Random) -> bool:
    message = choose(rng, messages_of(one_step(cert, rng), "send"))
    for schedule, entry in all_transfers(cert) if message else []:
        moved = [m for m in entry["transfer"] if m[1:] == message[1:]]
        entry["transfer"] = [m for m in entry["transfer"] if m not in moved]
        schedule.insert(0, {"transfer": moved})
    return bool(message)


@fault(
    *UNMATCHED,
    "a message stays in its pipeline rank",
    "a training step communicates across replicas",
    races=True,
)
def wrong_peer(cert: Json, rng: Random) -> bool:
    step = one_step(cert, rng)
    mailbox = choose(rng, used_mailboxes(step, rng.choice(["send", "receive"])))
    ranks = [rank for cls in cert["classes"] for rank in ranks_of(cls)]
    if mailbox:
        peers = mailbox["peers"]
        peers[0] = rng.choice([rank for rank in ranks if rank != peers[0]])
    return bool(mailbox)


@fault(*UNMATCHED, races=True)
def wrong_count(cert: Json, rng: Random) -> bool:
    step = one_step(cert, rng)
    mailbox = choose(rng, used_mailboxes(step, rng.choice(["send", "receive"])))
    if mailbox:
        mailbox["count"] -= 1
    return bool(mailbox)


@fault("a partial value is sent to another stage", races=True)
def partial_message(cert: Json, rng: Random) -> bool:
    step = one_step(cert, rng)
    axes = [a[0] for a in cert["grid"][1:] if a[1] > 1 and len(a) == 2]
    mailbox = choose(rng, used_mailboxes(step, "send"))
    if not axes or not mailbox or "gossip" in cert:
        return False

    def uses(action: Json, key: str) -> bool:
        return any(is_on(step["buffers"][b], mailbox) for b in action[key])

    launches = [action for action in step["actions"] if "launch" in action]
    writers = [launch for launch in launches if uses(launch, "writes")]
    if any(uses(launch, "reads") for launch in launches) or any(
        "partial" in launch or len(launch["writes"]) > 1 for launch in writers
    ):
        return False
    for launch in writers:
        launch.update(partial=[axes[:1]], by="sum")
    return bool(writers)


# ---- Rings -----------------------------------------------------------------


@fault(OVERWRITTEN, races=True)
def ring_too_shallow(cert: Json, rng: Random) -> bool:
    step = one_step(cert, rng)

    def ring_of(buffer: Json) -> tuple[int, int]:
        return buffer.get("depth", 0), buffer.get("stride", 0)

    # What is sent has a slot to spare, which only serves overlap.
    spare = {ring_of(mailbox) for mailbox in used_mailboxes(step, "send")}
    saved = [b for b in step["buffers"] if b["purpose"] == "temporary"]
    ring = choose(rng, sorted({ring_of(b) for b in saved} - spare - {(0, 0)}))
    for buffer in step["buffers"]:
        if ring_of(buffer) == ring:
            buffer["depth"] -= 1
    return bool(ring)


@fault("the streams race for bytes of the arena", races=True)
def missing_await(cert: Json, rng: Random) -> bool:
    step = one_step(cert, rng)
    received = {m["channel"] for m in used_mailboxes(step, "receive")}
    actions = rng.choice(list(fragments_of(step).values()))
    if not any(action.get("await") in received for action in actions):
        return False
    # Any earlier wait for the comm stream may cover the message too.
    first = place_in(step["actions"], actions[0])
    if any("wait" in each for each in step["actions"][: first + len(actions)]):
        return False
    step["actions"] = [
        action
        for i, action in enumerate(step["actions"])
        if "await" not in action or i >= first + len(actions)
    ]
    return True


# ---- Tied weights ----------------------------------------------------------


def sum_with_message(cert: Json, rng: Random) -> tuple[Json, int] | None:
    """A launch that adds a received gradient to others, and that operand."""
    step = one_step(cert, rng)
    return choose(
        rng,
        [
            (launch, buffer)
            for mailbox in used_mailboxes(step, "receive")
            for launch in step["actions"]
            if launch.get("linear") or launch.get("launch") == "nn.add"
            for buffer in launch["reads"]
            if mailbox["carries"] == "gradients"
            and len(launch["reads"]) > 1
            and is_on(step["buffers"][buffer], mailbox)
        ],
    )


@fault("a shared parameter's gradient leaves out a stage", races=True)
def tied_gradient_left_out(cert: Json, rng: Random) -> bool:
    if found := sum_with_message(cert, rng):
        found[0]["reads"].remove(found[1])
    return bool(found)


@fault("a shared parameter's gradient counts a stage twice", races=True)
def tied_gradient_added_twice(cert: Json, rng: Random) -> bool:
    if found := sum_with_message(cert, rng):
        found[0]["reads"].append(rng.choice(found[0]["reads"]))
    return bool(found)


@fault("the norm does not count a gradient once", races=True)
def tied_gradient_twice_in_norm(cert: Json, _: Random) -> bool:
    is_changed = False
    for cls in cert["classes"]:
        for use in cls["parameters"]:
            holders = len(cert["parameters"][use["parameter"]]["held_by"])
            for launch in step_of(cls)["actions"] if holders > 1 else []:
                if (
                    launch.get("launch") == "sum_of_squares"
                    and launch["reads"][0] in use["update"]["reads"]
                ):
                    launch["copies"] = max(launch["copies"] // holders, 1)
                    is_changed = True
    return is_changed
