# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Reads a chat in the form of OpenAI, TRL, ShareGPT or Alpaca from a record.

The messages are given to the template as they are if it understands them, and
are converted to the form that it takes otherwise.
"""

import json
import re
from collections.abc import Callable, Iterator, Mapping
from typing import Any, NamedTuple

from ..errors import InputError
from .chat_template import ChatTemplate, Message, text_parts
from .findings import Findings
from .images import images_of, is_image_part, place_images
from .labels import plain_label
from .records import (
    Instruction,
    Layout,
    Record,
    fold_name,
    is_blank,
    member,
    parse_json,
)

# transformers gives a template a thought under whichever name it reads.
THOUGHTS = ("reasoning_content", "thinking", "reasoning")

_SPEAKERS = {"human": "user"} | dict.fromkeys(
    ("gpt", "model", "bot", "function_call"), "assistant"
)
# Only some templates know these roles, and the others get the usual name.
_SYNONYMS = {"developer": "system"} | dict.fromkeys(
    ("observation", "function", "function_response", "ipython"), "tool"
)
_ROLES = {"system", "user", "assistant", "tool", *_SPEAKERS, *_SYNONYMS}
_WEIGHTS = {"0": 0, "0.0": 0, "false": 0, "1": 1, "1.0": 1, "true": 1}
_THOUGHT_BLOCK = re.compile(r"\s*<think>.*?</think>\s*", re.DOTALL)
# These arguments of apply_chat_template are no variables of a template.
_RESERVED = re.compile(
    "add_generation_prompt|chat_template|continue_final_message|conversations?"
    "|max_length|messages|padding|return_.*|sanitize_control_tokens|tokenize"
    "|tokenizer_kwargs|truncation"
)


class Conversation(NamedTuple):
    """What a template is given for one record."""

    template: ChatTemplate
    messages: list[Message]
    variables: dict[str, Any]  # These are the tools and all other settings.
    trained: list[int]  # The loss counts the messages with these indices.


def function_of(call: Any) -> Any:
    """The name and arguments of a call, or the schema of a tool."""
    return call.get("function", call) if isinstance(call, dict) else call


def are_variables(given: Any) -> bool:
    """True for an object whose members can be given to a template."""
    return isinstance(given, dict) and not any(map(_RESERVED.fullmatch, given))


def read_conversation(
    record: Record,
    layout: Layout,
    template_for: Callable[[bool], ChatTemplate],
    defaults: Mapping[str, Any],
    faults: Findings,
    *,
    takes_images: bool = False,
) -> Conversation:
    """Reads one chat, whose variables override the `defaults`.

    `template_for` is told whether the chat has tools.
    """
    layout = record.own_layout(layout)
    variables = {**defaults, **_variables(record, layout)}
    template = template_for(bool(variables.get("tools")))
    if "documents" in template.source and _lists_objects(record, "documents"):
        variables["documents"] = record.items("documents")
    reader = _MessageReader(record, template, faults, takes_images)
    messages: list[Message] = []
    first = 0
    for column, items in _columns(record, layout):
        more = [reader.read(m, n, column) for n, m in enumerate(items, 1)]
        first = len(messages)
        # Preference data often repeats the prompt in its completions.
        messages += more[first:] if more[:first] == messages else more
    if takes_images and (images := images_of(record, layout)):
        place_images(record, messages, len(images))
    # OpenAI's format leaves a turn out of the loss by a weight of 0.
    trained = [
        index
        for index, message in enumerate(messages[first:], first)
        if message["role"] == "assistant" and message.get("weight") != 0
    ]
    if not trained:
        raise InputError(
            f"{record.where}: the chat has no turn of the assistant to train "
            "on; add one or remove the row"
        )
    has_system = messages[0]["role"] in ("system", "developer")
    system = member(record.fields, "system")
    if has_system and system == messages[0].get("content"):
        record.value("system")
    elif not has_system and isinstance(system, str) and system.strip():
        if template.writes_role("system"):
            item = _say("system", record.text("system"))
            messages.insert(0, reader.read(item, 1, "system"))
            trained = [index + 1 for index in trained]
        else:
            faults.add(
                record.where,
                "the chat template leaves out {count} text(s) of the column "
                "'system'; pass --chat-template FILE to train on them",
            )
    return Conversation(template, messages, variables, trained)


def _say(role: str, content: Any) -> Message:
    return {"role": role, "content": content}


def _columns(record: Record, layout: Layout) -> Iterator[tuple[str, list[Any]]]:
    """Yields the messages of each column. Those of the last are trained on."""
    if isinstance(layout, Instruction):
        turns = []
        for pair in record.items("history") if record.has("history") else []:
            if not isinstance(pair, list) or len(pair) != 2:
                raise InputError(
                    f"{record.where}: found {pair!r:.60} under 'history'; "
                    "expected pairs of an instruction and its answer"
                )
            turns += [_say("user", pair[0]), _say("assistant", pair[1])]
        turns.append(_say("user", record.prompt(layout)))
        # The original Alpaca data has a few empty answers.
        is_empty = record.value(layout[1]) == ""
        answer = "" if is_empty else record.text(layout[1])
        yield layout[1], [*turns, _say("assistant", answer)]
    elif len(layout) == 1:
        yield layout[0], record.items(layout[0])
    else:
        for column, role in zip(layout, ("user", "assistant"), strict=True):
            if record.holds_messages(column):
                yield column, record.items(column)
            else:
                yield column, [_say(role, record.text(column))]


def _lists_objects(record: Record, column: str) -> bool:
    """Looks at a column that may have another purpose, without using it."""
    items = parse_json(member(record.fields, column))
    is_list = isinstance(items, list) and bool(items)
    return is_list and all(isinstance(item, dict) for item in items)


def _variables(record: Record, layout: Layout) -> dict[str, Any]:
    variables: dict[str, Any] = {}
    if record.has("tools") or _lists_objects(record, "functions"):
        column = "tools" if record.has("tools") else "functions"
        single = parse_json(record.value(column))
        tools = [single] if isinstance(single, dict) else record.items(column)
        tools = [parse_json(tool) for tool in tools]
        # ShareGPT and OpenAI's older form list schemas without their wrapper.
        if column == "functions" or member(
            record.first_item(layout[0]), "from"
        ):
            tools = [_as_function(tool) for tool in tools]
        variables["tools"] = tools
    if record.has("chat_template_kwargs"):
        given = parse_json(record.value("chat_template_kwargs"))
        if not are_variables(given):
            raise InputError(
                f"{record.where}: found {given!r:.60} under "
                "'chat_template_kwargs'; expected variables of the chat "
                'template, such as {"enable_thinking": false}'
            )
        variables |= {k: v for k, v in given.items() if v is not None}
    return variables


def _as_function(item: Any) -> Any:
    is_bare = isinstance(item, dict) and "function" not in item
    return {"type": "function", "function": item} if is_bare else item


class _MessageReader:
    """Brings the messages of one record into the form of one template."""

    def __init__(
        self,
        record: Record,
        template: ChatTemplate,
        faults: Findings,
        takes_images: bool,
    ) -> None:
        self._record, self._template = record, template
        self._faults, self._takes_images = faults, takes_images
        self._position = 0, ""

    def read(self, item: Any, number: int, column: str) -> Message:
        self._position = number, column
        item = parse_json(item)
        is_sharegpt = not member(item, "role")
        name = member(item, "from" if is_sharegpt else "role")
        if not isinstance(name, str) or not name.strip():
            raise self._no_role(name)
        if name not in _ROLES and plain_label(name).casefold() in _ROLES:
            name = plain_label(name).casefold()
        content = member(item, "content")
        if content is None:
            content = member(item, "value")
        message = {
            key: value
            for key, value in item.items()
            if value is not None
            and fold_name(key) not in ("role", "from", "content", "value")
        }
        if content is None and all(map(is_blank, message.values())):
            raise self._no_text(None) if name in _ROLES else self._no_role(name)
        message["role"] = self._role(name, is_sharegpt)
        if "weight" in message:
            message["weight"] = self._weight(message["weight"])
        if name == "function_call" and self._template.writes_calls:
            content = self._take_calls(content, message)
        if "function_call" in message and not message.get("tool_calls"):
            call = parse_json(message.pop("function_call"))
            message["tool_calls"] = [_as_function(call)]
        if "tool_calls" in message:
            message["tool_calls"] = self._calls(message["tool_calls"])
        if content is None and self._template.needs_content:
            content = ""
        if content is not None:
            message["content"] = self._content(content, message)
        return message

    def _role(self, name: str, is_sharegpt: bool) -> str:
        template = self._template
        # A template that names a role, such as 'environment', means it.
        is_named = re.search(f"['\"]{re.escape(name)}['\"]", template.source)
        if name not in _ROLES and not is_named:
            self._faults.add(
                self._record.where,
                f"{{count}} message(s) have the unusual role {name[:40]!a}, "
                "which the loss does not count; rename it to system, user, "
                "assistant or tool",
            )
        if name in _SYNONYMS:
            is_meant = not is_sharegpt or template.has_token_for(name)
            keeps = is_meant and template.writes_role(name)
            if not keeps and template.writes_role(_SYNONYMS[name]):
                return _SYNONYMS[name]
        return _SPEAKERS.get(name, name)

    def _weight(self, given: Any) -> int:
        spelling = str(given).strip().casefold()
        if spelling not in _WEIGHTS:
            self._faults.add(
                self._record.where,
                "{count} message(s) have a weight other than 0 or 1, and would "
                "count in full; write 0 or 1",
            )
        return _WEIGHTS.get(spelling, 1)

    def _take_calls(self, content: Any, message: Message) -> Any:
        """Moves ShareGPT's JSON into `tool_calls`, and returns what is left."""
        thought = _THOUGHT_BLOCK.match(str(content))
        calls = parse_json(content[thought.end() :] if thought else content)
        calls = calls if isinstance(calls, list) else [calls]
        if not calls or not all(map(_has_name, calls)):
            return content
        message["tool_calls"] = [_as_function(call) for call in calls]
        return thought[0].rstrip() if thought else None

    def _calls(self, given: Any) -> list[Any]:
        calls = [] if is_blank(given) else parse_json(given)
        calls = calls if isinstance(calls, list) else [calls]
        calls = [parse_json(call) for call in calls]
        if not all(map(_has_name, calls)):
            raise self._error(
                f"the tool calls {given!r:.60}; expected objects with a 'name' "
                "and 'arguments'"
            )
        for index, call in enumerate(calls):
            function = dict(function_of(call))
            # Parquet cannot store an object without members.
            function["arguments"] = self._arguments(function.get("arguments"))
            is_wrapped = "function" in call
            calls[index] = (
                call | {"function": function} if is_wrapped else function
            )
        return calls

    def _arguments(self, given: Any) -> Any:
        template = self._template
        value = {} if is_blank(given) else parse_json(given)
        if isinstance(value, str):
            return value
        if isinstance(given, str) and given.strip():
            if template.needs_json_text or template.prints_arguments:
                return given
        elif template.needs_json_text:
            return json.dumps(value, ensure_ascii=False, default=str)
        return value

    def _content(self, content: Any, message: Message) -> Any:
        template, role = self._template, message["role"]
        if type(content) in (int, float, bool) and content == content:
            content = json.dumps(content)
        is_result = _SYNONYMS.get(role, role) == "tool"
        if (
            isinstance(content, list)
            and not is_result
            and any(map(is_image_part, content))
        ):
            return [self._part(each) for each in content]
        if isinstance(content, list) and all(map(_is_text_part, content)):
            content = [
                {k: v for k, v in part.items() if v is not None}
                for part in content
            ]
            # Thoughts go where transformers passes them on to any template.
            if "thinking" in (part.get("type") for part in content):
                thoughts = (part.get("thinking", "") for part in content)
                message.setdefault(THOUGHTS[0], "".join(thoughts))
                content = [part for part in content if "text" in part]
            if template.takes_parts(role):
                return [part | {"type": "text"} for part in content]
            content = "".join(part["text"] for part in content)
        elif is_result and isinstance(content, dict | list):
            if template.takes_objects(role):
                return content
            content = json.dumps(content, ensure_ascii=False, default=str)
        if not isinstance(content, str):
            raise self._no_text(content)
        return text_parts(content) if template.needs_parts else content

    def _part(self, part: Any) -> dict[str, str]:
        if not self._takes_images:
            raise self._error(
                "an image; expected text, or a vision-language model with --max-images"
            )
        if is_image_part(part):
            return {"type": "image"}
        if not isinstance(member(part, "text"), str):
            raise self._no_text(part)
        return text_parts(member(part, "text"))[0]

    def _no_role(self, name: Any) -> InputError:
        return self._error(
            f"the role {name!r:.40}; a chat message has a 'role', such as "
            "system, user, assistant or tool, and a 'content'"
        )

    def _no_text(self, content: Any) -> InputError:
        return self._error(f"the content {content!r:.60}; expected text")

    def _error(self, what: str) -> InputError:
        number, column = self._position
        return InputError(
            f"{self._record.where}: message {number} of '{column}' has {what}"
        )


def _has_name(call: Any) -> bool:
    function = function_of(call)
    name = function.get("name") if isinstance(function, dict) else None
    return isinstance(name, str) and not is_blank(name)


def _is_text_part(part: Any) -> bool:
    if not isinstance(part, dict):
        return False
    key = "thinking" if part.get("type") == "thinking" else "text"
    return isinstance(part.get(key), str)
