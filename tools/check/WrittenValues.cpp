//===- WrittenValues.cpp - The variables that a model writes --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Each is written once in a step, after all who need its old value. If it is a
// parameter, its update follows.
//
//===----------------------------------------------------------------------===//

#include "ValueCheck.h"

#include <algorithm>

namespace partita::check {

bool ValueCheck::isOpenToModel(const Buffer &buffer) const {
  if (!phase.isStep() || buffer.purpose != Purpose::variable ||
      buffer.shard >= 0 || buffer.count == 0 ||
      certificate.written.count(buffer.name) == 0)
    return false;
  auto parameters = valuesIn(buffer.bytes);
  return std::all_of(parameters.begin(), parameters.end(),
                     [&](const ParameterUse *use) {
                       return nameOf(*use) == buffer.name && at < use->update;
                     });
}

bool ValueCheck::admitWrite(const Buffer &buffer, const Value &value) {
  if (!isOpenToModel(buffer))
    return false;
  if (!writtenByModel.insert(buffer.name).second)
    refuse("a variable is written twice", "'" + buffer.name + "'",
           "one write in a step", "write it in the last micro-batch only");
  else if (value.partial)
    refuse("a variable is given a partial value",
           "'" + buffer.name + "' is partial over " + axesText(value.partial),
           "a reduction before the write", "look for a dropped reduction");
  return true;
}

void ValueCheck::checkReadsOfWritten(const Action &launch) {
  // Like the update, a direction goes on from the written value.
  if (launch.name == kLoadShardKernel)
    return;
  for (int index : launch.reads)
    if (const Buffer &buffer = phase.buffers[index];
        writtenByModel.count(buffer.name) != 0 && isOpenToModel(buffer))
      return refuse("a variable is read after its write",
                    launch.name + " reads '" + buffer.name + "'",
                    "reads of the value that the step began with",
                    "copy that value before the write");
}

void ValueCheck::checkWrittenAtEnd() {
  for (const Buffer &buffer : phase.buffers)
    if (isOpenToModel(buffer) && writtenByModel.count(buffer.name) == 0)
      return refuse("a variable is not written as stated",
                    "no write of '" + buffer.name + "'", "one write in a step",
                    "compile again");
}

} // namespace partita::check
