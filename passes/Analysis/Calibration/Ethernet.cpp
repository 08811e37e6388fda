//===- Ethernet.cpp - Ethernet of any rate --------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Analysis/Calibration/Ethernet.h"
#include "runtime/text/Quantity.h"
#include "runtime/text/Spelling.h"
#include "llvm/ADT/StringExtras.h"
#include <cmath>

using llvm::StringRef;

namespace partita::cost {

std::optional<LinkKind> ethernetLink(StringRef name) {
  std::string hint, folded = foldKeyword(name);
  StringRef word = folded;
  if (!word.ends_with("be") && !word.ends_with("ge") &&
      !word.ends_with("ethernet"))
    return std::nullopt;
  std::optional<double> rate =
      parseQuantity(llvm::isAlpha(word.front()) ? "1" + name.str() : name.str(),
                    Unit::bytesPerSecond, hint);
  if (!rate)
    return std::nullopt;
  LinkKind link = *findLinkKind("ethernet-1");
  // The name gives the line rate, of which the presets carry the same share.
  double gigabits = 8e-9 * *rate, payload = gigabits / link.cost.beta;
  for (const LinkKind &kind : linkKinds())
    if (StringRef(kind.name).starts_with("ethernet-") &&
        kind.cost.beta * payload > 1 - 1e-9)
      link = kind;
  if (std::abs(link.cost.beta * payload - 1) > 1e-9) {
    link.name = formatDecimals(gigabits, 6) + "GbE";
    link.cost.beta = 1 / payload;
  }
  return link;
}

} // namespace partita::cost
