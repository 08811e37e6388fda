//===- Offload.cpp - Buffers in host memory -------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/SPMD/IR/Offload.h"

using namespace mlir;

namespace partita::spmd {

std::optional<int64_t> stagedOffsetOf(Operation *user, Value buffer) {
  if (!isOnHost(buffer))
    return std::nullopt;
  if (auto staged = user->getAttrOfType<DenseI64ArrayAttr>(kStagedAttr))
    for (auto [operand, offset] :
         llvm::zip(user->getOperands(), staged.asArrayRef()))
      if (operand == buffer)
        return offset;
  return std::nullopt;
}

LogicalResult verifyStaging(Operation *op, Stream stream) {
  if (isCopyStream(stream))
    return op->emitOpError() << "cannot run on the stream "
                             << stringifyEnum(stream) << ", which only copies";
  auto staged = op->getAttrOfType<DenseI64ArrayAttr>(kStagedAttr);
  if (staged && staged.size() != int64_t(op->getNumOperands()))
    return op->emitOpError("needs an entry of 'staged' for each operand");
  for (auto [i, operand] : llvm::enumerate(op->getOperands())) {
    int64_t offset = staged ? staged[i] : -1;
    if (isOnHost(operand) != (offset >= 0))
      return op->emitOpError()
             << "must stage operand " << i << " exactly if it lies on the host";
    if (offset != stagedOffsetOf(op, operand).value_or(-1))
      return op->emitOpError() << "stages operand " << i << " at two offsets";
  }
  return success();
}

LogicalResult CopyOp::verify() {
  if (!isCopyStream(getStream()))
    return emitOpError("must be an upload or a download");
  if (!isOnHost(getBuffer()))
    return emitOpError("needs a buffer that lies on the host");
  if (getStaged() >= uint64_t(kHostArena))
    return emitOpError("needs an offset in the arena of the device");
  return success();
}

} // namespace partita::spmd
