//===- Restoration.h - Undoing what an exporter did -------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// PyTorch's exporters write models for inference. Before a model is imported or
// exported, its graph is rewritten so that each parameter of the module is one
// initializer with PyTorch's name and orientation. The result is still an ONNX
// model; what ONNX cannot say is recorded beside it.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_IMPORT_RESTORATION_RESTORATION_H
#define PARTITA_DIALECTS_NN_IMPORT_RESTORATION_RESTORATION_H

#include "llvm/ADT/STLFunctionalExtras.h"
#include "llvm/ADT/StringMap.h"
#include "llvm/ADT/StringSet.h"
#include <map>
#include <string>
#include <vector>

namespace partita::nn::importer {

class ModelFile;

/// An initializer that is a parameter or buffer of the PyTorch module.
struct ModuleTensor {
  /// Initializers of the file that it replaces; the first gave its values.
  std::vector<std::string> sources;
  /// Whether the file had no initializer of this name.
  bool isNew = false;
  /// Whether it has all elements of its first source, at most transposed.
  bool isView = true;
  bool isParameter = false;
  /// True for a buffer that may be read at run time even if it is a scalar or
  /// an integer: no constant was merged with it, and no shape depends on it.
  bool isLoadable = false;
  /// True if the last dimension has the two parts of complex numbers.
  bool isComplex = false;
  /// The state dict entry, where the file holds only some of its rows.
  std::string rowsOf;
  /// All state dict names of a tied tensor, that of named_parameters() first.
  std::vector<std::string> ties;
};

struct Restoration {
  bool isFromPyTorch = false;
  /// True if the export says of each tensor whether it is a parameter.
  bool recordsRoles = false;
  /// True if Partita's Python package has written the file.
  bool isOfPackage = false;
  /// True if `restoreSharing` has changed the model.
  bool hasOtherSharing = false;
  /// The copies that it has made of merged tensors.
  llvm::StringSet<> separated;
  /// Tensors that look merged, but that one module uses several times.
  llvm::StringSet<> reused;
  std::map<std::string, ModuleTensor> tensors;
  /// Buffers, frozen parameters and constants.
  llvm::StringSet<> untrained;
  /// Initializers that the exporter had also used for an equal constant.
  llvm::StringSet<> sharedWithConstants;
  /// Buffers of the state dict that the exporter has folded into constants.
  std::vector<std::string> lostBuffers;
  /// Results of added Transpose nodes, which matmuls absorb.
  llvm::StringSet<> transposes;
  /// Values through which no gradient flows.
  llvm::StringSet<> detached;
  /// By the result of a Gather node: the row that gets no gradient from it.
  llvm::StringMap<int64_t> paddingRows;
  /// These outputs are the next values of the initializers that they map to.
  std::map<std::string, std::string> writes;
  /// The Python package has found these parts of the step that no graph keeps.
  std::vector<std::string> omissions;
  /// True if the metadata partita.writes cannot be read.
  bool hasMalformedWrites = false;
  /// What cannot be undone: the names concerned, by what happened to them.
  using Changes = std::map<std::string, std::vector<std::string>>;
  /// Training needs what is `lost`. After what is `reshaped`, the file is a
  /// whole model, which only has other parameters than its source.
  Changes lost, reshaped;

  const ModuleTensor *find(llvm::StringRef name) const {
    auto found = tensors.find(name.str());
    return found == tensors.end() ? nullptr : &found->second;
  }

  bool isWritten(llvm::StringRef name) const {
    return llvm::any_of(
        writes, [&](const auto &write) { return write.second == name; });
  }

  /// One sentence on the changes and how to export instead, or "".
  std::string describe(const Changes &changes) const;
};

/// Rewrites the model of `file` and fills its `restoration`. Whatever is
/// malformed is left as it is, for the importer to report.
void restoreModule(ModelFile &file);

/// Says whether the initializer `from` may be replaced by the tensor `to`.
using SharingFilter =
    llvm::function_ref<bool(const std::string &from, const std::string &to)>;

/// Gives each layer its own copy of a tensor that an optimiser has merged, and
/// ties a table to the transpose that it has folded. Follows `restoreModule`.
void restoreSharing(ModelFile &file, SharingFilter allows);

} // namespace partita::nn::importer

#endif // PARTITA_DIALECTS_NN_IMPORT_RESTORATION_RESTORATION_H
