# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""partita-torch tokenize, with a tokenizer of a few words."""

import json
from pathlib import Path

import numpy as np
import pytest
import tokenizers
import transformers
from partita_torch.cli import main

LABELS = ["--label-column", "label"]


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    words = {word: i for i, word in enumerate("<end> a b é , NA 007".split())}
    tokenizer = tokenizers.Tokenizer(tokenizers.models.WordLevel(words))
    tokenizer.pre_tokenizer = tokenizers.pre_tokenizers.Whitespace()
    transformers.PreTrainedTokenizerFast(
        tokenizer_object=tokenizer, eos_token="<end>", padding_side="left"
    ).save_pretrained("words")


def tokenize(name, text, *flags, encoding="utf-8"):
    Path(name).write_bytes(text.encode(encoding))
    command = f"tokenize words {name} --sequence-length 3 -o data"
    return main([*command.split(), *flags])


def written(name):
    return np.load(f"data/{name}.npy").tolist()


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize(
    "name, text",
    [
        ("f.csv", 'text,label\n"é,\nb a",yes\nNA,no\n'),
        ("f.csv", "Title\r\n\r\nLabel; Text\r\n1.0;é, b a\r\n;\r\n0;NA"),
        ("f.tsv", "id\ttext\tlabel\n7\té, b a\t1\n8\tNA\t0\n"),
        ("f.jsonl", '{"text":"é, b a","label":1}\n\n{"label":0,"text":"NA"}'),
    ],
)
def test_formats(name, text, encoding, capsys):
    assert tokenize(name, text, *LABELS, encoding=encoding) == 0
    assert written("input_ids") == [[3, 4, 2], [5, 0, 0]]
    assert written("attention_mask") == [[1, 1, 1], [1, 0, 0]]
    assert written("labels") == [1, 0]
    assert "2 samples of 3 tokens, 1 truncated" in capsys.readouterr().out


def test_pack():
    assert tokenize("f.txt", "a b a b\n\n007\n", "--pack") == 0
    assert written("input_ids") == [[1, 2, 1], [2, 0, 6], [0, 0, 0]]
    assert written("attention_mask") == [[1, 1, 1], [1, 1, 1], [1, 0, 0]]


def test_classes_and_stale_labels():
    flags = [*LABELS, "--classes", "y", "x"]
    assert tokenize("f.csv", "text,label\na,x", *flags) == 0
    assert tokenize("f.txt", "b") == 1
    assert written("labels") == [1] and written("input_ids") == [[1, 0, 0]]
    assert json.loads(Path("data/classes.json").read_text()) == ["y", "x"]


@pytest.mark.parametrize(
    "name, text, message",
    [
        ("f.csv", "text,label\n", "no samples"),
        ("f.csv", "sentence,label\na,1", "no header"),
        ("f.csv", "label,text\n1,a\n0,a, b", "f.csv:3: 3 fields"),
        ("f.csv", 'label,text\n1,"a\n0,b', "f.csv:2: unexpected end"),
        ("f.csv", "text,label\na,", "f.csv:2: 'label' is empty"),
        ("f.csv", "text,label\na,0.5", "no class index"),
        ("f.csv", "text,label\na,0\nb,NA", "f.csv:3: label 'NA'"),
        ("f.csv", "text,label\na,no\nb,No", "also spelled"),
        ("f.csv", "text,label\né,1", "f.csv:2: not utf-8"),
        ("f.jsonl", '{"text":null}', "no string or number"),
        pytest.param("f.jsonl", "[" * 100000, "one JSON object", id="deep"),
        ("f.txt", "a", "no columns"),
    ],
)
def test_refusals(name, text, message, capsys):
    assert tokenize(name, text, *LABELS, encoding="cp1252") == 1
    assert message in capsys.readouterr().err
    assert not Path("data").exists()
