//===- BucketTree.h - Elimination of variables, one by one ------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Bucket elimination (Dechter, "Bucket elimination: a unifying framework for
// reasoning", Artificial Intelligence 113, 1999). A bucket takes everything
// that speaks of one variable, adds it up for each combination of that variable
// with the others in it (its scope), and passes the best over the variable on
// to the bucket of the scope's next variable. Buckets and messages form a tree
// whose root has no variable.
//
//     a - b - c      bucket a: scope b      message a -> b: best a for each b
//         |          bucket c: scope b      message c -> b
//         d          bucket b: scope d      both messages and the edge b - d
//                    bucket d: no scope     its message is the optimum
//
// Where a bucket would be too large, its variable is split into copies that
// need not agree (mini-buckets: Dechter and Rish, "Mini-buckets: a general
// scheme for bounded inference", Journal of the ACM 50, 2003). The optimum is a
// bound then. The copies share the variable's own cost so that each of them
// finds the same options good (moment matching: Ihler et al., "Join-graph based
// cost-shifting schemes", UAI 2012).
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_SOLVER_BUCKETTREE_H
#define PARTITA_PASSES_PLAN_SOLVER_BUCKETTREE_H

#include "passes/Plan/Solver/Reduction.h"

namespace partita::search {

/// The price of each amount, to make one number of three.
struct Weights {
  double serial = 0, overlapped = 0, memory = 0;
  double operator()(const Amounts &amounts) const {
    return serial * amounts.serial + overlapped * amounts.overlapped +
           memory * amounts.memory;
  }
};

/// What a bucket adds up: an edge to the variable, or a message. The variable's
/// own option is the innermost index of its table.
struct Source {
  bool isMessage = false;
  /// Of the edge, or of the bucket that sends the message.
  unsigned index = 0;
  /// Steps in the table, by position in the bucket's scope; 0 where the table
  /// does not depend on that variable.
  std::vector<uint64_t> strides;
  /// How much of the scope must be known to read the table: positions below
  /// `level`.
  unsigned level = 0;
};

struct Bucket {
  /// Of the core; its size for the root.
  unsigned variable = 0;
  /// Options of the variable; 1 for the root.
  unsigned width = 1;
  /// Copies of the same variable are neighbours: the first one and their
  /// number.
  unsigned firstCopy = 0, copies = 1;
  /// Variables that are eliminated later, the last one first.
  std::vector<unsigned> scope;
  /// Options of the scope's variables, and the product of these: the entries of
  /// the message.
  std::vector<unsigned> widths;
  uint64_t size = 1;
  std::vector<Source> sources;
};

/// Elimination for one price: messages towards the root, and for each entry of
/// a message what the rest of the tree costs at least.
struct Pass {
  Weights weights;
  /// By bucket: the variable's own cost as it is shared by copies.
  std::vector<std::vector<double>> own;
  /// By edge of the core, with the variable that goes first innermost.
  std::vector<std::vector<double>> edges;
  /// By bucket. `rest` only after passDown().
  std::vector<std::vector<double>> messages, rest;
  /// The least price of a choice, or a bound of it where variables are split.
  double value = 0;
};

class BucketTree {
public:
  /// Chooses an order, always a variable whose table is smallest and adds
  /// fewest new pairs, and splits variables whose table would have more than
  /// `largestTable` entries, or fewer where all of them together would have
  /// more than `largestTotal`.
  BucketTree(const Core &core, uint64_t largestTable, uint64_t largestTotal);

  /// No variable is split.
  bool isExact() const { return exact; }
  uint64_t widestTable() const { return widest; }
  /// Entries of all tables together, which is what a pass takes time for.
  uint64_t totalEntries() const { return total; }
  /// Entries of all messages together, which is what a pass takes memory for.
  uint64_t messageEntries() const { return messageTotal; }

  /// Children come before parents, the root is last.
  const std::vector<Bucket> &allBuckets() const { return buckets; }
  const Core &problem() const { return core; }
  /// An edge's amounts with the variable that goes first innermost.
  const std::vector<Amounts> &edgeAmounts(unsigned edge) const {
    return edges[edge];
  }

  Pass passUp(const Weights &weights) const;
  /// The choice behind the value; where variables are split, one near it. Of
  /// equal options the first is taken.
  std::vector<unsigned> decode(const Pass &pass) const;
  /// What each option of a variable costs together with all that is decided
  /// before it, given the options of the scopes: sums over its copies, the
  /// first of which is `bucket`. `before`: the messages of these, which is what
  /// was expected of it.
  void sumOptions(const Pass &pass, unsigned bucket,
                  const std::vector<unsigned> &options,
                  std::vector<double> &sums, double &before) const;
  /// Fills `rest` and returns, by variable and option, the least price of a
  /// choice that has it (a bound where variables are split).
  std::vector<std::vector<double>> passDown(Pass &pass) const;

  /// Calls visit(state, options, offsets, sums) for each combination of the
  /// scope's options, in the order of the message's entries: the options, where
  /// each source's table is to be read, and what each option of the bucket's
  /// own variable costs.
  template <typename Visit>
  void sweep(unsigned bucket, const Pass &pass, Visit &&visit) const;

private:
  struct Builder;

  const Core &core;
  std::vector<Bucket> buckets;
  std::vector<std::vector<Amounts>> edges;
  bool exact = true;
  uint64_t widest = 1, total = 0, messageTotal = 0;

  void matchCopies(Pass &pass, unsigned first) const;
};

template <typename Visit>
void BucketTree::sweep(unsigned index, const Pass &pass, Visit &&visit) const {
  const Bucket &bucket = buckets[index];
  unsigned levels = bucket.scope.size(), width = bucket.width;
  unsigned count = bucket.sources.size();
  std::vector<unsigned> options(levels, 0);
  std::vector<uint64_t> offsets(count, 0);
  std::vector<const double *> tables(count);
  // Sums of all sources that can be read at a level or further out; a level
  // without any reads the one before.
  std::vector<double> buffer(uint64_t(levels + 1) * width);
  std::vector<const double *> sums(levels + 1);
  std::vector<std::vector<unsigned>> readAt(levels + 1), movedAt(levels + 1);
  for (unsigned s = 0; s < count; ++s) {
    const Source &source = bucket.sources[s];
    tables[s] = source.isMessage ? pass.messages[source.index].data()
                                 : pass.edges[source.index].data();
    readAt[source.level].push_back(s);
    for (unsigned level = 0; level < levels; ++level)
      if (source.strides[level])
        movedAt[level + 1].push_back(s);
  }
  auto addUp = [&](unsigned level, const double *before) {
    if (readAt[level].empty()) {
      sums[level] = before;
      return;
    }
    double *sum = &buffer[uint64_t(level) * width];
    for (unsigned s : readAt[level]) {
      const double *table = tables[s] + offsets[s];
      for (unsigned i = 0; i < width; ++i)
        sum[i] = before[i] + table[i];
      before = sum;
    }
    sums[level] = sum;
  };
  addUp(0, pass.own[index].data());
  for (uint64_t state = 0, from = 1;; ++state) {
    for (unsigned level = from; level <= levels; ++level)
      addUp(level, sums[level - 1]);
    visit(state, options, offsets, sums[levels]);
    unsigned level = levels;
    for (; level > 0; --level) {
      unsigned &option = options[level - 1];
      ++option;
      bool wraps = option == bucket.widths[level - 1];
      for (unsigned s : movedAt[level]) {
        uint64_t stride = bucket.sources[s].strides[level - 1];
        offsets[s] += stride;
        if (wraps)
          offsets[s] -= stride * option;
      }
      if (!wraps)
        break;
      option = 0;
    }
    if (level == 0)
      return;
    from = level;
  }
}

} // namespace partita::search

#endif // PARTITA_PASSES_PLAN_SOLVER_BUCKETTREE_H
