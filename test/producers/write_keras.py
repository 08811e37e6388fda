# ===- write_keras - models of Keras, through tf2onnx ----------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Writes small models with tf2onnx, and trains them in Keras."""

import subprocess
import sys
import tempfile

import keras
import numpy as np
from keras import layers
from produced_model import (
    BATCH,
    RATE,
    STEPS,
    as_if_trained,
    classes,
    normal,
    record,
    write_models,
)

LOSSES = {
    "cross_entropy": keras.losses.SparseCategoricalCrossentropy,
    "bce": keras.losses.BinaryCrossentropy,
    "mse": keras.losses.MeanSquaredError,
}


def export(model, file):
    if not any(isinstance(x, layers.Normalization) for x in model.layers):
        model.export(file, format="onnx", verbose=False)
        return
    # The direct export would turn this layer's statistics into inputs.
    with tempfile.TemporaryDirectory() as saved:
        model.export(saved, verbose=False)
        convert = sys.executable, "-m", "tf2onnx.convert", "--output", file
        subprocess.run([*convert, "--saved-model", saved], check=True)


def write(folder, network, x, labels, flags, fresh=False, **further):
    keras.backend.clear_session(free_memory=False)
    keras.utils.set_random_seed(1)
    start = keras.Input(x.shape[1:], dtype=x.dtype.name, name="x")
    model = keras.Model(start, network(start))
    if not fresh:
        for weight in model.trainable_weights:
            weight.assign(as_if_trained(weight.numpy()))
        # This moves the running statistics of batch norms.
        model(x, training=True)
    loss = LOSSES[flags.split()[0]]()
    served_loss = float(loss(labels, model(x)))
    export(model, str(folder / "model.onnx"))
    # Tracing would take longer than these few steps.
    model.compile(keras.optimizers.SGD(RATE), loss, run_eagerly=True)
    losses = []
    for _ in range(STEPS):
        model.reset_metrics()
        losses.append(model.train_on_batch(x, labels))
    trainable = sum(np.prod(each.shape) for each in model.trainable_weights)
    data = dict(x=x, labels=labels)
    record(folder, data, losses, trainable, flags, served_loss, **further)


def mlp(folder):
    spread = np.float32([1, 10, 100, 1000, 0.1, 3])
    samples = (normal(64, 6) + 2) * spread

    def network(x):
        normalization = layers.Normalization()
        normalization.adapt(samples)
        x = layers.Dense(16, activation="relu")(normalization(x))
        return layers.Dense(3, activation="softmax")(x)

    write(folder, network, samples[:BATCH], classes(3, BATCH), "cross_entropy")


def cnn_batch_norm(folder):
    def network(x):
        for filters in 6, 8:
            x = layers.Conv2D(filters, 3, padding="same", use_bias=False)(x)
            x = layers.BatchNormalization(momentum=0.5)(x)
            x = layers.MaxPooling2D()(layers.ReLU()(x))
        return layers.Dense(3, activation="softmax")(layers.Flatten()(x))

    x = normal(BATCH, 8, 8, 3)
    write(folder, network, x, classes(3, BATCH), "cross_entropy")


def unet(channels, activation):
    def network(x):
        skip = layers.Conv2D(6, 3, padding="same", activation="relu")(x)
        x = layers.MaxPooling2D()(skip)
        x = layers.SeparableConv2D(8, 3, padding="same", activation="relu")(x)
        x = layers.Conv2DTranspose(6, 2, strides=2)(x)
        x = layers.Concatenate()([x, skip])
        return layers.Conv2D(channels, 1, activation=activation)(x)

    return network


def segmentation_sigmoid(folder):
    x = normal(BATCH, 8, 8, 3)
    write(folder, unet(2, "sigmoid"), x, np.float32(x[..., :2] > 0), "bce")


def segmentation_softmax(folder):
    x, flags = normal(BATCH, 8, 8, 3), "cross_entropy --class-axis -1"
    write(folder, unet(3, "softmax"), x, x.argmax(-1), flags)


def transformer(folder, fresh=False):
    def network(x):
        attended = layers.MultiHeadAttention(2, 8)(x, x)
        x = layers.LayerNormalization()(x + attended)
        # For the exact GELU, tf2onnx writes Erfc, which ONNX does not have.
        hidden = keras.ops.gelu(layers.Dense(24)(x), approximate=True)
        x = layers.LayerNormalization()(x + layers.Dense(16)(hidden))
        x = layers.GlobalAveragePooling1D()(x)
        return layers.Dense(3, activation="softmax")(x)

    x, labels = normal(BATCH, 6, 16), classes(3, BATCH)
    fusion = dict(model_type="bert_keras", num_heads=2, hidden_size=16)
    write(folder, network, x, labels, "cross_entropy", fresh, fusion=fusion)


def transformer_fresh(folder):
    transformer(folder, fresh=True)


def lstm(folder):
    def network(x):
        x = layers.LSTM(6)(layers.Embedding(20, 8)(x))
        return layers.Dense(1, activation="sigmoid")(x)

    x = np.int32(classes(20, BATCH, 5))
    # With balanced labels, the biases would hardly move.
    write(folder, network, x, np.float32(classes(BATCH, BATCH, 1) > 0), "bce")


def group_and_rms_norm(folder):
    def network(x):
        x = layers.GroupNormalization(2)(layers.Conv2D(8, 3)(x))
        x = layers.GlobalAveragePooling2D()(layers.Activation("silu")(x))
        x = layers.RMSNormalization()(layers.Dense(10)(x))
        return layers.Dense(5)(x)

    write(folder, network, normal(BATCH, 7, 7, 3), normal(BATCH, 5), "mse")


if __name__ == "__main__":
    write_models(
        mlp,
        cnn_batch_norm,
        segmentation_sigmoid,
        segmentation_softmax,
        transformer,
        transformer_fresh,
        lstm,
        group_and_rms_norm,
    )
