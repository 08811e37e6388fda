//===- Upgrade.cpp - Reading the IR of earlier releases -------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Implements Upgrade.h.
//
//===----------------------------------------------------------------------===//

#include "dialects/SPMD/IR/Upgrade.h"

using namespace mlir;

namespace partita::spmd {

template <typename AttrT, typename Enum>
static Attribute toEnum(StringAttr text, std::optional<Enum> value) {
  return value ? Attribute(AttrT::get(text.getContext(), *value)) : text;
}

static Attribute toReshard(DictionaryAttr move) {
  auto from = move.getAs<dist::LayoutAttr>("from");
  auto to = move.getAs<dist::LayoutAttr>("to");
  auto type = move.getAs<TypeAttr>("global");
  auto global = type ? dyn_cast<RankedTensorType>(type.getValue()) : nullptr;
  if (!from || !to || !global)
    return move;
  auto kind = move.getAs<StringAttr>("kind");
  Attribute reshard = ReshardAttr::getChecked(
      [&] { return emitError(UnknownLoc::get(move.getContext())); },
      move.getContext(), from, to, global,
      kind ? symbolizeCollective(kind) : std::nullopt,
      move.getAs<ArrayAttr>("axes"));
  return reshard ? reshard : move;
}

Attribute upgradeAttribute(StringRef name, Attribute value) {
  if (auto move = dyn_cast_or_null<DictionaryAttr>(value))
    return name == "reshard" ? toReshard(move) : value;
  auto text = dyn_cast_or_null<StringAttr>(value);
  if (!text)
    return value;
  if (name == "kind")
    return toEnum<CollectiveAttr>(text, symbolizeCollective(text));
  if (name == "algorithm")
    return toEnum<AlgorithmAttr>(text, dist::symbolizeAlgorithm(text));
  if (name == "section")
    return toEnum<SectionAttr>(text, symbolizeSection(text));
  if (name == kPhaseAttr)
    return toEnum<PhaseAttr>(text, symbolizePhase(text));
  return value;
}

void upgradeAttributes(NamedAttrList &attributes) {
  auto kernel = dyn_cast_or_null<StringAttr>(attributes.get("kernel"));
  bool reshards = kernel && kernel.getValue().starts_with("spmd.");
  if (Attribute move = attributes.erase(reshards ? "params" : "move"))
    attributes.set("reshard", move);
  for (NamedAttribute each : llvm::to_vector(attributes))
    attributes.set(each.getName(),
                   upgradeAttribute(each.getName(), each.getValue()));
}

} // namespace partita::spmd
