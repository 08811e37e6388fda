//===- UntieHead.cpp - A weight of its own for a tied head ----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/Export/UntieHead.h"
#include "runtime/io/Json.h"
#include "llvm/ADT/STLExtras.h"
#include <nlohmann/json.hpp>

using namespace onnx;

namespace partita::nn::importer {

/// Maps the values that hold the table to those that hold the head.
using Twins = std::map<std::string, std::string>;

static void redirect(GraphProto &graph, Twins twins, const std::string &head) {
  google::protobuf::RepeatedPtrField<NodeProto> nodes;
  for (NodeProto &each : *graph.mutable_node()) {
    NodeProto *node = nodes.Add();
    node->Swap(&each);
    // The head's name may stand for a view of the table, which look-ups share.
    for (auto *names : {node->mutable_input(), node->mutable_output()})
      std::replace(names->begin(), names->end(), head, head + "@tied");
    for (AttributeProto &attribute : *node->mutable_attribute())
      if (attribute.has_g())
        redirect(*attribute.mutable_g(), twins, head);
    const std::string &type = node->op_type();
    if (type == "Gather")
      continue;
    // The look-ups and the head may share a conversion of the table.
    if ((type == "Identity" || type == "Cast" || type == "CastLike") &&
        node->input_size() > 0 && node->output_size() == 1 &&
        twins.count(node->input(0)) > 0) {
      const NodeProto &original = *node;
      node = nodes.Add();
      *node = original;
      node->set_output(0, original.output(0) + "@" + head);
      node->set_name(node->output(0));
      twins[original.output(0)] = node->output(0);
    }
    for (std::string &input : *node->mutable_input())
      if (auto twin = twins.find(input); twin != twins.end())
        input = twin->second;
  }
  graph.mutable_node()->Swap(&nodes);
}

void untieHead(ModelProto &model, const std::string &table,
               const std::string &head) {
  redirect(*model.mutable_graph(), {{table, head}}, head);
  // The file may be trained further, and must not tie the two again.
  for (StringStringEntryProto &entry : *model.mutable_metadata_props()) {
    Json groups, kept = Json::array();
    if (entry.key() != "partita.tied" || parseJson(entry.value(), groups))
      continue;
    for (const Json &group : groups) {
      Json names = Json::array();
      llvm::copy_if(group, std::back_inserter(names),
                    [&](const Json &name) { return name != head; });
      if (names.size() > 1)
        kept.push_back(names);
    }
    entry.set_value(dumpJson(kept));
  }
}

} // namespace partita::nn::importer
