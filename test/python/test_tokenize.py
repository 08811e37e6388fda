# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""partita-torch tokenize, with a tokenizer of a few words."""

import gzip
import json
import tracemalloc
from pathlib import Path

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
import tokenizers
import transformers as hf
from partita_torch.cli import main

LABELS = ["--label-column", "label"]
CUT = ["--truncate", "right"]
WORDS = "<end> a b é , NA 007 <s> <mask> <turn> user assistant c ##c".split()
END, START, MASK, TURN = 0, 7, 8, 9
NO = -100


def save_tokenizer(frame="$A", **settings):
    words = {word: i for i, word in enumerate(WORDS)}
    core = tokenizers.Tokenizer(
        tokenizers.models.WordPiece(words, unk_token="NA")
    )
    core.pre_tokenizer = tokenizers.pre_tokenizers.Whitespace()
    core.add_special_tokens(["<s>", "<turn>"])
    core.post_processor = tokenizers.processors.TemplateProcessing(
        single=frame, special_tokens=[("<s>", START), ("<end>", END)]
    )
    hf.PreTrainedTokenizerFast(
        tokenizer_object=core,
        eos_token="<end>",
        mask_token="<mask>",
        padding_side="left",
        **settings,
    ).save_pretrained("words")


def save_config(model_class, model_type="llama", **settings):
    defaults = dict(vocab_size=len(WORDS), bos_token_id=START, eos_token_id=END)
    hf.AutoConfig.for_model(
        model_type, architectures=[model_class], **defaults | settings
    ).save_pretrained("words")


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    save_tokenizer()


def tokenize(name, text, *flags, encoding="utf-8", length=3):
    """`text` may be a list of JSON records, or None for an existing file."""
    if isinstance(text, list):
        text = "".join(json.dumps(row) + "\n" for row in text)
    if text is not None:
        Path(name).write_bytes(text.encode(encoding))
    command = f"tokenize words {name} --sequence-length {length} -o data"
    return main([*command.split(), *flags])


def written(name):
    return np.load(f"data/{name}.npy").tolist()


def classes():
    return json.loads(Path("data/classes.json").read_text())


def labelled(labels, *flags):
    rows = [{"text": "a", "label": label} for label in labels]
    return tokenize("f.jsonl", rows, *LABELS, *flags)


ROWS = [{"text": "é, b a", "label": 1}, {"text": "NA", "label": 0}]


def expect_rows(capsys):
    assert written("input_ids") == [[3, 4, 2], [5, 0, 0]]
    assert written("attention_mask") == [[1, 1, 1], [1, 0, 0]]
    assert written("labels") == [1, 0]
    said = capsys.readouterr().out
    assert "2 samples of 3 tokens, 1 truncated" in said
    assert "padding   33.3% of the positions" in said
    assert "50.0% of the samples, 20.0% of the tokens" in said


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-32"])
@pytest.mark.parametrize(
    "name, text",
    [
        ("f.csv", 'text,label\n"é,\nb a",yes\nNA,no\n'),
        ("f.csv", "Title\r\n\r\nLabel; Text\r\n1.0;é, b a\r\n;\r\n0;NA"),
        ("f.tsv", "id\ttext\tlabel\n7\té, b a\t1\n8\tNA\t0\n"),
        ("f.jsonl", '{"text":"é, b a","label":1}\n\n{"label":0,"text":"NA"}'),
        ("f.json", json.dumps(ROWS)),
        ("f.json", f"```json\n// Reviews\n{json.dumps(ROWS)}\n```"),
        ("f.json", json.dumps({"version": 1, "data": ROWS}, indent=2)),
        ("f.json", "\n".join(json.dumps(row, indent=2) for row in ROWS)),
    ],
)
def test_formats(name, text, encoding, capsys):
    assert tokenize(name, text, *LABELS, *CUT, encoding=encoding) == 0
    expect_rows(capsys)


def save_dataset(folder, table):
    """Writes shards as `save_to_disk` of datasets does."""
    Path(folder).mkdir(parents=True)
    names = [f"data-{i:05}-of-{len(table):05}.arrow" for i in range(len(table))]
    for row, name in enumerate(names):
        with pa.ipc.new_stream(f"{folder}/{name}", table.schema) as shard:
            shard.write(table.slice(row, 1))
    files = [{"filename": name} for name in names]
    Path(folder, "state.json").write_text(json.dumps({"_data_files": files}))


def test_binary_formats_and_several_files(capsys):
    table = pa.Table.from_pylist(ROWS)
    pq.write_table(table, "f.parquet", row_group_size=1)
    with pa.ipc.new_file("f.arrow", table.schema) as file:
        file.write(table)
    save_dataset("splits/train", table)
    save_dataset("splits/test", table.slice(1))
    Path("splits/dataset_dict.json").write_text("{}")
    Path("f.json.gz").write_bytes(gzip.compress(json.dumps(ROWS).encode()))
    Path("0.jsonl").write_text(json.dumps(ROWS[0]))
    pq.write_table(table.slice(1), "1.parquet")
    for name in (
        *"f.parquet f.arrow splits splits/train f.json.gz".split(),
        "0.jsonl 1.parquet",
    ):
        assert tokenize(name, None, *LABELS, *CUT) == 0
        expect_rows(capsys)
    for name in ("f.parquet", "f.arrow", "f.json.gz"):
        Path(name).write_bytes(Path(name).read_bytes()[:-12])
        assert tokenize(name, None, *LABELS, *CUT) == 1
        assert "cannot read" in capsys.readouterr().err
    assert written("labels") == [1, 0]


@pytest.mark.parametrize("suffix", ["jsonl", "json", "csv", "parquet"])
def test_memory_does_not_grow_with_the_data(suffix):
    def peak(count):
        rows = [{"text": "a" + " " * 1000, "label": "x"}] * count
        pq.write_table(pa.Table.from_pylist(rows), "f.parquet")
        Path("f.jsonl").write_text("\n".join(map(json.dumps, rows)))
        Path("f.json").write_text(json.dumps(rows))
        Path("f.csv").write_text(
            "text,label" + f"\n{rows[0]['text']},x" * count
        )
        tracemalloc.start()
        assert tokenize(f"f.{suffix}", None, *LABELS, length=64) == 0
        size = tracemalloc.get_traced_memory()[1]
        tracemalloc.stop()
        return size

    # The added texts have 520 KB, and each of their arrays 266 KB.
    assert peak(520) + 200_000 > peak(1040)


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
        (
            "f.csv",
            'label,text\n1,"a\n0,b',
            "f.csv:2: a quote opens a field, and none closes it",
        ),
        ("f.csv", "text,label\na,", "f.csv:2: 'label' is empty"),
        ("f.csv", "text,label\na,0.5", "no class index"),
        ("f.csv", "text,label\na,0\nb,NA", "f.csv:3: label 'NA'"),
        ("f.csv", "text,label\na,no\nb,No", "also spelled"),
        ("f.csv", "text,label\né,1", "f.csv:2: not utf-8"),
        ("f.jsonl", '{"text":null,"label":1}', "no string or number"),
        ("f.jsonl", '{"review":"a"}', "found the columns ['review']"),
        ("f.json", '[{"text":"a","label":1},\n{"text"}]', "f.json:2: expected"),
        ("f.json", '[{"text":"a","label":1}, 2]', "record 2: found 2"),
        ("f.json", '[{"text":"a","label":1}', "one JSON object"),
        ("f.parquet", "text,label\na,1", "as a Parquet file"),
        ("f.jsonl", '{"tokens":["a"],"label":[0,1]}', "1 words, but 2 labels"),
        pytest.param("f.jsonl", "[" * 100000, "one JSON object", id="deep"),
        ("f.txt", "a", "no columns"),
    ],
)
def test_refusals(name, text, message, capsys):
    assert tokenize(name, text, *LABELS, encoding="cp1252") == 1
    assert message in capsys.readouterr().err
    assert not Path("data").exists()


def test_spellings_of_a_label_are_one_class(capsys):
    cafe = ["cafe\u0301", "caf\u00e9", "caf\u00e9."]
    assert labelled([*cafe, "\uff4e\uff4f", "no\u3002", "no", ".", "..."]) == 0
    assert written("labels") == [2, 2, 2, 3, 3, 3, 0, 1]
    assert classes() == [".", "...", "caf\u00e9", "no"]
    assert "f.jsonl:1: label 'cafe\\u0301' is taken" in capsys.readouterr().out
    assert labelled(["\uff11", "0.", NO]) == 0
    assert written("labels") == [1, 0, NO]
    assert labelled(["no.", "no", "YES"], "--classes", "yes", "no", "no.") == 0
    assert written("labels") == [2, 1, 0]


def test_the_head_numbers_the_classes(capsys):
    head = "LlamaForSequenceClassification"
    save_config(head, id2label={0: "YES", 1: "NO"})
    assert labelled(["no", "no"]) == 0
    assert written("labels") == [1, 1] and classes() == ["YES", "NO"]
    assert labelled([0, 1]) == 0 and written("labels") == [0, 1]
    assert labelled(["yes", "on"]) == 1
    assert "'on' is none of the model's classes" in capsys.readouterr().err
    assert labelled(["y", "x"]) == 0 and written("labels") == [1, 0]
    config = json.loads(Path("words/config.json").read_text())
    config |= {"id2label": None, "label2id": {"2": 1, "1": 0}}
    Path("words/config.json").write_text(json.dumps(config))
    assert labelled([2, 1]) == 0 and written("labels") == [1, 0]
    assert labelled([0, 1]) == 0 and written("labels") == [0, 1]


def test_class_names_of_a_data_set():
    label = {"_type": "ClassLabel", "names": ["yes", "no"]}
    info = json.dumps({"info": {"features": {"label": label}}})
    table = pa.Table.from_pylist(ROWS, metadata={"huggingface": info})
    pq.write_table(table, "f.parquet")
    assert tokenize("f.parquet", None, *LABELS, *CUT) == 0
    assert written("labels") == [1, 0] and classes() == ["yes", "no"]
    save_config("LlamaForSequenceClassification", id2label={0: "no", 1: "yes"})
    assert tokenize("f.parquet", None, *LABELS, *CUT) == 0
    assert written("labels") == [0, 1]


def test_the_model_chooses_the_pad_token():
    save_config("LlamaForSequenceClassification", pad_token_id=MASK)
    assert tokenize("f.txt", "a") == 0
    assert written("input_ids") == [[1, MASK, MASK]]


def test_start_and_end_of_text(capsys):
    save_tokenizer("<s> $A", truncation_side="left")
    save_config("LlamaForCausalLM")
    text = "a\n<s> a <end>\na b é ,"
    assert tokenize("f.txt", text, length=4) == 1
    said = capsys.readouterr().err
    assert "f.txt:3: 1 of 3 samples are too long" in said
    assert "pass --sequence-length 6, or cut them with --truncate" in said
    assert not Path("data").exists()
    assert tokenize("f.txt", text, *CUT, length=4) == 0
    short = [START, 1, END, END]
    assert written("input_ids") == [short, short, [START, 1, 2, 3]]
    assert written("attention_mask")[0] == [1, 1, 1, 0]
    assert tokenize("f.txt", text, "--truncate", "left", length=4) == 0
    assert written("input_ids")[2] == [START, 3, 4, END]
    assert labelled([0]) == 0 and written("attention_mask") == [[1, 1, 0]]


def test_prompt_and_completion(capsys):
    save_tokenizer("<s> $A")
    save_config("LlamaForCausalLM")
    # Tokenised as a whole, the last row would be one unknown word.
    text = 'prompt,completion\na, b\n"a ",b <end>\nb,b'
    assert tokenize("f.csv", text, length=5) == 0
    assert written("input_ids") == [[START, t, 2, END, END] for t in (1, 1, 2)]
    assert written("labels") == [[NO, NO, 2, END, NO]] * 3
    assert tokenize("f.csv", text, "--pack", length=5) == 0
    assert written("labels")[1] == [NO, 2, END, NO, NO]
    assert tokenize("f.csv", text, *CUT, length=2) == 1
    assert "leaves 3 sample(s) no token to train on" in capsys.readouterr().err


@pytest.mark.parametrize(
    "content, encoding",
    [
        ("a\n".encode() * 9000 + "é".encode("cp1252"), "utf-8"),
        (
            ("a\n" * 9000 + "\ud800b").encode("utf-16", "surrogatepass"),
            "utf-16",
        ),
    ],
    ids=["cp1252", "damaged"],
)
def test_other_bytes_are_named_with_their_line(content, encoding, capsys):
    Path("f.txt").write_bytes(content)
    assert tokenize("f.txt", None) == 1
    said = capsys.readouterr().err
    assert f"f.txt:9001: not {encoding} text" in said and "as UTF-8" in said


def test_an_encoding_may_be_named():
    assert tokenize("f.txt", "é", "--encoding=cp1252", encoding="cp1252") == 0
    assert written("input_ids") == [[3, END, END]]


def test_source_and_target(capsys):
    save_tokenizer("$A <end>")
    save_config(
        "T5ForConditionalGeneration",
        "t5",
        pad_token_id=MASK,
        decoder_start_token_id=START,
    )
    pairs = [{"en": "a b a b", "de": "é"}, {"en": "b <end>", "de": "a b é"}]
    flags = "--source-column pair.en --target-column pair.de --target-length 3"
    rows = [{"pair": pair} for pair in pairs]
    flags = *flags.split(), "--prefix", ","
    assert tokenize("f.jsonl", rows, *flags, length=4) == 1
    assert "--sequence-length 6 --target-length 4," in capsys.readouterr().err
    assert tokenize("f.jsonl", rows, *flags, *CUT, length=4) == 0
    assert written("input_ids") == [[4, 1, 2, END], [4, 2, END, MASK]]
    assert written("labels") == [[3, END, NO], [1, 2, END]]
    assert written("decoder_input_ids") == [[START, 3, END], [START, 1, 2]]


def test_word_labels():
    save_tokenizer("<s> $A <end>")
    row = {"tokens": ["acc", "b", "a"], "ner_tags": ["PER", "O", "LOC"]}
    assert tokenize("f.jsonl", [row], length=6) == 1
    assert tokenize("f.jsonl", [row], *CUT, length=6) == 0
    assert written("input_ids") == [[START, 1, 13, 13, 2, END]]
    assert written("labels") == [[NO, 2, NO, NO, 1, NO]]
    assert classes() == ["LOC", "O", "PER"]


def test_masked_language_model():
    save_config("BertForMaskedLM", "bert")
    assert tokenize("f.txt", "a b", "--mask-probability", "0.4") == 0
    assert written("attention_mask") == [[1, 1, 0]]
    assert json.loads(Path("data/masking.json").read_text()) == {
        "mask_token_id": MASK,
        "probability": 0.4,
        "special_token_ids": [END, START, MASK, TURN],
        "vocab_size": len(WORDS),
    }
    assert labelled([0]) == 0 and not Path("data/masking.json").exists()


def test_a_tsv_file_needs_no_quoting():
    rows = 'text\tlabel\n"a"\t0\n"a" b\t1\n\n"b\t0\n'
    assert tokenize("f.tsv", rows, *LABELS, length=4) == 0
    # The tokenizer lacks the quote, which so becomes 5.
    assert written("input_ids") == [[5, 1, 5, 0], [5, 1, 5, 2], [5, 2, 0, 0]]
    assert written("labels") == [0, 1, 0]


@pytest.mark.parametrize("quoted", ['"a ""b"""', '"a\tb"'])
def test_a_wrong_quote_among_right_ones_is_refused(quoted, capsys):
    rows = f'text\tlabel\n{quoted}\t0\n"a" b\t1\n'
    assert tokenize("f.tsv", rows, *LABELS) == 1
    said = capsys.readouterr().err
    assert "f.tsv:3: a quote opens a field" in said and "double those" in said


def test_a_stray_quote_does_not_join_rows(capsys):
    rows = 'text\tlabel\n"a\t0\nb\t1\nc"\t0\nd\t1\n'
    assert tokenize("f.tsv", rows, *LABELS) == 1
    assert "f.tsv:2: a quote opens a field" in capsys.readouterr().err
    assert (
        tokenize("f.tsv", 'text\tlabel\n"a\nb"\t0\nc\t1\n', *LABELS, length=8)
        == 0
    )
    assert written("labels") == [0, 1]


def test_the_second_text_of_a_pair_is_not_dropped(capsys):
    rows = [dict(text="a", Text_Pair="b", label=i) for i in range(2)]
    assert tokenize("f.jsonl", rows, *LABELS) == 1
    assert "f.jsonl:1: the second text of 2 pair(s)" in capsys.readouterr().err
    assert tokenize("f.jsonl", rows, *LABELS, "--no-strict") == 0
