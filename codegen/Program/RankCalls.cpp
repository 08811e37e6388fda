//===- RankCalls.cpp - Launches and communications of emitted programs ----===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The lines of a phase that call kernels and communicators, and the tables of
// call sites.
//
//===----------------------------------------------------------------------===//

#include "codegen/Program/RankPrinter.h"
#include "dialects/Dist/IR/Shards.h"
#include "dialects/Dist/Interfaces/SyncMethods.h"
#include "dialects/NN/IR/SmallState.h"
#include "dialects/SPMD/IR/Offload.h"
#include "llvm/ADT/STLExtras.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/raw_ostream.h"
#include <numeric>

using namespace mlir;

namespace partita::codegen {

/// Prints a call as a statement of a phase.
static void printStatement(raw_ostream &os, const std::string &callee,
                           ArrayRef<std::string> args) {
  std::string head = "    " + callee + "(";
  printList(os, head, args, ");", head.size() < 40 ? head.size() : 8);
}

/// Returns the pointer that `user` gets for its operand `buffer`, called
/// `name`.
static std::string onDevice(Operation *user, Value buffer,
                            const std::string &name) {
  std::optional<int64_t> offset = spmd::stagedOffsetOf(user, buffer);
  return offset ? "staged(" + name + ", " + std::to_string(*offset) + ")"
                : name;
}

static Number bytesOfBuffer(const Buffer &buffer) {
  Number bytes;
  for (spmd::BufferOp op : buffer.ops)
    bytes.push_back(spmd::bufferBytes(op));
  return bytes;
}

/// The group of a mix in the current step.
static std::string peersOf(spmd::CommunicateOp mix) {
  return "rank.peers(" + std::to_string(mix.getMixPhase()) + ")";
}

/// The mix whose buffer a launch fills or takes the mean from, if any.
static spmd::CommunicateOp mixOf(spmd::LaunchOp launch) {
  for (Value buffer : launch->getOperands())
    if (cast<spmd::BufferOp>(buffer.getDefiningOp()).getPurpose() ==
        spmd::Purpose::bucket)
      for (Operation *user : buffer.getUsers())
        if (auto call = dyn_cast<spmd::CommunicateOp>(user);
            call && call.getKind() == spmd::Collective::mix)
          return call;
  return {};
}

//===----------------------------------------------------------------------===//
// Communicators and shares
//===----------------------------------------------------------------------===//

CommunicatorKey::CommunicatorKey(ArrayAttr list) {
  for (auto axis : list.getAsRange<StringAttr>())
    axes += (axes.empty() ? "" : ", ") + stringLiteral(axis.getValue());
}

CommunicatorKey::CommunicatorKey(spmd::CommunicatorOp op)
    : CommunicatorKey(op.getAxesAttr()) {
  hasServers = op.getServers() > 0;
  group = op.getGroup();
}

std::string RankPrinter::communicatorOf(const CommunicatorKey &key) const {
  for (const CommunicatorMember &each : communicators)
    if (each.key == key)
      return each.name;
  return "";
}

int64_t RankPrinter::workersOf(spmd::CommunicatorOp op) const {
  return schedule.grid.getSizeAlong(op.getAxesAttr());
}

std::vector<CommunicatorKey> RankPrinter::usedCommunicators() const {
  std::vector<CommunicatorKey> used;
  for (const Phase &phase : group.phases)
    for (const Action &action : phase.actions)
      if (auto call = dyn_cast<spmd::CommunicateOp>(action.op());
          call && call.getKind() != spmd::Collective::mix)
        used.emplace_back(call);
  return used;
}

void RankPrinter::collectCommunicators() {
  auto add = [&](const CommunicatorKey &key) {
    if (!communicatorOf(key).empty())
      return;
    std::string hint;
    SmallVector<StringRef> axes;
    StringRef(key.axes).split(axes, ", ");
    for (StringRef axis : axes)
      hint +=
          hint.empty() ? camelCase(axis.trim('"')) : typeCase(axis.trim('"'));
    hint += key.hasServers ? "Servers" : "Ranks";
    if (key.group > 0)
      hint += std::to_string(key.group);
    communicators.push_back({key, names.make(hint)});
  };
  std::vector<CommunicatorKey> served;
  if (schedule.isServers(group))
    served = usedCommunicators();
  // Every rank makes the groups of all ranks, those without it as well.
  for (const CommunicatorKey &made : shared.communicators) {
    add(made);
    for (const CommunicatorKey &key : served)
      if (made.hasServers && key.axes == made.axes)
        add(key);
  }
}

void RankPrinter::printCommunicators(raw_ostream &os) const {
  if (!communicators.empty()) {
    os << '\n';
    printComment(os,
                 schedule.isServers(group)
                     ? "All ranks make all groups together; servers are in "
                       "those that they serve."
                     : "The ranks that differ from this one along grid axes.",
                 2);
  }
  for (const auto &[key, name] : communicators) {
    std::string args = "{" + key.axes + "}";
    if (key.hasServers && schedule.isServers(group))
      args += ", " + std::to_string(key.group);
    os << "  Communicator &" << name << " = rank."
       << (key.hasServers ? "withServers(" : "communicator(") << args << ");\n";
  }
  if (!shares.empty())
    os << "\n  // What this rank owns of buckets, and the others do.\n";
  for (const SharesMember &each : shares)
    os << "  const Shares " << each.name << "{" << each.communicator << ", "
       << each.elements << each.owners << "};\n";
  if (!bucketMembers.empty())
    os << "\n  // The tensors of buckets, and the elements at which they "
          "begin.\n";
  for (const auto &[name, rows] : bucketMembers)
    printList(os, "  const BucketMembers " + name + "{rank, {", rows, "}};", 6);
}

std::string RankPrinter::membersOf(const Launch &launch) {
  auto &[name, rows] = bucketMembers.emplace_back();
  name = names.make(
      camelCase(launch.input(0).name().rsplit(" of ").second, "flat") +
      "Members");
  for (Attribute member :
       launch.op().getParamsAttr().getAs<ArrayAttr>(nn::kMembersAttr)) {
    Number offset;
    for (size_t c = 0; c < launch.numClasses(); ++c)
      offset.push_back(launch.op(c).getParamsAttr().getAs<DenseI64ArrayAttr>(
          nn::kMemberOffsetsAttr)[rows.size()]);
    rows.push_back("{" + stringLiteral(cast<StringAttr>(member).getValue()) +
                   ", " + numbers.size(offset) + "}");
  }
  return name;
}

std::string shardWeights(ModuleOp module, ArrayAttr axes) {
  dist::ShardOwners owners(module, axes);
  return llvm::all_equal(owners.getWeights()) ? ""
                                              : braces(owners.getWeights());
}

/// The flat buffer that an action with `parts` works on.
static Value partsOf(Operation *op) {
  if (auto communicate = dyn_cast<spmd::CommunicateOp>(op))
    return communicate.getBuffer();
  auto launch = cast<spmd::LaunchOp>(op);
  return launch.getKernel() == nn::kSumOfSquares ||
                 launch.getKernel() == spmd::LaunchOp::kLoadShard
             ? launch->getOperand(0)
             : launch.getOutputs()[0];
}

const std::string &RankPrinter::sharesOf(const Phase &phase,
                                         const Action &action) {
  Value buffer = partsOf(action.op());
  CommunicatorKey key(action.sharded());
  std::string communicator = communicatorOf(key);
  Number total, multiple;
  for (Operation *op : action.ops) {
    ArrayRef<int64_t> parts = cast<spmd::CommunicatorOp>(op).getPartsAttr();
    total.push_back(std::accumulate(parts.begin(), parts.end(), int64_t(0)));
    int64_t own = spmd::numberOf(op, "multiple");
    multiple.push_back(own > 0 ? own : dist::shardMultipleOf(op));
  }
  std::string elements = numbers.size(total);
  std::string owners =
      key.hasServers
          ? std::to_string(workersOf(action.sharded()))
          : shardWeights(schedule.module, action.sharded().getAxesAttr());
  if (multiple != Number(multiple.size(), dist::kUsualShardMultiple))
    owners = (owners.empty() ? "{}" : owners) + ", /*multiple=*/" +
             numbers.size(multiple);
  if (!owners.empty())
    owners.insert(0, ", ");
  auto found = llvm::find_if(shares, [&](const SharesMember &each) {
    return each.communicator == communicator && each.elements == elements &&
           each.owners == owners;
  });
  if (found != shares.end())
    return found->name;
  std::string hint = phase.buffer(buffer).name().rsplit(" of ").second.str();
  shares.push_back({communicator, elements,
                    names.make(camelCase(hint, "flat") + "Shares"), owners});
  return shares.back().name;
}

//===----------------------------------------------------------------------===//
// Lines
//===----------------------------------------------------------------------===//

void RankPrinter::printLaunch(raw_ostream &os, const Phase &phase,
                              size_t action) {
  Launch launch(phase, phase.actions[action]);
  const Choice &choice = choices[&phase][action];
  std::vector<std::string> args = {
      stringifyStream(launch.op().getStream()).str()};
  bool isOwned = launch.op().getParts().has_value();
  std::string own = isOwned ? sharesOf(phase, phase.actions[action]) : "";
  auto shard = [&](const Buffer &buffer) {
    bool isWhole = !buffer.shape.empty() && !buffer.op().getShard() &&
                   buffer.op().getBuffer() != launch.op().getDenseShard();
    return isOwned && isWhole ? " + " + own + ".begin" : "";
  };
  auto read = [&](const Buffer &buffer) {
    return onDevice(launch.op(), buffer.op(), readName(os, buffer)) +
           shard(buffer);
  };
  auto written = [&](const Buffer &buffer) {
    return onDevice(launch.op(), buffer.op(),
                    writtenName(os, buffer, launch.op())) +
           shard(buffer);
  };
  std::string callee;
  if (choice.call) {
    const GeneratedCall &call = *choice.call;
    callee = call.kernel->name;
    for (const Number &size : call.sizes)
      args.push_back(isOwned ? own + ".count" : numbers.size(size));
    llvm::append_range(args, call.scalars);
    if (call.kernel->hasSmallState)
      args.back() =
          membersOf(launch) + ".from(" + (isOwned ? own + ".begin" : "0") + ")";
    for (auto [buffer, operand] :
         llvm::zip_equal(call.buffers, call.kernel->operands))
      args.push_back(operand.isRead ? read(*buffer) : written(*buffer));
    // A bad gradient is reported by where its parameter lives.
    if (const Buffer &updated = launch.output(0);
        call.kernel->isGuarded && spmd::isOnHost(updated.op())) {
      std::string home = readName(os, updated);
      args.push_back("UpdateGuard(rank, " +
                     onDevice(launch.op(), updated.op(), home) + ", " + home +
                     ")");
    } else if (call.kernel->isGuarded)
      args.push_back("UpdateGuard(rank)");
    if (!call.preparation.empty() &&
        printedPreparations.insert(llvm::join(call.preparation, "\n")).second)
      for (const std::string &line : call.preparation)
        os << "    " << line << '\n';
  } else {
    callee = objects[choice.object].name;
    llvm::append_range(args, callArguments(launch, numbers, read, written,
                                           isOwned ? own + ".count" : ""));
  }
  // Parameters that do not mix in a step stay where they are.
  if (spmd::CommunicateOp mix = mixOf(launch.op())) {
    os << "    if (" << peersOf(mix) << ".size() > 1)\n";
    callee = "  " + callee;
  }
  printStatement(os, callee, args);
}

/// One of the parts of a move: pack, communicate, unpack, or slice.
void RankPrinter::printMove(raw_ostream &os, const Phase &phase,
                            size_t action) {
  Operation *op = phase.actions[action].op();
  std::vector<std::string> args;
  std::string part = "communicate";
  if (auto launch = dyn_cast<spmd::LaunchOp>(op)) {
    part = launch.getKernel().drop_front(StringRef("spmd.").size()).str();
    args.push_back(stringifyStream(launch.getStream()).str());
    for (Value input : launch.getInputs())
      args.push_back(onDevice(op, input, readName(os, phase.buffer(input))));
    Value output = launch.getOutputs()[0];
    args.push_back(
        onDevice(op, output, writtenName(os, phase.buffer(output), launch)));
  } else {
    auto communicate = cast<spmd::CommunicateOp>(op);
    args = {stringifyStream(communicate.getStream()).str(),
            onDevice(op, communicate.getBuffer(),
                     readName(os, phase.buffer(communicate.getBuffer()))),
            callSite(phase, action)};
  }
  printStatement(os, moves.name(choices[&phase][action].move) + "." + part,
                 args);
}

void RankPrinter::printCopy(raw_ostream &os, const Phase &phase,
                            spmd::CopyOp copy) {
  const Buffer &buffer = phase.buffer(copy.getBuffer());
  std::string host = readName(os, buffer);
  std::string device =
      "at<std::byte>(" + std::to_string(copy.getStaged()) + ")";
  std::string bytes = numbers.size(bytesOfBuffer(buffer));
  if (copy.getStream() == spmd::Stream::upload)
    printStatement(os, "rank.copyToDevice", {device, host, bytes});
  else
    printStatement(os, "rank.copyToHost", {host, device, bytes});
}

void RankPrinter::printGather(raw_ostream &os) {
  std::string calls, owned;
  auto print = [&](const Phase &phase, const Action &action, StringRef function,
                   Value value) {
    std::string head = "    " +
                       communicatorOf(CommunicatorKey(action.sharded())) + "." +
                       function.str() + "(";
    std::vector<std::string> args = {"comm", memberNames[&phase.buffer(value)],
                                     sharesOf(phase, action) + ".counts"};
    if (function == "fetch")
      args.push_back(std::to_string(workersOf(action.sharded())));
    llvm::raw_string_ostream line(calls);
    std::optional<int64_t> staged = spmd::stagedOffsetOf(action.op(), value);
    if (staged) {
      line << "    throughDevice(" << args[1] << ", "
           << numbers.size(bytesOfBuffer(phase.buffer(value))) << ", "
           << *staged << ", [&] {\n";
      args[1] = onDevice(action.op(), value, args[1]);
      head.insert(0, "  ");
    }
    printList(line, head, args, ");", head.size() < 40 ? head.size() : 8);
    if (staged)
      line << "    });\n";
  };
  for (const Phase &phase : group.phases)
    for (const Action &action : phase.actions) {
      if (!action.sharded())
        continue;
      bool hasServers = action.sharded().getServers() > 0;
      // The state of what servers own is theirs alone.
      auto push = dyn_cast<spmd::CommunicateOp>(action.op());
      if (push && hasServers &&
          push.getKind() == spmd::Collective::reduce_scatter)
        print(phase, action, "fetch", push.getBuffer());
      auto launch = dyn_cast<spmd::LaunchOp>(action.op());
      if (!launch)
        continue;
      for (Value state : launch.getOutputs().drop_front())
        if (!spmd::shardOf(state) &&
            llvm::is_contained(launch.getInputs(), state))
          owned += "        {" + memberNames[&phase.buffer(state)] + ", " +
                   sharesOf(phase, action) + "},\n";
      if (hasServers)
        continue;
      // The parameters come first, and have been fetched.
      for (Value value : launch.getInputs().drop_front())
        if (!phase.buffer(value).shape.empty() && !spmd::shardOf(value))
          print(phase, action, "allGather", value);
    }
  if (!calls.empty())
    os << "\n  void gather() override {\n" << calls << "  }\n";
  if (!owned.empty())
    os << "\n  std::vector<OwnedShard> ownedShards() override {\n    return {\n"
       << owned << "    };\n  }\n";
}

std::string RankPrinter::callTable(const Phase &phase) const {
  return "k" + typeCase(phase.name) + "Calls" + number;
}

std::string RankPrinter::callSite(const Phase &phase, size_t action) {
  return callTable(phase) + "[" + std::to_string(choices[&phase][action].site) +
         "]";
}

void RankPrinter::printCalls(raw_ostream &os) {
  for (const Phase &phase : group.phases) {
    bool isFirst = true;
    for (auto [action, choice] :
         llvm::zip_equal(phase.actions, choices[&phase])) {
      auto op = dyn_cast<spmd::CommunicateOp>(action.op());
      if (!op)
        continue;
      if (isFirst) {
        printComment(os,
                     "What " + phase.name +
                         "() communicates, in this order: what is sent, the "
                         "layer it serves, its place.",
                     0, "/// ");
        os << "constexpr CallSite " << callTable(phase) << "[] = {\n";
      }
      isFirst = false;
      std::vector<std::string> fields = {stringLiteral(op.getLabel()),
                                         stringLiteral(spmd::layerName(op)),
                                         std::to_string(choice.site)};
      if (op->hasAttr(dist::kDowncastAttr))
        fields.emplace_back("/*downcasts=*/true");
      printList(os, "    {", fields, "},", 5);
    }
    if (!isFirst)
      os << "};\n\n";
  }
}

void RankPrinter::printWhy(raw_ostream &os, const Phase &phase,
                           spmd::CommunicateOp op) {
  const Buffer &buffer = phase.buffer(op.getBuffer());
  std::string over = " over";
  for (auto axis : op.getAxes().getAsRange<StringAttr>())
    over += " " + commentText(axis.getValue());
  std::string kind = stringifyEnum(op.getKind()).str();
  std::replace(kind.begin(), kind.end(), '_', ' ');
  bool isBroadcast = op.getKind() == spmd::Collective::broadcast;
  if (op.getServers() && op.getKind() == spmd::Collective::all_reduce) {
    over += " and servers";
  } else if (op.getServers()) {
    kind = op.getKind() == spmd::Collective::all_gather
               ? "from the servers to the ranks"
               : "from the ranks to the servers";
    if (op.getKind() == spmd::Collective::reduce_scatter)
      kind += ", " + stringifyReduction(op.getReduction()).str();
  }
  if (op.getKind() == spmd::Collective::mix)
    kind = "sum with this step's peers";
  bool isNamed = op.getKind() == spmd::Collective::mix || isPartOfMove(op) ||
                 isBroadcast || op.getParts().has_value();
  std::string text = isNamed
                         ? commentText(op.getLabel(), 600) + ": " + kind + over
                         : stringifyReduction(op.getReduction()).str() + over +
                               " of " + commentText(op.getLabel(), 600);
  Number elements = buffer.elements();
  if (isSame(ArrayRef<int64_t>(elements)))
    text += " (" +
            std::to_string(elements.front() *
                           (buffer.elementType.getIntOrFloatBitWidth() / 8)) +
            " bytes)";
  separate(os);
  printComment(os, text, 4);
  currentNodes.clear();
}

void RankPrinter::printCommunicate(raw_ostream &os, const Phase &phase,
                                   size_t action) {
  auto op = cast<spmd::CommunicateOp>(phase.actions[action].op());
  const Buffer &buffer = phase.buffer(op.getBuffer());
  bool isOwned = op.getParts().has_value();
  bool hasServers = op.getServers();
  bool isFetch = op.getKind() == spmd::Collective::all_gather;
  bool isBroadcast = op.getKind() == spmd::Collective::broadcast;
  std::string kind = isBroadcast ? "broadcast" : "allReduce";
  if (isOwned)
    kind = isFetch ? "allGather" : "reduceScatter";
  if (hasServers && isOwned)
    kind = isFetch ? "fetch" : "push";
  std::vector<std::string> args = {
      stringifyStream(op.getStream()).str(),
      onDevice(op, op.getBuffer(), readName(os, buffer)),
      isOwned ? sharesOf(phase, phase.actions[action]) + ".counts"
              : numbers.size(buffer.elements())};
  if (isBroadcast)
    args.push_back("0"); // from the first rank
  else if (!isFetch)
    args.push_back("Reduction::" + stringifyReduction(op.getReduction()).str());
  if (hasServers && isOwned)
    args.push_back(std::to_string(workersOf(op)));
  if (auto algorithm = op.getAlgorithm())
    args.push_back("Algorithm::" + stringifyEnum(*algorithm).str());
  args.push_back(callSite(phase, action));
  std::string group = op.getKind() == spmd::Collective::mix
                          ? peersOf(op)
                          : communicatorOf(CommunicatorKey(op));
  printStatement(os, group + "." + kind, args);
}

} // namespace partita::codegen
