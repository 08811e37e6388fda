//===- RankPrinter.h - The RankProgram of emitted programs -----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Prints the class whose step(), eval() and predict() issue a rank's work.
// RankPrinter.cpp prints its members, RankFunctions.cpp its functions with
// their locals and comments, and RankCalls.cpp their statements.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_CODEGEN_PROGRAM_RANKPRINTER_H
#define PARTITA_CODEGEN_PROGRAM_RANKPRINTER_H

#include "codegen/Emit/Channels.h"
#include "codegen/Emit/GeneratedKernels.h"
#include "codegen/Emit/LibraryKernels.h"
#include "codegen/Emit/Moves.h"
#include "codegen/Emit/Schedule.h"

#include <map>
#include <tuple>

namespace partita::codegen {

/// The communicator of a communication, or of an action with `parts`.
struct CommunicatorKey {
  /// The axes as arguments: "pr", "pc".
  std::string axes;
  bool hasServers = false;
  /// Which of a server's groups.
  int64_t group = 0;

  /// Of a move over these axes; of an action.
  explicit CommunicatorKey(mlir::ArrayAttr axes);
  explicit CommunicatorKey(spmd::CommunicatorOp op);

  bool operator<(const CommunicatorKey &other) const {
    return std::tie(axes, hasServers, group) <
           std::tie(other.axes, other.hasServers, other.group);
  }
  bool operator==(const CommunicatorKey &other) const {
    return !(*this < other) && !(other < *this);
  }
};

/// What all groups of a program share.
struct SharedText {
  /// `halves`: see `cType`.
  SharedText(dist::GridAttr grid, bool halves)
      : generated(halves), splits(grid) {}

  /// Names at namespace scope.
  Names names;
  GeneratedKernels generated;
  SplitTables splits;
  /// The communicators that any rank of the grid uses, in the order of their
  /// first use. All ranks make all of them in this order, servers too.
  std::vector<CommunicatorKey> communicators;
};

/// Whether a program is so long that the time to compile it counts for more
/// than reading it layer by layer.
bool isLong(const Group &group);

/// True if a buffer is a local of the functions that use it. Other buffers are
/// members of the class.
inline bool isLocal(const Buffer &buffer) {
  return buffer.purpose() == spmd::Purpose::temporary || buffer.hasSlots();
}

/// The weights of the shards that the ranks along `axes` own, as a braced list;
/// empty if they are equal.
std::string shardWeights(mlir::ModuleOp module, mlir::ArrayAttr axes);

/// Prints one group of rank classes.
class RankPrinter {
public:
  /// `modelName` names the C++ class; `number` ends the names of the class and
  /// its tables, and tells the groups apart.
  RankPrinter(const Schedule &schedule, const Group &group, SharedText &shared,
              const std::string &modelName, const std::string &number);

  /// Chooses the generated kernels and the communicators, which the groups
  /// share. Must have been called for all groups before `prepare`. Errors are
  /// diagnostics.
  mlir::LogicalResult chooseGenerated();
  /// Chooses library kernels and names. Errors are diagnostics.
  mlir::LogicalResult prepare();

  /// The class; the tables it needs are complete afterwards.
  void print(llvm::raw_ostream &os);
  /// Whether tensors change their layout.
  bool hasMoves() const { return !moves.empty(); }
  /// The table of what differs between the classes; after `print`.
  void printNumbers(llvm::raw_ostream &os) const;

private:
  struct LibraryObject {
    LibraryKernel kernel;
    std::string name;
  };
  /// Shares of flat buffers, one per communicator and size.
  struct SharesMember {
    std::string communicator, elements, name;
    /// The last argument, if any: the ranks before the servers, or weights.
    std::string owners;
  };
  struct CommunicatorMember {
    CommunicatorKey key;
    std::string name;
  };
  struct Member {
    const Buffer *buffer;
    std::string name;
  };
  /// What is decided about an action before printing.
  struct Choice {
    int object = -1; ///< Into `objects`, for library kernels.
    std::unique_ptr<GeneratedCall> call;
    int move = -1; ///< Into `moves`, for the actions of a move.
    int site = -1; ///< The place among the phase's communications.
  };
  void collectMembers();
  /// The communicators of this group's collectives, with repetitions.
  std::vector<CommunicatorKey> usedCommunicators() const;
  void collectCommunicators();
  void collectShares();
  void printCommunicators(llvm::raw_ostream &os) const;
  /// The shares that an action with `parts` works by.
  const std::string &sharesOf(const Phase &phase, const Action &action);
  /// Returns the `BucketMembers` of an update of small state.
  std::string membersOf(const Launch &launch);
  void collectEvents();
  mlir::LogicalResult chooseKernels(const Phase &phase);

  void printPhase(llvm::raw_ostream &os, const Phase &phase);
  void printBody(llvm::raw_ostream &os, const Phase &phase,
                 const Fragment &fragment);
  /// Starts the locals of a phase anew.
  void forgetLocals();
  void printLaunch(llvm::raw_ostream &os, const Phase &phase, size_t action);
  void printMove(llvm::raw_ostream &os, const Phase &phase, size_t action);
  void printCopy(llvm::raw_ostream &os, const Phase &phase, spmd::CopyOp copy);
  void printSection(llvm::raw_ostream &os, spmd::Section section);
  void printNodes(llvm::raw_ostream &os, spmd::LaunchOp launch);
  void printWhy(llvm::raw_ostream &os, const Phase &phase,
                spmd::CommunicateOp op);
  void printCommunicate(llvm::raw_ostream &os, const Phase &phase,
                        size_t action);
  /// gather() and ownedShards(), where owners keep what others do not have.
  void printGather(llvm::raw_ostream &os);
  /// The ranks of the grid in a communicator.
  int64_t workersOf(spmd::CommunicatorOp op) const;
  /// The tables of call sites.
  void printCalls(llvm::raw_ostream &os);
  std::string callTable(const Phase &phase) const;
  std::string callSite(const Phase &phase, size_t action);
  /// Says to the runtime which layer comes next.
  void printLayer(llvm::raw_ostream &os, mlir::Location loc,
                  spmd::Section section);
  void printMembers(llvm::raw_ostream &os);
  std::string communicatorOf(const CommunicatorKey &key) const;
  std::string declaration(const Buffer &buffer, llvm::StringRef name);
  std::string describe(const Buffer &buffer);
  /// The variable of a buffer that is read or written now, declared here if it
  /// was not before.
  std::string readName(llvm::raw_ostream &os, const Buffer &buffer);
  std::string writtenName(llvm::raw_ostream &os, const Buffer &buffer,
                          spmd::LaunchOp launch);
  std::string declare(llvm::raw_ostream &os, const Buffer &buffer);
  /// Declares the local `name` unless the current function already has it.
  std::string bringIntoScope(llvm::raw_ostream &os, const Buffer &buffer,
                             const std::string &name);
  /// An empty line between groups of statements.
  void separate(llvm::raw_ostream &os);

  const Schedule &schedule;
  const Group &group;
  SharedText &shared;
  std::string number, className, typeName, tableName;
  NumberTable numbers;
  Names names;

  std::vector<LibraryObject> objects;
  MoveObjects moves;
  ChannelObjects channels;
  std::map<std::string, int> objectIndex;
  std::vector<SharesMember> shares;
  /// The name of each `BucketMembers`, and its rows.
  std::vector<std::pair<std::string, std::vector<std::string>>> bucketMembers;
  std::vector<Member> members;
  std::vector<CommunicatorMember> communicators;
  /// Per phase and event.
  std::map<std::pair<const Phase *, int64_t>, std::string> eventNames;
  std::vector<std::string> eventList;
  /// The events around copies are too many for names, and form an array.
  size_t numCopyEvents = 0;
  std::map<const Phase *, std::vector<Choice>> choices;

  std::map<const Buffer *, std::string> memberNames;

  // While a phase is printed.
  std::map<const Buffer *, std::string> locals;
  Names localNames;
  /// By place, name and section; by place; section by variable.
  std::map<std::string, std::string> localViews, latestAt;
  std::map<std::string, std::optional<spmd::Section>> declaredIn;
  /// What the current function has declared.
  std::set<std::string> inScope, printedPreparations;
  std::optional<spmd::Section> currentSection;
  llvm::SmallVector<llvm::StringRef> currentNodes;
  bool isFirstLine = true;
  bool explainsLayers = true;
  /// True if the current function has the parameter `batch`.
  bool hasBatch = false;
};

/// "stage 1" or "stages 0, 3" for a class of a pipeline, else empty.
std::string describeStages(spmd::ClassOp rankClass);

/// "rank 0" or "ranks 1-2, 5"
std::string describeRanks(llvm::ArrayRef<int64_t> ranks);

} // namespace partita::codegen

#endif // PARTITA_CODEGEN_PROGRAM_RANKPRINTER_H
