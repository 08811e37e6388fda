//===- RankPrinter.h - The RankProgram of emitted programs -----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Prints the class whose step(), eval() and predict() issue a rank's work.
// RankPrinter.cpp prints its members, RankFunctions.cpp its functions with
// their locals and comments, and RankCalls.cpp collects their statements.
// RankBlocks.cpp finds what repeats, BlockPrinter.cpp prints that as a function
// and a table, and RankArrays.cpp the members of which each block has its own.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_CODEGEN_PROGRAM_RANKPRINTER_H
#define PARTITA_CODEGEN_PROGRAM_RANKPRINTER_H

#include "codegen/Emit/Channels.h"
#include "codegen/Emit/GeneratedKernels.h"
#include "codegen/Emit/KernelNames.h"
#include "codegen/Emit/LibraryKernels.h"
#include "codegen/Emit/Moves.h"
#include "codegen/Emit/RowTable.h"
#include "codegen/Program/RankFunction.h"
#include "dialects/NN/IR/Function.h"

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
/// members of the class. The caller of a function passes other tensors in each
/// call, so none of them is a member.
inline bool isLocal(const Buffer &buffer) {
  return buffer.purpose() == spmd::Purpose::temporary || buffer.hasSlots() ||
         nn::compilesToFunction(buffer.op());
}

/// Returns the number of copies in the ring of which the parameter `batch`
/// selects one, or 0 if there is no such choice.
inline int64_t ringDepth(const Buffer &buffer, bool hasBatch) {
  int64_t depth = buffer.op().getDepth();
  return buffer.hasSlots() && depth > 1 && hasBatch ? depth : 0;
}

/// True if the parameter `slot` selects one of a buffer's copies.
inline bool isInSlot(const Buffer &buffer) {
  return buffer.hasSlots() && buffer.op().getDepth() == 0;
}

/// The weights of the shards that the ranks along `axes` own, as a braced list;
/// empty if they are equal.
std::string shardWeights(mlir::ModuleOp module, mlir::ArrayAttr axes);

/// Returns the parameter after which a bucket's fields are named: its only one,
/// or else "". `bucket` may be null.
llvm::StringRef subjectOf(spmd::BucketAttr bucket);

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
  /// Chooses library kernels, statements, blocks and names. Errors are
  /// diagnostics.
  mlir::LogicalResult prepare();

  /// The class; the tables it needs are complete afterwards.
  void print(llvm::raw_ostream &os);
  /// Whether tensors change their layout.
  bool hasMoves() const { return !moves.empty(); }
  /// True if some statements are printed once for several blocks.
  bool hasBlocks() const { return !blocks.empty(); }
  /// The table of what differs between the classes; after `print`.
  void printNumbers(llvm::raw_ostream &os) const;

private:
  class BlockPrinter;

  struct LibraryObject {
    LibraryKernel kernel;
    std::string name;
    /// Objects of one family differ only in constants such as a dropout's id.
    std::string family;
    KernelUse use;
    /// If this is not negative, the object is that element of the array `name`.
    int element = -1;
  };
  /// A vector of objects that are constructed from the rows of a table.
  struct ObjectArray {
    std::string type, name;
    /// These append its elements to `all`.
    std::vector<Statement> elements;
  };
  /// The members of one type among which the rows of tables choose by index.
  struct MemberList {
    std::string name;
    std::vector<std::string> members;
  };
  /// An event's field is named after these, as an Operand's is.
  struct EventName {
    std::string name, subject, role = "event";
    /// Its place in the array of the events that blocks use, if they do.
    int element = -1;
  };
  /// The value that a place of the arena holds.
  struct PlaceContent {
    const Buffer *buffer = nullptr;
    std::string subject;
    bool isGradient = false;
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
  /// Renames the members of which a kernel has said what they are.
  void nameTablesByUse();
  /// The communicators of this group's collectives, with repetitions.
  std::vector<CommunicatorKey> usedCommunicators() const;
  void collectCommunicators();
  void collectShares();
  void printCommunicators(llvm::raw_ostream &os) const;
  /// The shares that an action with `parts` works by.
  const std::string &sharesOf(const Phase &phase, const Action &action);
  /// Returns the `BucketMembers` of an update of small state.
  std::string membersOf(const Launch &launch, Statement &statement);
  void collectEvents();
  mlir::LogicalResult chooseKernels(const Phase &phase);
  LibraryObject makeObject(const Phase &phase, spmd::LaunchOp launch,
                           const LibraryKernel &kernel);
  void nameSharedObjects();
  /// Returns what the variables and fields for a buffer are named after.
  llvm::StringRef valueNameOf(const Buffer &buffer) const {
    auto found = valueNames.find(&buffer);
    return found == valueNames.end() ? buffer.name() : found->second;
  }

  /// Turns large families of library objects into arrays.
  void collectArrays();
  /// Adds the `BucketMembers` of `launch` to their array, and returns its code.
  std::string membersInArray(const Launch &launch, Statement &statement);
  void printArrays(llvm::raw_ostream &os);
  void printMemberLists(llvm::raw_ostream &os) const;

  // These collect the statements of `functions.back()`.
  void collectPhase(const Phase &phase);
  void collectBody(const Phase &phase, const Fragment &fragment);
  void addLaunch(const Phase &phase, size_t action);
  void addMove(const Phase &phase, size_t action);
  void addCopy(const Phase &phase, spmd::CopyOp copy);
  void addCommunicate(const Phase &phase, size_t action);
  /// Adds a record or a wait.
  void addEvent(const Phase &phase, spmd::Stream stream, llvm::StringRef verb,
                int64_t event);
  /// Adds a transfer or an await.
  void addMessage(const Phase &phase, mlir::Operation *op);
  /// Says to the runtime which layer comes next.
  void addLayer(spmd::LaunchOp launch);
  /// Appends a statement, below the comments since the last one.
  void append(BodyStatement statement, llvm::StringRef title);
  void noteSection(spmd::Section section);
  void noteNodes(spmd::LaunchOp launch);
  void noteWhy(const Phase &phase, spmd::CommunicateOp op);
  /// Begins a group of statements, with an empty line and this comment.
  void note(const std::string &comment);
  /// Returns the placeholder of a pointer to `buffer` or, where `user` works on
  /// the device's copy of it, to that.
  std::string pointer(BodyStatement &statement, const Buffer &buffer,
                      mlir::Operation *user, bool isWritten = false);
  /// gather() and ownedShards(), where owners keep what others do not have.
  void collectGather();

  /// Finds and names the blocks of all functions. Fails after a diagnostic if
  /// they would not issue exactly the statements of these.
  mlir::LogicalResult findBlocks();
  void nameBlock(Block &block, bool isOneOfSeveralStacks);
  /// Puts the members and events that a block uses where its table can select
  /// them.
  void indexOperandsOf(const Block &block);
  void printFunction(llvm::raw_ostream &os, const RankFunction &function);
  void printStatement(llvm::raw_ostream &os, const BodyStatement &statement);
  /// Returns the code of an operand, and prints the declaration that it needs.
  std::string codeOf(llvm::raw_ostream &os, const BodyStatement &statement,
                     const Operand &operand);
  /// Prints a block's type and function, and settles how it is called.
  void printBlock(llvm::raw_ostream &os, Block &block);
  /// Starts the locals of a phase anew.
  void forgetLocals();
  /// Returns the code for a rank's place among the classes of this group.
  llvm::StringRef placeInGroup() const;
  /// The ranks of the grid in a communicator.
  int64_t workersOf(spmd::CommunicatorOp op) const;
  /// The tables of call sites.
  void printCalls(llvm::raw_ostream &os);
  std::string callTable(const Phase &phase) const;
  std::string callSite(Statement &statement, const Phase &phase, size_t action);
  void printMembers(llvm::raw_ostream &os);
  std::string communicatorOf(const CommunicatorKey &key) const;
  std::string elementTypeOf(const Buffer &buffer) const;
  std::string declaration(const Buffer &buffer, llvm::StringRef name);
  std::string describe(const Buffer &buffer);
  /// The variable of a buffer that is read or written now, declared here if it
  /// was not before.
  std::string readName(llvm::raw_ostream &os, const Buffer &buffer);
  std::string writtenName(llvm::raw_ostream &os, const Buffer &buffer,
                          spmd::LaunchOp launch);
  std::string declare(llvm::raw_ostream &os, const Buffer &buffer,
                      bool isGradient);
  /// Declares the local `name` unless the current function already has it.
  std::string bringIntoScope(llvm::raw_ostream &os, const Buffer &buffer,
                             const std::string &name);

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
  std::map<std::pair<const Phase *, int64_t>, EventName> eventNames;
  std::vector<std::string> eventList;
  /// The events around copies are too many for names, and form an array.
  size_t numCopyEvents = 0;
  bool usesCopyStreams = false;
  std::map<const Phase *, std::vector<Choice>> choices;

  std::map<const Buffer *, std::string> memberNames;
  /// Buffers of which a kernel says what they hold, as for a residual.
  std::map<const Buffer *, std::string> valueNames;

  /// The members that statements outside of tables mention.
  std::set<std::string> usedMembers;

  std::vector<RankFunction> functions;
  std::vector<Block> blocks;
  std::vector<ObjectArray> arrays;
  /// The lists by their type.
  std::map<std::string, MemberList> memberLists;
  /// The array of the events that blocks use, and the parameter for a row.
  std::string eventArray, rowName;
  int numBlockEvents = 0;
  /// The rows of the tables, which are printed behind the class.
  std::string tableRows;

  // While statements are collected.
  std::map<int64_t, PlaceContent> contentAt;
  /// This gathers the comments above the next statement.
  BodyStatement upcoming;
  /// The layers of the latest comment, and whether it is about their
  /// recomputation.
  llvm::SmallVector<llvm::StringRef> currentNodes;
  bool recomputes = false;
  bool isFirstLine = true;
  bool explainsLayers = true;

  // While a phase is printed.
  std::map<const Buffer *, std::string> locals;
  Names localNames;
  /// By place, name and section; by place; section by variable.
  std::map<std::string, std::string> localViews, latestAt;
  std::map<std::string, std::optional<spmd::Section>> declaredIn;
  /// What the current function has declared.
  std::set<std::string> inScope, printedPreparations;

  // In both.
  std::optional<spmd::Section> currentSection;
  /// True if the current function has the parameter `batch`.
  bool hasBatch = false;
};

/// "stage 1" or "stages 0, 3" for a class of a pipeline, else empty.
std::string describeStages(spmd::ClassOp rankClass);

/// "rank 0" or "ranks 1-2, 5"
std::string describeRanks(llvm::ArrayRef<int64_t> ranks);

} // namespace partita::codegen

#endif // PARTITA_CODEGEN_PROGRAM_RANKPRINTER_H
