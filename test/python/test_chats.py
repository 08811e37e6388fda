# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""The forms of chats, what their loss counts, and refusals of what is lost."""

import csv
import json
import re
from pathlib import Path

import datasets
import harness
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from harness import EOS, IGNORED, array, save_tokenizer

PROMPT = "{% if add_generation_prompt %}<assistant>{% endif %}"
CALLS = (
    "{% for c in m.tool_calls or [] %}"
    "{{ c.function.name }}{{ c.function.arguments | tojson }}{% endfor %}"
)
TOOLS = "{% if tools %}<system>{{ tools | tojson }}</s>{% endif %}"


def template(body="{{ m.content }}" + CALLS, end="</s>", tools=TOOLS):
    """As many templates do, this one passes over roles that it lacks."""
    return (
        tools + "{% for m in messages if m.role in "
        "['system', 'user', 'assistant', 'tool'] %}<{{ m.role }}>"
        f"{body}{end}{{% endfor %}}{PROMPT}"
    )


def say(role, content, **members):
    return {"role": role, "content": content, **members}


def call(name, arguments, **members):
    function = {"name": name, "arguments": arguments}
    calls = [{"type": "function", "function": function}]
    return {"role": "assistant", "tool_calls": calls, **members}


def sharegpt(*turns):
    return [{"from": role, "value": text} for role, text in turns]


ASK, HIGH = say("user", "Tide?"), say("assistant", "High.")
AGAIN, YES = say("user", "Sure?"), say("assistant", "Yes.")
GAUGE, LEVEL = call("gauge", {"pier": 2}), say("tool", "412 cm")
SCHEMA = {"name": "gauge", "description": "Reads the tide."}
TOOL = {"type": "function", "function": SCHEMA}


@pytest.fixture(autouse=True)
def model(working_directory):
    save_tokenizer(chat_template=template())
    stop_at()


def stop_at(*tokens):
    ids = [harness.SPECIAL_TOKENS.split().index(token) for token in tokens]
    config = harness.tiny_config(eos_token_id=[EOS, *ids])
    config.architectures = ["LlamaForCausalLM"]
    config.save_pretrained("hub")


def tokenize(source, *flags, status=0):
    return harness.tokenize(source, *flags, length=400, status=status)


def written():
    """The text of each row, with what the loss counts in brackets."""
    tokenizer, rows = harness.load_tokenizer(), []
    names = "input_ids", "labels", "attention_mask"
    for ids, labels, mask in zip(*map(array, names), strict=True):
        pieces = [
            ("{}" if label == IGNORED else "⟦{}⟧").format(
                tokenizer.decode([token])
            )
            for token, label in zip(ids[mask > 0], labels, strict=False)
        ]
        rows.append("".join(pieces).replace("⟧⟦", ""))
    return rows


def counted(*messages, flags=(), **columns):
    tokenize([{"messages": list(messages), **columns}], *flags)
    return re.findall("⟦(.*?)⟧", written()[0], re.DOTALL)


def stop_tokens():
    return json.loads(Path("data/chat.json").read_text())["stop_tokens"]


def in_all_formats(rows):
    """Yields a JSON Lines file, a saved data set and its Parquet file."""
    yield harness.write_json_lines("rows.jsonl", rows)
    saved = datasets.Dataset.from_json("rows.jsonl", cache_dir="cache")
    saved.save_to_disk("saved")
    yield "saved"
    saved.to_parquet("saved.parquet")
    yield "saved.parquet"


# ---- Forms ------------------------------------------------------------------

SYSTEM = say("system", "Be curt.")
PLAIN = {
    "messages": {"messages": [SYSTEM, say("user", "Tide?\n\nPier 2"), HIGH]},
    "parts": {
        "messages": [
            SYSTEM,
            say(
                "user",
                [{"type": "text", "text": t} for t in ("Tide?", "\n\nPier 2")],
            ),
            HIGH,
        ]
    },
    "developer": {
        "messages": [
            say("developer", "Be curt."),
            say("user", "Tide?\n\nPier 2"),
            HIGH,
        ]
    },
    "sharegpt": {
        "system": "Be curt.",
        "conversations": sharegpt(
            ("human", "Tide?\n\nPier 2"), ("gpt", "High.")
        ),
    },
    "alpaca": {
        "system": "Be curt.",
        "instruction": "Tide?",
        "input": "Pier 2",
        "output": "High.",
    },
    "completion": {
        "prompt": [SYSTEM, say("user", "Tide?\n\nPier 2")],
        "completion": [HIGH],
    },
    "repeated-prompt": {
        "system": "Be curt.",
        "prompt": "Tide?\n\nPier 2",
        "completion": [say("user", "Tide?\n\nPier 2"), HIGH],
    },
}
WITH_CALLS = {
    "trl": {"tools": [TOOL], "messages": [ASK, GAUGE, LEVEL, HIGH]},
    "openai": {
        "tools": json.dumps([TOOL]),
        "messages": [
            ASK,
            call("gauge", '{"pier":2}', content=None),
            LEVEL | {"tool_call_id": "1"},
            HIGH,
        ],
    },
    "openai-functions": {
        "functions": [SCHEMA],
        "messages": [
            ASK,
            say(
                "assistant",
                None,
                function_call={"name": "gauge", "arguments": '{"pier": 2}'},
            ),
            say("function", "412 cm", name="gauge"),
            HIGH,
        ],
    },
    "sharegpt": {
        "tools": json.dumps([SCHEMA]),
        "conversations": sharegpt(
            ("human", "Tide?"),
            ("function_call", '{"name": "gauge", "arguments": {"pier": 2}}'),
            ("observation", "412 cm"),
            ("gpt", "High."),
        ),
    },
}


@pytest.mark.parametrize("form", PLAIN)
def test_forms_of_a_chat_give_the_same_tokens(form):
    for file in in_all_formats([PLAIN[form]]):
        assert not re.search("note|warning", tokenize(file))
        assert written() == [
            "<system>Be curt.</s><user>Tide?\n\nPier 2</s>"
            "<assistant>⟦High.</s>⟧"
        ]


def test_a_file_may_mix_the_names_of_chats():
    other = {"conversations": sharegpt(("human", "Sure?"), ("gpt", "Yes."))}
    rows = [other, {"messages": [ASK, HIGH]}, other]
    sure = "<user>Sure?</s><assistant>⟦Yes.</s>⟧"
    for file in in_all_formats(rows):
        assert not re.search("note|warning", tokenize(file))
        assert written() == [
            sure,
            "<user>Tide?</s><assistant>⟦High.</s>⟧",
            sure,
        ]
    said = tokenize([other, {"dialog": [ASK, HIGH]}], status=1)
    assert "rows.jsonl:2" in said and "has the columns ['dialog']" in said


@pytest.mark.parametrize("form", WITH_CALLS)
def test_forms_of_tool_calls_give_the_same_tokens(form):
    for file in in_all_formats([WITH_CALLS[form]]):
        assert not re.search("note|warning", tokenize(file))
        assert written() == [
            f"<system>{json.dumps([TOOL])}</s><user>Tide?</s><assistant>"
            '⟦gauge{"pier": 2}</s>⟧<tool>412 cm</s><assistant>⟦High.</s>⟧'
        ]


@pytest.mark.parametrize("spell", [json.dumps, repr])
def test_a_table_holds_messages_as_text(spell):
    with open("rows.csv", "w", newline="") as file:
        csv.writer(file).writerows(
            [["chat", "tools"], [spell([ASK, HIGH]), "[]"]]
        )
    assert "note" not in tokenize("rows.csv", "--text-column", "chat")
    assert written() == ["<user>Tide?</s><assistant>⟦High.</s>⟧"]


def test_a_completion_that_looks_like_messages_stays_text():
    answer = json.dumps([HIGH])
    tokenize([{"prompt": "As JSON: ", "completion": answer}])
    assert written() == [f"As JSON: ⟦{answer}</s>⟧"]


def test_calls_keep_their_own_arguments_in_parquet():
    calls = GAUGE, call("vane", {"mast": {"top": 1}})
    rows = [{"messages": [ASK, each]} for each in calls]
    pq.write_table(pa.Table.from_pylist(rows), "rows.parquet")
    tokenize("rows.parquet")
    assert '⟦gauge{"pier": 2}</s>⟧' in written()[0]
    assert '⟦vane{"mast": {"top": 1}}</s>⟧' in written()[1]


def test_null_arguments_and_dates_survive_a_saved_data_set():
    calls = call("gauge", {"pier": None}), call("vane", {"day": "2031-05-04"})
    for file in in_all_formats([{"messages": [ASK, each]} for each in calls]):
        tokenize(file)
        assert '{"pier": null}' in written()[0]
        assert '{"day": "2031-05-04"}' in written()[1]


def test_instructions_get_a_template_if_the_model_has_none():
    Path("hub/chat_template.jinja").unlink()
    row = {"instruction": "Sure?", "input": "", "output": "Yes."}
    assert "has no chat template" in tokenize([row | {"history": [["A", "B"]]}])
    assert written() == [
        "### Instruction:\nA\n\n### Response:\n⟦B</s>⟧"
        "### Instruction:\nSure?\n\n### Response:\n⟦Yes.</s>⟧"
    ]
    assert "### Response" in Path("data/chat.json").read_text()
    said = tokenize([{"messages": [ASK, HIGH]}], status=1)
    assert "no chat template for the messages" in said


def test_an_encoder_decoder_reads_the_instruction_and_its_input():
    config = harness.tiny_config("t5", decoder_start_token_id=0)
    config.architectures = ["T5ForConditionalGeneration"]
    config.save_pretrained("hub")
    row = {"instruction": "Sort.", "input": "b a", "output": "a b"}
    assert "Sort.\n\nb a\n⟦a b</s>⟧" in tokenize([row], "--show", 1)


def test_messages_take_the_form_that_the_template_needs():
    parts = "{% for p in m.content %}{{ p.text }};{% endfor %}"
    joined = CALLS.replace("arguments | tojson", "arguments + ''")
    save_tokenizer(chat_template=template(parts + joined))
    two = say("assistant", [{"type": "text", "text": t} for t in "ab"])
    assert counted(ASK, GAUGE, LEVEL, two) == [
        'gauge{"pier": 2}</s>',
        "a;b;</s>",
    ]
    assert "<user>Tide?;</s>" in written()[0]


def test_a_call_stays_text_under_a_template_without_calls():
    save_tokenizer(chat_template=harness.CHAT_TEMPLATE)
    text = '{"name": "gauge", "arguments": {}}'
    assert counted(*sharegpt(("human", "Go"), ("function_call", text))) == [
        f"{text}</s>"
    ]


def test_a_result_may_be_an_object():
    save_tokenizer(chat_template=template("{{ m.content + '' }}" + CALLS))
    counted(ASK, GAUGE, say("tool", {"cm": 412}), HIGH)
    assert '<tool>{"cm": 412}</s><assistant>⟦High.</s>⟧' in written()[0]


def test_variables_reach_the_template():
    save_tokenizer(chat_template="{{ mood }}" + template())
    chat = {"messages": [ASK, HIGH]}
    rows = [chat, chat | {"chat_template_kwargs": {"mood": "b", "hue": 1}}]
    said = tokenize(rows, "--chat-template-kwargs", '{"mood": "a"}')
    assert [row[0] for row in written()] == ["a", "b"]
    assert "rows.jsonl:2: 1 chat(s) set 'hue'" in said
    tokenize(rows, "--chat-template-kwargs", '{"tokenize": 1}', status=2)


@pytest.mark.parametrize(
    "messages, error",
    [
        ([ASK], "rows.jsonl:1: the chat has no turn of the assistant"),
        ([{"role": "asistant"}], "message 1 of 'messages' has the role"),
        ([ASK, "High."], "message 2 of 'messages' has the role None"),
        (
            [ASK, say("assistant", None)],
            "message 2 of 'messages' has the content",
        ),
        ([say("user", [{"type": "image"}]), HIGH], "expected text"),
        ([ASK, HIGH | {"tool_calls": "gauge"}], "has the tool calls 'gauge'"),
        ([ASK, say("assistant", "\ud800")], "lone surrogate"),
        ([ASK, call(None, {})], "expected objects with a 'name'"),
        ("Tide?", "expected a JSON list"),
    ],
)
def test_bad_messages_are_refused(messages, error):
    assert error in tokenize([{"messages": messages}], status=1)
    assert not Path("data").exists()


def test_a_template_that_refuses_a_chat_is_quoted():
    save_tokenizer(chat_template="{{ raise_exception('no thanks') }}")
    said = tokenize([{"messages": [ASK, HIGH]}], status=1)
    assert (
        "rows.jsonl:1: the chat template fails on these messages: no th" in said
    )


# ---- The loss ---------------------------------------------------------------


@pytest.mark.parametrize(
    "source, first, second",
    [
        (template(end="</s>\n"), "High.</s>", "Yes.</s>"),
        (template(" {{ m.content }}"), " High.</s>", " Yes.</s>"),
        (template(end="<end>\n") + "." + "</s>", "High.<end>", "Yes.<end>"),
        (
            template(end=".\n").replace("<", "(").replace(">", ")"),
            "High..",
            "Yes..",
        ),
        (template().replace(PROMPT, ""), "High.</s>", "Yes.</s>"),
        (
            template(
                "{{ '<think></think>' if loop.last and m.role != 'user' }}"
                "{{ m.content }}"
            ),
            "High.</s>",
            "<think></think>Yes.</s>",
        ),
        (
            template("={% generation %}{{ m.content }}{% endgeneration %}"),
            "High.</s>",
            "Yes.</s>",
        ),
        # This template tells a marked text from the real one.
        (
            template("{{ m.content | length }}{{ m.content }}"),
            "5High.</s>",
            "4Yes.</s>",
        ),
    ],
    ids="newline space eos no-token no-prompt rewriting marks length".split(),
)
def test_the_loss_counts_answers_up_to_their_end_token(source, first, second):
    save_tokenizer(chat_template=source)
    flags = [] if first.endswith(">") else ["--no-strict"]
    assert counted(ASK, HIGH, AGAIN, YES, flags=flags) == [first, second]


def test_weights_and_prompts_leave_answers_out():
    for zero in 0, "0", False:
        assert counted(ASK, HIGH | {"weight": zero}, AGAIN, YES) == ["Yes.</s>"]
    tokenize([{"prompt": [ASK, HIGH, AGAIN], "completion": [YES]}])
    assert written()[0].count("⟦") == 1 and "⟦Yes.</s>⟧" in written()[0]


def test_answers_may_come_first_repeat_and_quote_other_messages():
    echo = say("user", "<assistant>High.</s>")
    assert counted(HIGH, HIGH, echo, HIGH) == ["High.</s>"] * 3
    assert "<user><assistant>High.</s></s>" in written()[0]
    assert counted(GAUGE, LEVEL, HIGH)[0] == 'gauge{"pier": 2}</s>'


def test_an_end_token_in_the_data_does_not_cut_the_answer():
    chat = ASK, call("echo", {"a": "</s>b"}), LEVEL, say("assistant", "a</s>b")
    assert counted(*chat) == ['echo{"a": "</s>b"}</s>', "a</s>b</s>"]


@pytest.mark.parametrize("stops", [[], ["<tool>"]])
@pytest.mark.parametrize("result", ["412 cm", "", {"cm": 412}])
def test_a_result_inside_the_calling_turn_is_not_counted(stops, result):
    save_tokenizer(
        chat_template="{% for m in messages %}"
        "{% if m.role == 'user' %}<user>{{ m.content }}</s><assistant>"
        "{% elif m.role == 'tool' %}={{ m.content }}<end>"
        "{% elif m.tool_calls %}" + CALLS + "<tool>"
        "{% else %}{{ m.content }}</s>{% endif %}{% endfor %}"
    )
    stop_at(*stops)
    chat = ASK, GAUGE, say("tool", result), HIGH, AGAIN, YES
    assert counted(*chat) == ['gauge{"pier": 2}<tool>', "High.</s>", "Yes.</s>"]
    assert stop_tokens() == ["</s>", "<tool>"]


@pytest.mark.parametrize("stops", [[], ["<user>", "<tool>"]])
def test_the_first_token_of_the_next_turn_may_stop_the_model(stops):
    save_tokenizer(chat_template=template(end=""))
    stop_at(*stops)
    rows = [{"messages": [ASK, GAUGE, LEVEL, HIGH, AGAIN, YES]}]
    said = tokenize(rows, status=1)
    tokenize(rows, "--no-strict")
    assert written()[0].endswith(
        '⟦gauge{"pier": 2}<tool>⟧412 cm<assistant>'
        "⟦High.<user>⟧Sure?<assistant>⟦Yes.⟧"
    )
    assert "no eos or other special token after 1 answer(s)" in said


def test_the_data_folder_records_the_template_and_its_stop_token():
    own = template(end="<end>")
    Path("own.jinja").write_text(own)
    said = tokenize([{"messages": [ASK, HIGH]}], "--chat-template", "own.jinja")
    assert "answers end with ['<end>']" in said
    assert json.loads(Path("data/chat.json").read_text()) == {
        "chat_template": own,
        "stop_token_ids": [7],
        "stop_tokens": ["<end>"],
    }
    tokenize([{"prompt": "a ", "completion": "b"}])
    assert not Path("data/chat.json").exists()


def test_a_token_that_also_ends_thoughts_is_no_stop_token():
    body = "{{ m.thinking + '<end>' if m.thinking }}{{ m.content }}"
    end = "{{ '</s>' if loop.last and m.role != 'user' else '<end>' }}"
    save_tokenizer(chat_template=template(body, end))
    chat = ASK, HIGH, AGAIN, YES | {"reasoning_content": "Hm."}
    assert counted(*chat) == ["High.<end>", "Hm.<end>Yes.</s>"]
    assert stop_tokens() == ["</s>"]


def test_named_templates_are_chosen_by_the_tools():
    named = {
        "default": harness.CHAT_TEMPLATE,
        "tool_use": template(end="<end>"),
    }
    save_tokenizer(chat_template=named)
    chat = {"messages": [ASK, HIGH]}
    tokenize([chat, chat | {"tools": [TOOL]}])
    assert stop_tokens() == ["</s>", "<end>"]
    assert (
        json.loads(Path("data/chat.json").read_text())["chat_template"] == named
    )


# ---- Nothing vanishes -------------------------------------------------------

THINKS = say("assistant", "<think>Full moon.</think>High.")
CUTS_THOUGHTS = template("{{ m.content.rpartition('</think>')[2] }}")


@pytest.mark.parametrize(
    "source, messages, lost",
    [
        (CUTS_THOUGHTS, [ASK, THINKS], "thought(s)"),
        (template(), [ASK, HIGH | {"thinking": "High."}], "thought(s)"),
        (
            template("{{ m.content }}"),
            [ASK, GAUGE, LEVEL, HIGH],
            "tool call(s)",
        ),
        (
            template().replace("arguments | tojson", "name"),
            [ASK, call("gauge", {"pier": "North"})],
            "tool call(s)",
        ),
        (
            template(),
            [ASK, say("critic", "Tide?"), HIGH],
            "message(s) of the role 'critic'",
        ),
        (
            template().replace("'system', ", ""),
            [SYSTEM, ASK, HIGH],
            "message(s) of the role 'system'",
        ),
        (
            template("{{ m.content[:5] }}"),
            [say("user", "Tide at noon?"), HIGH],
            "message(s) of the role 'user'",
        ),
        (
            template(),
            [ASK, HIGH | {"refusal": "No."}],
            "value(s) of the messages' member 'refusal'",
        ),
    ],
    ids="inline-thought thought call arguments role system cut member".split(),
)
def test_what_a_template_leaves_out_is_refused(source, messages, lost):
    save_tokenizer(chat_template=source)
    rows = [{"messages": chat} for chat in ([ASK, HIGH], *[messages] * 2)]
    message = f"rows.jsonl:2: the chat template leaves out 2 {lost}"
    said = tokenize(rows, status=1)
    assert message in said and said.count("leaves out") == 1
    assert "--chat-template" in said and "--no-strict" in said
    assert not Path("data").exists()
    assert f"note: {message}" in tokenize(rows, "--no-strict")


def test_tools_that_a_template_leaves_out_are_refused():
    save_tokenizer(chat_template=template(tools=""))
    said = tokenize([{"tools": [TOOL], "messages": [ASK, GAUGE]}], status=1)
    assert "leaves out 1 of the tools" in said


def test_a_system_column_that_a_template_leaves_out_is_refused():
    save_tokenizer(chat_template=template().replace("'system', ", ""))
    said = tokenize([{"system": "Be curt.", "messages": [ASK, HIGH]}], status=1)
    assert "leaves out 1 text(s) of the column 'system'" in said


def test_a_template_may_drop_the_thoughts_of_earlier_turns():
    body = "{{ m.content if loop.last or not m.tool_calls }}" + CALLS
    for source, chat in [
        (CUTS_THOUGHTS, [ASK, THINKS, AGAIN, YES]),
        (template(body), [ASK, GAUGE | {"content": "Hm."}, LEVEL, HIGH]),
    ]:
        save_tokenizer(chat_template=source)
        said = tokenize([{"messages": chat}])
        assert "leaves out 1 thought(s) of earlier turns" in said
    # This template never writes the text beside a call.
    save_tokenizer(chat_template=template(body.replace("loop.last or ", "")))
    assert "role 'assistant'" in tokenize([{"messages": chat}], status=1)


def test_members_that_are_no_text_are_like_unused_columns():
    said = tokenize([{"messages": [ASK, HIGH | {"language": "en"}]}])
    assert "1 value(s) of the messages' member 'language' are not used" in said


def test_escaped_and_trimmed_text_is_not_taken_for_lost():
    save_tokenizer(
        chat_template=template("{{ m.content | trim | tojson(true) }}")
    )
    chat = [say("user", ' Été "à"\n<b>Köln</b> '), say("assistant", "?\n!")]
    assert "leaves out" not in tokenize([{"messages": chat}])


def test_all_faults_of_the_messages_are_named_at_once():
    save_tokenizer(chat_template=harness.CHAT_TEMPLATE)
    chat = [ASK, say("asistant", "High."), AGAIN, YES | {"weight": 0.5}]
    said = tokenize([{"messages": chat}], status=1)
    assert "1 message(s) have the unusual role 'asistant'" in said
    assert "1 message(s) have a weight other than 0 or 1" in said


def test_empty_answers_and_roles_that_the_template_names_are_learnt():
    save_tokenizer(chat_template=template().replace("'tool'", "'environment'"))
    chat = ASK, HIGH, say("environment", "Rain."), say("assistant", "")
    assert counted(*chat) == ["High.</s>", "</s>"]


def test_a_completion_needs_an_end_token():
    save_tokenizer(eos_token=None)
    harness.edit_json("hub/config.json", eos_token_id=None)
    said = tokenize([{"prompt": "a ", "completion": "b"}], status=1)
    assert "no eos token to end 1 answer(s)" in said
    tokenize([{"text": "a b"}])


def test_a_template_file_is_decoded_as_the_samples_are():
    rows, own = [{"messages": [ASK, HIGH]}], "\n{# é #}" + template()
    Path("own.jinja").write_text(own, "utf-16")
    tokenize(rows, "--chat-template", "own.jinja")
    assert (
        json.loads(Path("data/chat.json").read_text())["chat_template"] == own
    )
    Path("own.jinja").write_text(own, "cp1252")
    said = tokenize(rows, "--chat-template", "own.jinja", status=1)
    assert "own.jinja:2: not utf-8 text" in said


def test_unused_columns_are_named_with_their_first_row():
    chat = {"messages": [SYSTEM, ASK, HIGH], "id": 1, "blank": None}
    for file in in_all_formats([chat, chat | {"system": "Be kind."}]):
        said = tokenize(file)
        assert re.search(r"1: the columns \['id'.*\] are not used", said)
        assert "2: the columns ['system'] are not used" in said
    row = {"pair": {"en": "a ", "de": "b", "fr": "c"}}
    flags = "--prompt-column", "pair.en", "--completion-column", "pair.de"
    assert "the columns ['pair.fr'] are not" in tokenize([row], *flags)


def test_the_training_split_is_read():
    split = datasets.Dataset.from_list([{"text": "a"}])
    datasets.DatasetDict(train=split, test=split).save_to_disk("saved")
    assert "read      1 texts" in tokenize("saved")


def test_tokens_beyond_the_embedding_table_are_found():
    save_tokenizer(special_tokens=["<new>", "<newer>"])
    said = tokenize([{"text": "a"}, {"text": "a<new>"}, {"text": "<newer>"}])
    assert "export    with --vocab-size 266" in said
    assert "--vocab-size" not in tokenize([{"text": "a"}])


# ---- --show -----------------------------------------------------------------


@pytest.mark.parametrize("flags", [[], ["--pack"], ["--pack-samples"]])
def test_show_marks_the_counted_tokens(flags):
    chats = [ASK, HIGH], [AGAIN, say("assistant", "Ja, über\x1b.")], [ASK, YES]
    said = tokenize([{"messages": chat} for chat in chats], "--show", 2, *flags)
    assert said.startswith(
        "--- rows.jsonl:1\n<user>Tide?</s><assistant>⟦High.</s>⟧\n"
        "--- rows.jsonl:2\n<user>Sure?</s><assistant>⟦Ja, über\\x1b.</s>⟧\n"
        "wrote"
    )


@pytest.mark.parametrize(
    "row, flags, shown",
    [
        ({"text": "rye"}, [], "r⟦ye</s>⟧"),
        ({"text": "rye", "y": "grain"}, ["--label-column", "y"], "rye ⟦grain⟧"),
        ({"tokens": ["a", "b"], "tags": ["X", "O"]}, [], " ⟦X⟧a ⟦O⟧b"),
    ],
)
def test_show_spells_other_kinds_of_data(row, flags, shown):
    assert f"\n{shown}\n" in tokenize([row], "--show", 9, *flags)
