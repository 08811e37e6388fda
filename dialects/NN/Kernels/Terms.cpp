//===- Terms.cpp - Outputs that are added to a sum ------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/Kernels/Terms.h"

using namespace mlir;

namespace partita::nn {

SmallVector<SumTerm> termsOf(DictionaryAttr params) {
  SmallVector<SumTerm> terms;
  auto list = params ? params.getAs<DenseI64ArrayAttr>(kTermsAttr) : nullptr;
  for (int64_t i = 0; list && i + 2 < list.size(); i += 3)
    terms.push_back({list[i], list[i + 1], list[i + 2]});
  return terms;
}

Attribute termsAttr(MLIRContext *context, ArrayRef<SumTerm> terms) {
  SmallVector<int64_t> list;
  for (const SumTerm &term : terms)
    list.append({term.output, term.index, term.count});
  return DenseI64ArrayAttr::get(context, list);
}

} // namespace partita::nn
