# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Takes chats through every chat template that TRL ships.

TRL has a twin of most templates, whose `{% generation %}` blocks mark what the
model writes. The tokenizer here knows no stop token but eos, so the end of each
answer must be found from the template alone.
"""

import itertools
import json
import re
from pathlib import Path

import harness
import jinja2
import pytest
import trl
from harness import IGNORED, array
from trl.chat_template_utils import get_training_chat_template

FOLDER = Path(trl.__file__).parent / "chat_templates"
TEMPLATES = {
    f.stem: f.read_text("utf-8") for f in sorted(FOLDER.glob("*.jinja"))
}
# Only the full tests take the revisions and the twins of a model's template.
NAMES = [
    pytest.param(name, marks=pytest.mark.full)
    if re.search(r"_v\d|_training", name)
    else name
    for name in TEMPLATES
]
TAG = r"<[|｜/]?[A-Za-z][\w▁]*[|｜]?>|\[/?[A-Z_]+\]"
TOOLS = [
    {
        "type": "function",
        "function": {
            "name": name,
            "description": f"Reads the {name}.",
            "parameters": {
                "type": "object",
                "properties": {"pier": {"type": "string", "description": "Id"}},
                "required": ["pier"],
            },
        },
    }
    for name in ("gauge", "vane")
]


def say(role, content, thought=None):
    extra = {"reasoning_content": thought} if thought else {}
    return {"role": role, "content": content, **extra}


def call(*names, content="", thought=None):
    calls = [
        {
            "id": name.ljust(9, "0"),
            "type": "function",
            "function": {"name": name, "arguments": {"pier": "North"}},
        }
        for name in names
    ]
    return say("assistant", content, thought) | {"tool_calls": calls}


def result(name, content):
    ids = {"name": name, "tool_call_id": name.ljust(9, "0")}
    return say("tool", content) | ids


SYSTEM, ASK = say("system", "Be curt."), say("user", "Tide?")
AGAIN, BYE = say("user", "Sure?"), say("user", "Bye.")
HIGH, YES = say("assistant", "High."), say("assistant", "Yes.")
LEVEL, WIND = result("gauge", "412 cm"), result("vane", "9 knots")
PROMPTS = "Be curt.", "Tide?", "Sure?", "Bye.", "412 cm", "9 knots"
ANSWERS = "High.", "Yes.", "One moment.", "North"
THOUGHTS = "Full moon.", "Look it up.", "No doubt."
CHATS = [
    [ASK, HIGH],
    [SYSTEM, ASK, HIGH, AGAIN, YES],
    [ASK, HIGH, AGAIN, YES, BYE],
    [SYSTEM, ASK, say("assistant", "High.", "Full moon.")],
    [ASK, say("assistant", "<think>\nFull moon.\n</think>\n\nHigh.")],
    [ASK, say("assistant", "High.", "Full moon."), AGAIN, YES],
    [ASK, call("gauge")],
    [SYSTEM, ASK, call("gauge"), LEVEL, HIGH],
    [ASK, call("gauge", "vane"), LEVEL, WIND, HIGH, BYE],
    [ASK, call("gauge", content="One moment."), LEVEL, HIGH],
    [ASK, call("gauge"), LEVEL, call("vane"), WIND, HIGH],
    [
        *(SYSTEM, ASK, call("gauge", thought="Look it up."), LEVEL),
        *(say("assistant", "High.", "Full moon."), AGAIN),
        say("assistant", "Yes.", "No doubt."),
    ],
]


def rows_for(tokenizer):
    """Yields each chat in a form that the template takes, if there is one."""
    for chat in CHATS:
        tools = TOOLS if any("tool_calls" in each for each in chat) else None
        for messages in chat, with_json_text(chat), with_parts(chat):
            row = {"messages": messages, "tools": tools}
            if "Tide?" in (render(tokenizer, row, tokenize=False) or ""):
                yield row
                break


def with_json_text(chat):
    arguments = json.dumps({"pier": "North"})
    return json.loads(
        json.dumps(chat).replace(arguments, json.dumps(arguments))
    )


def with_parts(chat):
    return [
        each | {"content": [{"type": "text", "text": each["content"]}]}
        for each in chat
    ]


def counted_texts(tokenizer, tokens, mask):
    runs = itertools.groupby(zip(tokens, mask, strict=True), lambda x: x[1])
    return [
        tokenizer.decode([token for token, _ in run])
        for is_counted, run in runs
        if is_counted
    ]


def twin_of(tokenizer):
    """TRL's marked template, or the template itself if TRL has none."""
    try:
        twin = get_training_chat_template(
            tokenizer, require_prefix_preservation=False
        )
    except ValueError:
        twin = None
    return twin or tokenizer.chat_template


def comparable(name, texts):
    """Joins the counted texts, without what no model can be asked to write."""
    # Generation has stopped before the line break that follows an end token.
    text = "".join(re.sub(r"(?<=turn\|>)\n", "", t).rstrip() for t in texts)
    # These twins mark a tag that only the generation prompt writes. The twins
    # of DeepSeek and Qwen leave the same tags out.
    if name.removesuffix("_training") in ("glm4_7", "glm5", "glm5_1"):
        return re.sub(r"(^|\|>)</think>", r"\1", text)
    return text.replace("<think>", "") if name == "lfm2_2_5_v3" else text


def render(tokenizer, row, **options):
    """Returns None for a chat that the template refuses."""
    try:
        return tokenizer.apply_chat_template(
            row["messages"], tools=row["tools"], **options
        )
    except (jinja2.TemplateError, TypeError):
        return None


@pytest.mark.parametrize("name", NAMES)
def test_tokens_are_those_of_transformers_and_masks_those_of_trl(name):
    source = TEMPLATES[name]
    tags = {*re.findall(TAG, source), "<|user|>", "<|assistant|>"}
    tokenizer = harness.save_tokenizer(
        special_tokens=sorted(tags), chat_template=source
    )
    rows, twin = list(rows_for(tokenizer)), twin_of(tokenizer)
    assert len(rows) >= 4
    # No template loses anything of a plain chat, but GLM's gives it no end.
    is_open = name.startswith("glm") and "_training" not in name
    plain = harness.tokenize(rows[:1], length=4096, status=int(is_open))
    assert "leaves out" not in plain
    said = harness.tokenize(rows, "--no-strict", length=4096)
    arrays = map(array, ("input_ids", "labels", "attention_mask"))
    for row, ids, labels, used in zip(rows, *arrays, strict=True):
        tokens = ids[used > 0].tolist()
        assert tokens == render(tokenizer, row).input_ids
        ours = counted_texts(tokenizer, tokens, labels[used > 0] != IGNORED)
        given, text = json.dumps(row["messages"]), tokenizer.decode(tokens)
        for part in (*PROMPTS, *ANSWERS, *THOUGHTS):
            assert part not in given or part in text or "leaves out" in said
        counted = "".join(ours)
        assert not any(part in counted for part in PROMPTS)
        assert all(counted.count(a) == text.count(a) for a in ANSWERS)
        marked = "generation %}" in twin.replace("-%}", "%}") and render(
            tokenizer,
            row,
            chat_template=twin,
            return_assistant_tokens_mask=True,
        )
        if marked and marked.input_ids == tokens:
            theirs = counted_texts(tokenizer, tokens, marked.assistant_masks)
            assert comparable(name, ours) == comparable(name, theirs)
    stops = json.loads(Path("data/chat.json").read_text())["stop_tokens"]
    assert stops and "</tool_call>" not in stops
