//===- function.h - What an emitted function is made of ---------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A function has no loss, optimizer or state, and is called through
// partita/library.h. The compiler plans one virtual arena for each rank class,
// whose parts lie in different memory:
//
//   persistentBytes   the caller's tensors, and the library's constants
//   savedBytes        the caller's block, from `forward` to its `backward`
//   the rest          temporaries, which no call leaves to another
//
// The first two sizes are multiples of 16, and tiles do not overlap.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_FUNCTION_H
#define PARTITA_FUNCTION_H

#include "partita/program.h"

namespace partita {

/// An argument or a result that is no variable.
struct FunctionTensor {
  enum Kind {
    input,
    output,
    outputGradient,
    inputGradient,
    weightGradient
  } kind;
  /// A gradient has the name of what it is the gradient of.
  Tensor tensor;
};

/// Everything the runtime knows about an emitted function.
struct Function {
  /// It has no inputs, loss or gradients, and `make` returns a `RankPasses`.
  Program program;
  /// The function has a backward pass if any of them is a gradient.
  std::vector<FunctionTensor> tensors;
  /// Bytes of the block of saved values, per rank class.
  std::vector<std::int64_t> savedBytes;
  /// These weights have a gradient, and the forward pass also writes them.
  std::vector<std::string> writtenWeights;
};

inline void addTensor(Function &function, FunctionTensor::Kind kind,
                      Tensor tensor) {
  function.tensors.push_back({kind, std::move(tensor)});
}

/// The base of an emitted function: one object per rank. Both passes end with
/// the comm stream joined into the compute stream.
class RankPasses : public RankProgram {
public:
  explicit RankPasses(Rank &rank) : RankProgram(rank) {}

  virtual void forward() {}
  virtual void backward() {}
  void step() final {}

  /// The memory that holds the virtual arena from `offset` up to the next
  /// region. It is null if the current call has nothing there.
  struct Region {
    std::int64_t offset;
    std::byte *memory;
  };
  /// The runtime sets these before each call, in ascending order.
  std::vector<Region> regions;

protected:
  /// The memory at a byte offset of the virtual arena, in the current call.
  template <typename T> T *at(std::int64_t offset) const {
    return reinterpret_cast<T *>(addressOf(offset));
  }

private:
  std::byte *addressOf(std::int64_t offset) const;
};

/// The emitted source of a function defines this.
Function describeFunction();

} // namespace partita

#endif // PARTITA_FUNCTION_H
