//===- RankPrinter.cpp - The RankProgram class of emitted programs --------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// First names and kernels are chosen, then the text is printed.
//
//===----------------------------------------------------------------------===//

#include "codegen/Program/RankPrinter.h"
#include "codegen/Emit/NamePatterns.h"
#include "codegen/Program/StepPrinter.h"
#include "dialects/NN/IR/Recomputed.h"
#include "dialects/SPMD/IR/Entries.h"
#include "dialects/SPMD/IR/Offload.h"
#include "llvm/ADT/STLExtras.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/raw_ostream.h"

using namespace mlir;

namespace partita::codegen {

std::string describeRanks(ArrayRef<int64_t> ranks) {
  std::string text;
  size_t runs = 0;
  for (size_t i = 0; i < ranks.size(); ++runs) {
    size_t end = i + 1;
    while (end < ranks.size() && ranks[end] == ranks[end - 1] + 1)
      ++end;
    if (runs == 8)
      return "ranks " + text + ", ...";
    text += (text.empty() ? "" : ", ") + std::to_string(ranks[i]);
    if (end - i > 1)
      text += "-" + std::to_string(ranks[end - 1]);
    i = end;
  }
  return (ranks.size() == 1 ? "rank " : "ranks ") + text;
}

std::string describeStages(spmd::ClassOp rankClass) {
  auto pipeline = dist::PipelineAttr::of(rankClass);
  if (!pipeline)
    return "";
  SmallVector<int64_t> stages = pipeline.getStagesOf(rankClass.getPipeRank());
  std::string text = stages.size() == 1 ? "stage " : "stages ";
  llvm::raw_string_ostream os(text);
  llvm::interleaveComma(stages, os);
  return text;
}

using spmd::Section;

bool isLong(const Group &group) {
  constexpr size_t kMostActions = 150;
  return llvm::any_of(group.phases, [](const Phase &phase) {
    // The last micro-batch has fragments of its own, which repeat the others.
    bool isDoubled = llvm::any_of(phase.fragments, [](Fragment each) {
      return each.op && each.op.getLast();
    });
    size_t actions = phase.actions.size();
    // Each pipeline rank has a text of about this length, and its own schedule.
    spmd::ScheduleOp order =
        phase.schedules.empty() ? nullptr : phase.schedules.front();
    if (auto pipeline = order ? dist::PipelineAttr::of(order) : nullptr)
      actions = (actions + order.getBody()->getOperations().size()) *
                size_t(pipeline.getNumPipeRanks());
    return actions > (isDoubled ? 2 : 1) * kMostActions;
  });
}

RankPrinter::RankPrinter(const Schedule &schedule, const Group &group,
                         SharedText &shared, const std::string &modelName,
                         const std::string &number)
    : schedule(schedule), group(group), shared(shared), number(number),
      className(modelName + number), typeName("Sizes" + number),
      tableName("kSizes" + number), numbers(group.classes.size()),
      moves(schedule.grid, shared.splits, shared.generated.halves),
      channels(schedule, group, numbers) {
  for (const Phase &phase : group.phases)
    shared.names.reserve(callTable(phase));
  StepPrinter::reserveNames(group, shared.names);
  // These are locals of ownedShards() and of the functions that fill arrays.
  if (isLong(group))
    for (StringRef local : {"owned", "all", "row"})
      shared.names.reserve(local);
}

//===----------------------------------------------------------------------===//
// Choices
//===----------------------------------------------------------------------===//

LogicalResult RankPrinter::chooseGenerated() {
  if (!schedule.isServers(group))
    for (const CommunicatorKey &key : usedCommunicators())
      if (!llvm::is_contained(shared.communicators, key))
        shared.communicators.push_back(key);
  for (const Phase &phase : group.phases) {
    std::vector<Choice> &list = choices[&phase];
    int sites = 0;
    for (const Action &action : phase.actions) {
      list.emplace_back();
      if (isa<spmd::CommunicateOp>(action.op()))
        list.back().site = sites++;
      if (!isa<spmd::LaunchOp>(action.op()))
        continue;
      Launch launch(phase, action);
      if (!GeneratedKernels::generates(launch.kernel()))
        continue;
      FailureOr<GeneratedCall> call =
          shared.generated.add(launch, shared.names);
      if (failed(call))
        return failure();
      list.back().call = std::make_unique<GeneratedCall>(std::move(*call));
    }
  }
  return success();
}

LogicalResult RankPrinter::prepare() {
  // The samples of a rank come first, so that multiples are written by them.
  for (const Phase &phase : group.phases)
    for (const Buffer &buffer : phase.buffers)
      if (buffer.purpose() == spmd::Purpose::input && !buffer.shape.empty())
        numbers.nameSize("batch", buffer.shape.front());
  // Members must not hide the functions that the class calls.
  names = shared.names;
  if (failed(channels.collect(names)))
    return failure();
  collectMembers();
  collectCommunicators();
  collectShares();
  for (const Phase &phase : group.phases)
    if (failed(chooseKernels(phase)))
      return failure();
  nameTablesByUse();
  if (isLong(group)) {
    collectArrays();
    nameSharedObjects();
  }
  for (const Phase &phase : group.phases)
    collectPhase(phase);
  collectGather();
  if (isLong(group) && failed(findBlocks()))
    return failure();
  collectEvents();
  return success();
}

void RankPrinter::collectMembers() {
  std::map<std::string, std::string> known;
  for (const Phase &phase : group.phases)
    for (const Buffer &buffer : phase.buffers) {
      if (isLocal(buffer) || buffer.uses == 0)
        continue;
      // The same buffer in another phase has the same place and shape.
      std::string key;
      llvm::raw_string_ostream os(key);
      os << stringifyPurpose(buffer.purpose()) << '/' << buffer.name();
      for (spmd::BufferOp op : buffer.ops)
        os << '/' << op.getOffset() << '/' << op.getBuffer().getType();
      auto [it, isNew] = known.insert({key, ""});
      if (isNew) {
        StringRef suffix = buffer.purpose() == spmd::Purpose::gradient ||
                                   buffer.purpose() == spmd::Purpose::unreduced
                               ? "Grad"
                               : "";
        std::string hint = camelCase(buffer.name(), "buffer") + suffix.str();
        it->second = names.make(hint, "buffer");
        members.push_back({&buffer, it->second});
      }
      memberNames[&buffer] = it->second;
    }
}

void RankPrinter::collectShares() {
  for (const Phase &phase : group.phases)
    for (const Action &action : phase.actions)
      if (action.sharded())
        sharesOf(phase, action);
}

/// Whether a value is a parameter's gradient, or is moved to become one.
static bool becomesGradient(const Phase &phase, Value value) {
  auto isGradient = [&](Value each) {
    const Buffer &buffer = phase.buffer(each);
    if (auto subject = buffer.op()->getAttrOfType<StringAttr>(kGradientOfAttr))
      return SymbolTable::lookupSymbolIn(
                 buffer.op()->getParentOfType<ModuleOp>(), subject) != nullptr;
    return buffer.purpose() == spmd::Purpose::gradient ||
           buffer.purpose() == spmd::Purpose::unreduced;
  };
  if (isGradient(value))
    return true;
  return llvm::any_of(phase.actions, [&](const Action &action) {
    auto launch = dyn_cast<spmd::LaunchOp>(action.op());
    return launch && isPartOfMove(launch) && launch.getInputs()[0] == value &&
           isGradient(launch.getOutputs()[0]);
  });
}

LogicalResult RankPrinter::chooseKernels(const Phase &phase) {
  bool sharesObjects = isLong(group);
  for (auto [action, choice] :
       llvm::zip_equal(phase.actions, choices[&phase])) {
    if (isPartOfMove(action.op())) {
      FailureOr<int> move = moves.add(phase, action, names);
      if (failed(move))
        return failure();
      choice.move = *move;
      continue;
    }
    auto op = dyn_cast<spmd::LaunchOp>(action.op());
    if (!op || choice.call)
      continue;
    Launch launch(phase, action);
    // A share includes the padding of its bucket, which a dense shard lacks.
    bool coversShare = action.sharded() && !op.getDenseShard();
    FailureOr<LibraryKernel> kernel =
        libraryKernel(launch, numbers, shared.splits,
                      coversShare ? sharesOf(phase, action) + ".count" : "");
    if (failed(kernel))
      return failure();
    // Phases share the objects of a layer, and in a long program so do layers.
    SmallVector<StringRef> nodes = nodeNames(op.getLoc());
    std::string key = kernel->className + "/" +
                      llvm::join(kernel->arguments, ",") + "/" +
                      (sharesObjects ? "" : llvm::join(nodes, "/")) + "/" +
                      stringifyStream(op.getStream()).str();
    auto [it, isNew] = objectIndex.insert({key, int(objects.size())});
    if (isNew)
      objects.push_back(makeObject(phase, op, *kernel));
    choice.object = it->second;
    if (!nodes.empty() && !spmd::bucketOf(op))
      objects[choice.object].use.layers.push_back(nodes[0]);
    for (auto [output, role] : kernel->outputNames)
      if (output < launch.numOutputs() && !nodes.empty())
        valueNames[&launch.output(output)] =
            (numberedModule(nodes[0]) + "." + role +
             (nn::isRecomputed(op)                   ? ".recomputed"
              : op.getSection() == Section::backward ? ".grad"
                                                     : ""))
                .str();
    for (auto [input, role] : kernel->inputNames)
      valueNames[&launch.input(input)] = role;
  }
  return success();
}

void RankPrinter::nameTablesByUse() {
  std::map<std::string, std::string> renamed;
  for (Member &member : members)
    if (const Buffer &buffer = *member.buffer;
        buffer.purpose() == spmd::Purpose::variable &&
        valueNames.contains(&buffer)) {
      std::string name = names.make(valueNameOf(buffer));
      renamed[std::exchange(member.name, name)] = name;
    }
  for (std::string &name : llvm::make_second_range(memberNames))
    if (auto found = renamed.find(name); found != renamed.end())
      name = found->second;
}

RankPrinter::LibraryObject
RankPrinter::makeObject(const Phase &phase, spmd::LaunchOp launch,
                        const LibraryKernel &kernel) {
  LibraryObject object{kernel,
                       /*name=*/"",
                       stringifyStream(launch.getStream()).str(),
                       {kernel.title, {}}};
  for (Value operand : launch->getOperands())
    object.family += braces(phase.buffer(operand).elements());
  std::string suffix = kernel.suffix;
  if (launch.getKernel() == nn::MatmulOp::getOperationName()) {
    object.use.title = "matmul";
    if (launch.getSection() == Section::backward && !nn::isRecomputed(launch))
      object.use.title = suffix = becomesGradient(phase, launch.getOutputs()[0])
                                      ? "WeightGrad"
                                      : "InputGrad";
  }
  if (phase.kind != spmd::Phase::step)
    object.use.title.insert(0, phase.name + " ");
  // A shared object is named once all its layers are known.
  if (!isLong(group)) {
    SmallVector<StringRef> nodes = nodeNames(launch.getLoc());
    std::string layer = kernel.className;
    if (!nodes.empty())
      layer = kernel.hasMisleadingLayer
                  ? nodes[0].rsplit('/').first.str() + " " + layer
                  : nodes[0].str();
    object.name = names.make(camelCase(layer) + suffix);
  }
  return object;
}

void RankPrinter::nameSharedObjects() {
  auto single = llvm::make_filter_range(
      objects, [](const LibraryObject &each) { return each.element < 0; });
  std::vector<KernelUse> uses;
  for (const LibraryObject &object : single)
    uses.push_back(object.use);
  for (auto [object, words] : llvm::zip(single, nameKernels(uses)))
    object.name = names.make(words);
}

void RankPrinter::collectEvents() {
  // Events are called after the communication they start or end. Phases reuse
  // the events of the others: they never run at the same time.
  std::map<std::string, std::vector<std::string>> pool;
  for (const Phase &phase : group.phases) {
    size_t copyEvents = 0;
    for (const Action &action : phase.actions) {
      auto event = action.op()->getAttrOfType<IntegerAttr>("event");
      auto stream = action.op()->getAttrOfType<spmd::StreamAttr>("stream");
      if (!event || !stream || !spmd::isCopyStream(stream.getValue()))
        continue;
      usesCopyStreams = true;
      EventName &copy = eventNames[{&phase, event.getInt()}];
      copy.role = stringifyStream(stream.getValue()).str() + " event";
      if (copy.name.empty())
        copy.name = "copyEvents[" + std::to_string(copyEvents++) + "]";
    }
    numCopyEvents = std::max(numCopyEvents, copyEvents);
    std::map<std::string, size_t> used;
    std::set<int64_t> given;
    // `around` is the action that the event starts or ends, if there is one.
    auto give = [&](int64_t event, const std::string &hint, Operation *around,
                    StringRef role) {
      EventName &entry = eventNames[{&phase, event}];
      if (given.insert(event).second && around) {
        spmd::BucketAttr bucket = spmd::bucketOf(around);
        auto call = dyn_cast<spmd::CommunicateOp>(around);
        entry.subject = subjectOf(bucket);
        entry.role = role;
        if (bucket && call && call.getKind() != spmd::Collective::all_reduce)
          entry.role.insert(0, stringifyEnum(call.getKind()));
      }
      std::string &name = entry.name;
      if (!name.empty())
        return;
      std::vector<std::string> &known = pool[hint];
      size_t &next = used[hint];
      if (next == known.size()) {
        known.push_back(names.make(hint, "event"));
        eventList.push_back(known.back());
      }
      name = known[next++];
    };
    // What action `i` waits for and what marks its end.
    auto giveAround = [&](size_t i, spmd::Stream stream, StringRef label,
                          StringRef fallback, StringRef before) {
      Operation *op = phase.actions[i].op();
      std::string hint = camelCase(label.split(':').first, fallback, 32);
      for (size_t k = i; k-- > 0;) {
        auto wait = dyn_cast<spmd::WaitOp>(phase.actions[k].op());
        if (!wait || wait.getStream() != stream)
          break;
        give(wait.getEvent(), hint + before.str(), op, before);
      }
      // An update may follow on the same stream.
      size_t end = i + 1;
      while (end < phase.actions.size()) {
        auto launch = dyn_cast<spmd::LaunchOp>(phase.actions[end].op());
        if (!launch || launch.getStream() != stream)
          break;
        ++end;
      }
      if (end < phase.actions.size())
        if (auto record = dyn_cast<spmd::RecordOp>(phase.actions[end].op()))
          if (record.getStream() == stream)
            give(record.getEvent(), hint + "Done", op, "Done");
    };
    for (size_t i = 0; i < phase.actions.size(); ++i) {
      if (auto op = dyn_cast<spmd::CommunicateOp>(phase.actions[i].op()))
        giveAround(i, op.getStream(), op.getLabel(), "communication", "Ready");
      // Updates of buckets, once nobody reads the old parameters.
      auto launch = dyn_cast<spmd::LaunchOp>(phase.actions[i].op());
      if (!launch || launch.getStream() != spmd::Stream::comm)
        continue;
      SmallVector<StringRef> nodes = nodeNames(launch.getLoc());
      giveAround(i, launch.getStream(), nodes.empty() ? "" : nodes.front(),
                 "launch", "Read");
    }
    for (const Action &action : phase.actions)
      if (auto record = dyn_cast<spmd::RecordOp>(action.op()))
        give(record.getEvent(), "event", /*around=*/nullptr, "");
  }
}

//===----------------------------------------------------------------------===//
// Buffers
//===----------------------------------------------------------------------===//

/// "[batch = 64 over data, 784]"
std::string RankPrinter::describe(const Buffer &buffer) {
  spmd::BufferOp op = buffer.op();
  SmallVector<Cut, 4> cuts;
  if (op.getLayout() && op.getGlobal())
    cuts =
        cutsOf(schedule.grid, op.getLayoutAttr(), op.getGlobal()->getShape());
  std::string text;
  for (auto [d, size] : llvm::enumerate(buffer.shape)) {
    text += (d ? ", " : "") + numbers.describe(size);
    if (cuts.size() == buffer.shape.size() && !cuts[d].axes.empty())
      text += " = " + std::to_string(cuts[d].size) + " over " +
              shared.splits.describe(cuts[d]);
  }
  return "[" + text + "]";
}

std::string RankPrinter::elementTypeOf(const Buffer &buffer) const {
  std::string type = cType(buffer.elementType, shared.generated.halves);
  // Copies move elements that no kernel computes with.
  return type.empty() ? "std::byte" : type;
}

std::string RankPrinter::declaration(const Buffer &buffer, StringRef name) {
  bool isMember = !isLocal(buffer);
  std::string type = elementTypeOf(buffer);
  // Temporaries share memory, so that their offsets have no good names.
  std::string hint = isMember ? name.str() + "At" : "t";
  std::string offset = numbers.offset(buffer.offset, hint);
  if (spmd::isOnHost(buffer.op()) && llvm::all_equal(buffer.offset))
    offset = "kHostArena + " +
             std::to_string(buffer.offset.front() - spmd::kHostArena);
  if (isInSlot(buffer))
    offset += " + slot * " + numbers.count(buffer.stride, "stride");
  else if (int64_t depth = ringDepth(buffer, hasBatch))
    offset += " + batch % " + std::to_string(depth) + " * " +
              numbers.count(buffer.stride, "stride");
  return type + " *" + (isMember ? "const " : "") + name.str() + " = at<" +
         type + ">(" + offset + ");";
}

//===----------------------------------------------------------------------===//
// Text
//===----------------------------------------------------------------------===//

StringRef RankPrinter::placeInGroup() const {
  // Rank::rankClass is that of the leading entry.
  if (schedule.module->hasAttr(spmd::kLeaderAttr))
    return schedule.groups.size() > 1
               ? "kPlaceInGroup[kClassOfRank[rank.index]]"
               : "kClassOfRank[rank.index]";
  return schedule.groups.size() > 1 ? "kPlaceInGroup[rank.rankClass]"
                                    : "rank.rankClass";
}

void RankPrinter::print(raw_ostream &os) {
  bool isFunction = nn::compilesToFunction(schedule.module);
  std::string base = isFunction ? "RankPasses" : "RankProgram";
  std::string phases;
  llvm::raw_string_ostream phaseStream(phases);
  if (!group.find(spmd::Phase::step))
    phaseStream << "\n  // This entry only evaluates.\n"
                   "  void step() override {}\n";
  for (const Phase &phase : group.phases) {
    forgetLocals();
    if (!phase.schedules.empty() && !isFunction) {
      phaseStream << '\n';
      StepPrinter(phase, numbers, channels).printSchedule(phaseStream);
    }
    for (const RankFunction &function : functions)
      if (function.phase == &phase)
        printFunction(phaseStream, function);
  }
  for (const RankFunction &function : functions)
    if (!function.phase)
      printFunction(phaseStream, function);
  std::string memberText;
  llvm::raw_string_ostream memberStream(memberText);
  printMembers(memberStream);
  std::string constructor = "  using " + base + "::" + base + ";\n\n";
  if (moves.hasChecks()) {
    constructor = "  explicit " + className + "(Rank &rank) : " + base +
                  "(rank) {\n"
                  "    // Staging buffers lie in the arena as planned.\n";
    llvm::raw_string_ostream checks(constructor);
    moves.printChecks(checks, numbers);
    checks << "  }\n\n";
  } else if (isLong(group)) {
    // An inherited one would be compiled after the pragma that switches
    // optimisation off has ended.
    constructor =
        "  explicit " + className + "(Rank &rank) : " + base + "(rank) {}\n\n";
  }

  printCalls(os);
  if (std::string stages =
          describeStages(schedule.classes[group.classes.front()]);
      !stages.empty())
    printComment(os, "Runs " + stages + " of the pipeline.", 0, "/// ");
  printComment(
      os,
      schedule.isServers(group)
          ? "A server's part of every step: it owns parameters, adds "
            "up the gradients that the ranks of the grid push, updates "
            "what it owns, and lets the ranks fetch it."
          : "One rank's part of every " +
                std::string(isFunction ? "call" : "step") +
                ". Work is issued on two streams: "
                "compute runs the kernels, comm what ranks tell each other. "
                "Each works in order, and waits for points that the other has "
                "recorded.",
      0, "/// ");
  os << "class " << className << " final : public " << base << " {\npublic:\n"
     << constructor << StringRef(phases).ltrim('\n') << "\nprivate:\n";
  if (!numbers.empty())
    os << "  const " << typeName << " &s = " << tableName << "["
       << placeInGroup() << "];\n\n";
  os << memberText << "};\n";
  if (!tableRows.empty())
    os << '\n' << StringRef(tableRows).drop_back();
}

void RankPrinter::printNumbers(raw_ostream &os) const {
  if (numbers.empty())
    return;
  std::vector<std::string> classNames;
  for (unsigned c : group.classes) {
    spmd::ClassOp op = schedule.classes[c];
    classNames.push_back("class " + std::to_string(c) + ": " +
                         describeRanks(op.getRanks()));
  }
  numbers.print(os, typeName, tableName, classNames);
  os << '\n';
}

void RankPrinter::printMembers(raw_ostream &os) {
  constexpr std::pair<spmd::Purpose, StringRef> kTitles[] = {
      {spmd::Purpose::input, "What a step reads."},
      {spmd::Purpose::variable, "What lives from step to step."},
      {spmd::Purpose::downcast,
       "16-bit copies of parameters, made by updates."},
      {spmd::Purpose::gradient, "Gradients, kept until the next step."},
      {spmd::Purpose::accumulator, "Sums over the micro-batches of a step."},
      {spmd::Purpose::gathered, "Sharded parameters, while they are gathered."},
      {spmd::Purpose::unreduced, "Gradients, until they are reduce-scattered."},
      {spmd::Purpose::bucket, "Neighbouring tensors as one piece."},
      {spmd::Purpose::result, "Results."}};
  spmd::Purpose last = spmd::Purpose::temporary;
  bool isFirst = true, isRolled = hasBlocks();
  // By purpose, in the order of their first use.
  for (auto [purpose, title] : kTitles)
    for (const Member &member : members) {
      const Buffer &buffer = *member.buffer;
      if (buffer.purpose() != purpose ||
          (isRolled && !usedMembers.count(member.name)))
        continue;
      if (purpose != last)
        os << (isFirst ? "" : "\n") << "  // " << title << '\n';
      last = purpose;
      isFirst = false;
      std::string comment = describe(buffer);
      if (member.name != buffer.name() && purpose != spmd::Purpose::bucket)
        comment = commentText(buffer.name()) + " " + comment;
      printWithComment(os, declaration(buffer, member.name), comment, 2);
    }
  printCommunicators(os);
  channels.printMembers(os);
  std::vector<std::string> events;
  for (const std::string &event : eventList)
    events.push_back(event + "{device}");
  if (!events.empty())
    os << "\n  // Points that one stream records and the other waits for.\n";
  if (!events.empty())
    printList(os, "  Event ", events, ";", 8);
  if (numBlockEvents > 0)
    os << "\n  // The events that the tables of blocks name.\n"
       << "  std::vector<Event> " << eventArray << " = makeEvents("
       << numBlockEvents << ");\n";
  if (usesCopyStreams)
    os << "\n  // Copies between the host arena and the device.\n"
          "  Stream &upload = rank.uploads(), &download = rank.downloads();\n"
          "  std::vector<Event> copyEvents = makeEvents("
       << numCopyEvents << ");\n";
  if (!moves.empty())
    os << "\n  // Tensors that change their layout.\n";
  moves.printMembers(os, numbers, [&](ArrayAttr axes) {
    return communicatorOf(CommunicatorKey(axes));
  });
  if (!objects.empty())
    os << "\n  // Kernels of the library, in the order of their first use.\n";
  for (const LibraryObject &object : objects) {
    if (object.element >= 0)
      continue;
    std::vector<std::string> args = {"device"};
    llvm::append_range(args, object.kernel.arguments);
    std::string head = "  " + object.kernel.className + " " + object.name + "{";
    printList(os, head, args, "};", head.size() < 40 ? head.size() : 6);
  }
  printArrays(os);
  printMemberLists(os);
}

} // namespace partita::codegen
