//===- Model.h - The model that is linked into a library --------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_LIBRARY_MODEL_H
#define PARTITA_RUNTIME_LIBRARY_MODEL_H

#include "base/Tile.h"
#include "partita/function.h"
#include "partita/library.h"

#include <deque>
#include <initializer_list>
#include <mutex>

namespace partita::library {

/// One of PartitaDescription::tensors.
struct ListedTensor {
  std::string name;
  PartitaKind kind;
  const Tensor &tensor;
  /// A program's variables have the shapes and types of weights files.
  Dims shape = tensor.dims;
  DType type = tensor.type;
  const Variable *variable = nullptr;

  bool isGradient() const { return kind >= PARTITA_OUTPUT_GRADIENT; }
  bool isInForward() const { return !isGradient(); }
  bool isInBackward() const { return isGradient() || variable; }
  /// Returns such as "the gradient of 'x'".
  std::string inWords() const;
};

class Model {
public:
  /// Throws `Error` if the model cannot run in a library, or on this CPU.
  static const Model &linked();

  const PartitaDescription &describe(int rank) const;
  /// Returns the tensor of that name and one of those kinds. Otherwise it
  /// throws `BadCall`, which says that there is none `to` do something with.
  const ListedTensor &find(const std::string &name,
                           std::initializer_list<PartitaKind> kinds,
                           const char *to) const;

  /// These return bytes of a function on a rank.
  std::int64_t persistentBytes(int rank) const;
  std::int64_t savedBytes(int rank) const;
  std::int64_t temporaryBytes(int rank) const;

  /// A program is a function's `program` alone.
  Function function;
  const Program &program = function.program;
  bool isFunction = false, hasBackward = false;
  std::vector<ListedTensor> tensors;

private:
  Model();
  void listProgram();
  void listFunction();

  struct Description {
    PartitaDescription head{};
    std::vector<PartitaTensorInfo> tensors;
    std::deque<Dims> numbers;
  };
  mutable std::mutex mutex;
  mutable std::map<int, Description> descriptions;
};

/// Returns the folder that the compiler has written beside the library.
std::string folderOfLibrary();

} // namespace partita::library

#endif // PARTITA_RUNTIME_LIBRARY_MODEL_H
