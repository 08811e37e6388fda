# ===- write_sklearn - models of scikit-learn, through skl2onnx ------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Writes fitted estimators with skl2onnx, and trains them on other samples.

The linear models have no solver that takes plain steps on a batch. So their
reference is scikit-learn's MLP without a hidden layer, from their coefficients.
"""

import numpy as np
import onnx
from produced_model import (
    BATCH,
    RATE,
    STEPS,
    classes,
    normal,
    record,
    write_models,
)
from skl2onnx import to_onnx
from sklearn.base import is_classifier
from sklearn.linear_model import LogisticRegression, Ridge
from sklearn.neural_network import MLPClassifier, MLPRegressor
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import StandardScaler

SAMPLES, FEATURES = 32, 6
SGD = dict(solver="sgd", momentum=0, alpha=0, max_iter=1, random_state=0)


def classifier(*hidden):
    return MLPClassifier(hidden, learning_rate_init=RATE, **SGD)


def regressor(*hidden):
    """Its loss is half of the mean squared error, so its rate is doubled."""
    return MLPRegressor(
        hidden_layer_sizes=hidden, learning_rate_init=2 * RATE, **SGD
    )


def write(folder, estimator, labels, scaled=False):
    x, model, network = normal(SAMPLES, FEATURES), estimator, estimator
    if scaled:
        x = (x + 2) * np.float32([1, 10, 100, 1000, 0.1, 3])
        model = make_pipeline(StandardScaler(), estimator)
    model.fit(x[BATCH:], labels[BATCH:])
    onnx.save(to_onnx(model, x[:1]), folder / "model.onnx")
    if hasattr(estimator, "coef_"):
        network = classifier() if is_classifier(model) else regressor()
        network.fit(x, labels)
        network.coefs_[0][:] = np.atleast_2d(estimator.coef_).T
        network.intercepts_[0][:] = estimator.intercept_
    x, labels = x[:BATCH], labels[:BATCH]
    features = model[0].transform(x) if scaled else x
    losses = [network.partial_fit(features, labels).loss_ for _ in range(STEPS)]
    trainable = sum(map(np.size, network.coefs_ + network.intercepts_))
    loss = "cross_entropy"
    if not is_classifier(model):
        loss, losses, labels = "mse", 2 * np.array(losses), labels[:, None]
    record(folder, dict(X=x, labels=labels), losses, trainable, loss)


def mlp_2_classes(folder):
    write(folder, classifier(12), classes(2, SAMPLES))


def mlp_3_classes(folder):
    write(folder, classifier(12, 8), classes(3, SAMPLES))


def scaled_regressor(folder):
    write(folder, regressor(12), normal(SAMPLES), scaled=True)


def logistic_2_classes(folder):
    write(folder, LogisticRegression(), classes(2, SAMPLES))


def logistic_3_classes(folder):
    write(folder, LogisticRegression(), classes(3, SAMPLES))


def ridge(folder):
    write(folder, Ridge(), normal(SAMPLES))


if __name__ == "__main__":
    write_models(
        mlp_2_classes,
        mlp_3_classes,
        scaled_regressor,
        logistic_2_classes,
        logistic_3_classes,
        ridge,
    )
