//===- ArrayData.h - A data set of arrays -----------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_DATA_ARRAYDATA_H
#define PARTITA_RUNTIME_DATA_ARRAYDATA_H

#include "data/ArraySource.h"
#include "data/Masking.h"

namespace partita {

/// Gives each input of a program its array, or what follows from a flat array
/// of tokens.
class ArrayData {
public:
  /// Finds the files.
  ArrayData(const DataRequest &request, DataSet &data);

  bool has(const Input &input) const { return files.has(arrayOf(input)); }

  /// Fills the data set. Throws one `Error` that lists every array that is
  /// missing or does not fit.
  void open();

private:
  std::string arrayOf(const Input &input) const;
  NameList arrayNames(bool onlyRequired) const;
  ArrayShards shardsOf(const Input &input);
  std::unique_ptr<SampleSource> sourceOf(const Input &input,
                                         const ArrayShards &shards);
  bool takesShiftedTokens(const Input &input) const;
  std::unique_ptr<SampleSource> openTokens();
  std::unique_ptr<SampleSource> openCausalLabels(const Input &labels);
  std::unique_ptr<SampleSource> openInput(const Input &input);
  std::unique_ptr<SampleSource> openExtraMask();
  void checkPacking() const;
  void checkPreferences() const;

  const DataRequest &request;
  const Program &program;
  DataSet &data;
  const Input *tokens;
  ArrayFiles files;
  /// Set where the tokens are flat.
  std::optional<WindowRange> windows;
  ArrayShards flatTokens;
  /// Set where the data asks for masked language modelling.
  std::optional<Masking> masking;
  /// The array that the number of samples was taken from.
  std::string counted;
  bool anyMissing = false;
};

} // namespace partita

#endif // PARTITA_RUNTIME_DATA_ARRAYDATA_H
