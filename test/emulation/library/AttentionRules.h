//===- AttentionRules.h - Which graphs of attention are valid ---*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TEST_EMULATION_LIBRARY_ATTENTIONRULES_H
#define PARTITA_TEST_EMULATION_LIBRARY_ATTENTIONRULES_H

#include "Elements.h"

#include "cudnn_frontend.h"

namespace emulation::attention {

using cudnn_frontend::graph::Graph;
using cudnn_frontend::graph::SharedTensor;

/// Places in Graph::tensors.
enum Role { kQ, kK, kV, kO, kStats, kDo, kDq, kDk, kDv };
constexpr const char *kNames[] = {"Q",  "K",  "V",  "O", "Stats",
                                  "dO", "dQ", "dK", "dV"};

inline bool isBackward(const Graph &graph) {
  return graph.tensors.size() > kDo;
}
inline bool isRagged(const Graph &graph) {
  return graph.tensors[kQ]->offsets != nullptr;
}

Element elementOf(const Graph &graph, const SharedTensor &tensor);

/// A graph outside what cuDNN's manual documents is a fault.
void checkDocumented(const Graph &graph);

/// Returns why cudnn-frontend would refuse a graph on the emulated GPU, or "".
std::string refusalOf(const Graph &graph);

} // namespace emulation::attention

#endif // PARTITA_TEST_EMULATION_LIBRARY_ATTENTIONRULES_H
