//===- ClassNumbering.h - The labels of class directories -------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A pretrained classifier's outputs have a meaning, which its data must keep.
// Directories follow the rules of text labels: the model's own names, then
// numbers, and only then the order of the names.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_DATA_CLASSNUMBERING_H
#define PARTITA_RUNTIME_DATA_CLASSNUMBERING_H

#include "data/DataRequest.h"
#include "data/ImageFolder.h"

namespace partita {

class ClassNumbering {
public:
  /// Chooses the rule that fits the classes of `tree`, or throws `Error`.
  ClassNumbering(const DataRequest &request, const Input &labels,
                 const ImageFolder &tree);

  /// Returns the label of each class of `folder`, which may be another tree.
  std::vector<std::int64_t> labelsOf(const ImageFolder &folder) const;
  /// Returns the names of all classes of the model once it is trained.
  const NameList &names() const { return classes; }
  /// True if the tree lacks classes whose directories would shift the labels.
  bool dependsOnMissingClasses() const;
  /// Says which classes the tree has, and if the model has more.
  std::string describe() const;
  /// Adds a note that says which rule was chosen.
  void explain(DataSet &data) const;

private:
  enum class Rule { names, numbers, order };

  void setNames(NameList given);
  std::optional<std::int64_t> findName(const std::string &name) const;
  std::optional<std::int64_t> findNumber(const std::string &name) const;
  Rule chooseRule(bool expectsNewClasses) const;

  const NameList folders;
  /// The model has so many classes. It is 0 if that is not known.
  const std::int64_t limit;
  /// "'photos' has 2 classes ('cat', 'dog')"
  const std::string found;
  Rule rule = Rule::order;
  /// True if the names are those of an earlier training.
  bool isTrained = false;
  /// The model's classes, if those of the tree take their place.
  std::string replaced;
  NameList classes;
  std::multimap<std::string, std::int64_t> bySpelling;
};

} // namespace partita

#endif // PARTITA_RUNTIME_DATA_CLASSNUMBERING_H
