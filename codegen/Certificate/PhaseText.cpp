//===- PhaseText.cpp - One phase of one class as text ---------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Buffers and calls are numbered by their order in the function.
//
//===----------------------------------------------------------------------===//

#include "codegen/Certificate/PhaseText.h"
#include "codegen/Certificate/LaunchFacts.h"
#include "dialects/Dist/IR/Pipeline.h"
#include "dialects/Dist/Interfaces/Layouts.h"
#include "dialects/Dist/Interfaces/MixingMethod.h"
#include "dialects/NN/IR/Function.h"
#include "dialects/NN/Kernels/Kernel.h"
#include "dialects/NN/Kernels/Terms.h"
#include "dialects/Partita/Losses.h"
#include "dialects/SPMD/IR/LayerNames.h"
#include "dialects/SPMD/IR/Offload.h"
#include "dialects/SPMD/IR/PhaseName.h"
#include "dialects/SPMD/IR/StepOrder.h"
#include "runtime/io/Json.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/Format.h"
#include <nlohmann/json.hpp>

using namespace mlir;

namespace partita::certificate {

std::string jsonString(StringRef text) { return dumpJson(text.str()); }

std::string axesText(ArrayRef<StringAttr> axes) {
  std::string text = "[";
  for (StringAttr axis : axes)
    text += (text.size() > 1 ? "," : "") + jsonString(axis.getValue());
  return text + "]";
}

std::string axesText(ArrayAttr axes) {
  return axesText(llvm::to_vector(axes.getAsRange<StringAttr>()));
}

std::string axesText(dist::GridAttr grid, ArrayRef<int> axes) {
  return axesText(llvm::map_to_vector(
      axes, [&](int axis) { return grid.getAxes()[axis]; }));
}

std::string numbersText(ArrayRef<int64_t> numbers) {
  std::string text = "[";
  for (int64_t number : numbers)
    text += (text.size() > 1 ? "," : "") + std::to_string(number);
  return text + "]";
}

std::string typeText(Type element) {
  std::string text;
  llvm::raw_string_ostream(text) << element;
  return jsonString(text);
}

static std::string layerText(Operation *op) {
  std::string name = spmd::locationName(op->getLoc());
  return name.empty() ? "" : ",\"layer\":" + jsonString(StringRef(name));
}

/// What the proofs need to know of a constant that is one number throughout.
static void printConstant(nn::VariableOp variable, llvm::raw_ostream &os) {
  auto value = dyn_cast<DenseElementsAttr>(variable.getInitial());
  if (!nn::isConstant(variable.getRole()) || !value || !value.isSplat())
    return;
  auto number = value.getSplatValue<Attribute>();
  if (StringRef neutral = neutralOf(number); !neutral.empty())
    os << ",\"neutral\":\"" << neutral << "\"";
  if (auto real = dyn_cast<FloatAttr>(number);
      real && real.getValue().isFinite() &&
      variable.getSymName().starts_with(dist::kReplicasVariable))
    os << ",\"number\":" << llvm::format("%.17g", real.getValueAsDouble());
}

PhaseText::PhaseText(const SymbolTable &symbols, dist::GridAttr grid,
                     func::FuncOp function, const ShardTable &shards,
                     MoveTables &tables)
    : module(cast<ModuleOp>(symbols.getOp())), symbols(symbols), grid(grid),
      function(function), tables(tables) {
  name = spmd::phaseNameOf(function);
  if (name.empty())
    name = function.getName();
  for (auto buffer : function.getOps<spmd::BufferOp>()) {
    indices[buffer.getBuffer()] = static_cast<int64_t>(buffers.size());
    buffers.push_back(buffer);
    bytes.push_back(shards.bytesOf(buffer));
    named.insert(
        {{buffer.getPurpose(), buffer.getName(), buffer.getGroup()}, buffer});
  }
  actions = spmd::actionsOf(function);
  for (auto call : spmd::actionsOf<spmd::CommunicateOp>(function))
    callNumbers.insert({call, callNumbers.size()});
  collectWrites();
  matchMoves();
}

void PhaseText::collectWrites() {
  bool hasLast = llvm::any_of(function.getOps<spmd::FragmentOp>(),
                              [](spmd::FragmentOp f) { return f.getLast(); });
  for (auto [i, op] : llvm::enumerate(actions)) {
    // The last micro-batch shows the whole way of a gradient.
    auto fragment = dyn_cast<spmd::FragmentOp>(op->getParentOp());
    if (hasLast && !fragment.getLast() &&
        fragment.getKind() != spmd::FragmentKind::update)
      continue;
    if (auto call = dyn_cast<spmd::CommunicateOp>(op))
      writes.push_back({int64_t(i), bytesOf(call.getBuffer())});
    else if (auto launch = dyn_cast<spmd::LaunchOp>(op))
      for (Value output : launch.getOutputs())
        writes.push_back({int64_t(i), bytesOf(output)});
  }
}

bool PhaseText::needsSchedule() const {
  if (dist::PipelineAttr::of(module) || nn::compilesToFunction(module))
    return bool(spmd::scheduleOf(function));
  std::vector<spmd::FragmentRun> runs = spmd::unroll(function, /*mostTrips=*/2);
  SmallVector<Operation *> issued;
  for (spmd::FragmentRun &run : runs) {
    if (run.microBatch > 0 || run.slot > 0 || (run.call && run.call.getLast()))
      return true;
    llvm::append_range(issued, run.actions);
  }
  return issued != actions;
}

void PhaseText::matchMoves() {
  // The last call, and the packs that wait for theirs, by staging buffer and
  // move: ranks that send nothing share an empty buffer.
  using Key = std::pair<Value, Attribute>;
  llvm::DenseMap<Key, int64_t> sent;
  llvm::DenseMap<Key, Operation *> packed;
  for (Operation *op : actions) {
    if (auto call = dyn_cast<spmd::CommunicateOp>(op)) {
      Key key = {call.getBuffer(), call.getReshardAttr()};
      if (Operation *pack = packed.lookup(key))
        moveOf[pack] = callNumbers.lookup(op);
      packed.erase(key);
      sent[key] = callNumbers.lookup(op);
    }
    auto launch = dyn_cast<spmd::LaunchOp>(op);
    if (launch && launch.isPack())
      packed[{launch.getOutputs()[0], launch.getReshardAttr()}] = op;
    if (launch && launch.isUnpack() && launch.getInputs().size() == 2)
      if (auto it = sent.find({launch.getInputs()[1], launch.getReshardAttr()});
          it != sent.end())
        moveOf[op] = it->second;
  }
}

//===----------------------------------------------------------------------===//
// Text
//===----------------------------------------------------------------------===//

static void printTransfer(spmd::TransferOp transfer, llvm::raw_ostream &os) {
  os << "{\"transfer\":[";
  llvm::interleave(
      transfer.getMessages().getAsRange<spmd::MessageAttr>(), os,
      [&](spmd::MessageAttr message) {
        os << "[\"" << stringifyEnum(message.getDirection()) << "\","
           << message.getChannel() << "," << message.getBatch() << "]";
      },
      ",");
  os << "]}";
}

/// Prints the name of a fragment or of its call, and in a pipeline its stage.
template <typename OpT>
static void printFragmentName(OpT op, llvm::raw_ostream &os) {
  os << jsonString(StringRef(spmd::fragmentName(op.getKind(), op.getLast())));
  if (dist::PipelineAttr::of(op) && spmd::takesMicroBatch(op.getKind()))
    os << ",\"stage\":" << op.getStage();
}

static void printSchedule(Block &calls, llvm::raw_ostream &os) {
  os << ",\n\"schedule\":[";
  llvm::ListSeparator comma(",");
  for (Operation &op : calls) {
    os << comma << "\n ";
    if (auto transfer = dyn_cast<spmd::TransferOp>(op)) {
      printTransfer(transfer, os);
      continue;
    }
    bool hasStages = bool(dist::PipelineAttr::of(&op));
    if (auto repeat = dyn_cast<spmd::RepeatOp>(op)) {
      os << "{\"repeat\":" << repeat.getTrips();
      if (hasStages)
        os << ",\"stride\":" << repeat.getStride();
      printSchedule(*repeat.getBody(), os);
    } else {
      auto call = cast<spmd::CallOp>(op);
      os << "{\"run\":";
      printFragmentName(call, os);
      if (std::optional<uint64_t> batch = call.getBatch()) {
        os << ",\"batch\":" << *batch;
        if (!hasStages)
          os << ",\"slot\":" << call.getSlot();
      }
    }
    os << "}";
  }
  os << "]";
}

void PhaseText::print(llvm::raw_ostream &os) {
  os << "{\"phase\":" << jsonString(name);
  bool hasSchedule = needsSchedule();
  os << ",\n\"inputs\":[";
  if (!hasSchedule)
    printInputs(spmd::phaseOf(function) == spmd::Phase::step, os);
  os << "],\n\"buffers\":[";
  for (auto [i, buffer] : llvm::enumerate(buffers)) {
    os << (i ? ",\n " : "\n ");
    printBuffer(buffer, os);
  }
  os << "],\n\"actions\":[";
  for (auto [i, op] : llvm::enumerate(actions)) {
    os << (i ? ",\n " : "\n ");
    if (auto launch = dyn_cast<spmd::LaunchOp>(op))
      printLaunch(launch, os);
    else if (auto call = dyn_cast<spmd::CommunicateOp>(op))
      printCall(call, os);
    else if (auto copy = dyn_cast<spmd::CopyOp>(op))
      os << "{\"copy\":" << indexOf(copy.getBuffer()) << ",\"stream\":\""
         << stringifyStream(copy.getStream()) << "\",\"staged\":["
         << copy.getStaged() << "]}";
    else if (auto record = dyn_cast<spmd::RecordOp>(op))
      os << "{\"record\":" << record.getEvent() << ",\"stream\":\""
         << stringifyStream(record.getStream()) << "\"}";
    else if (auto wait = dyn_cast<spmd::WaitOp>(op))
      os << "{\"wait\":" << wait.getEvent() << ",\"stream\":\""
         << stringifyStream(wait.getStream()) << "\""
         << (wait.getPrevious() ? ",\"previous\":true}" : "}");
    else if (auto transfer = dyn_cast<spmd::TransferOp>(op))
      printTransfer(transfer, os);
    else if (auto await = dyn_cast<spmd::AwaitOp>(op))
      os << "{\"await\":"
         << (await.getChannel() ? std::to_string(*await.getChannel())
                                : "\"all\"")
         << "}";
  }
  os << "]";
  if (hasSchedule) {
    printFragments(os);
    printSchedule(*spmd::scheduleOf(function).getBody(), os);
  }
  os << "}";
}

void PhaseText::printFragments(llvm::raw_ostream &os) {
  os << ",\n\"fragments\":[";
  // Only the first stage of a rank loads the inputs.
  int64_t firstStage = 0;
  if (auto pipeline = dist::PipelineAttr::of(module))
    firstStage =
        pipeline.getStagesOf(spmd::classOf(function).getPipeRank()).front();
  size_t end = 0;
  llvm::ListSeparator comma(",");
  for (auto fragment : function.getOps<spmd::FragmentOp>()) {
    size_t begin = end;
    end += fragment.getBody()->getOperations().size();
    os << comma << "\n {\"fragment\":";
    printFragmentName(fragment, os);
    os << ",\"actions\":[" << begin << "," << end << "]";
    if (fragment.getKind() == spmd::FragmentKind::forward &&
        fragment.getStage() == firstStage) {
      os << ",\"inputs\":[";
      printInputs(fragment.getLast(), os);
      os << "]";
    }
    os << "}";
  }
  os << "]";
}

void PhaseText::printInputs(bool isLast, llvm::raw_ostream &os) const {
  int64_t samples = nn::globalBatchOf(module).value_or(-1);
  if (auto steps = dist::MicroStepsAttr::of(module))
    samples = steps.getSamples(isLast);
  int64_t rank = spmd::classOf(function).getRanks().front();
  llvm::ListSeparator comma(",");
  llvm::DenseSet<StringRef> stated;
  for (spmd::BufferOp buffer : buffers) {
    RankedTensorType whole = buffer.getGlobal().value_or(nullptr);
    dist::LayoutAttr layout = buffer.getLayoutAttr();
    // Samples are the first dimension.
    if (buffer.getPurpose() != spmd::Purpose::input || !whole || !layout ||
        whole.getRank() == 0 || whole.getDimSize(0) != samples)
      continue;
    // Later buffers of an input are reshaped views of it.
    if (!stated.insert(buffer.getName()).second)
      continue;
    // A buffer may be a reshaped view of the input's shard.
    auto type = cast<ShapedType>(buffer.getBuffer().getType());
    RankedTensorType shard = dist::localType(grid, layout, whole, rank);
    if (type.getNumElements() == shard.getNumElements() || type.getRank() == 0)
      type = shard;
    os << comma << "\n {\"name\":" << jsonString(buffer.getName())
       << ",\"samples\":" << type.getDimSize(0) << ",\"axes\":"
       << axesText(grid, dist::toLayout(grid, layout).dims[0].axes) << "}";
  }
}

void PhaseText::printBuffer(spmd::BufferOp buffer, llvm::raw_ostream &os) {
  auto type = cast<MemRefType>(buffer.getBuffer().getType());
  os << "{\"name\":" << jsonString(buffer.getName()) << ",\"purpose\":\""
     << stringifyPurpose(buffer.getPurpose())
     << "\",\"type\":" << typeText(type.getElementType())
     << ",\"count\":" << type.getNumElements()
     << ",\"at\":" << buffer.getOffset();
  if (auto subject = buffer->getAttrOfType<StringAttr>(kGradientOfAttr))
    os << ",\"gradient_of\":" << jsonString(subject.getValue());
  if (buffer.getStride() > 0)
    os << ",\"stride\":" << buffer.getStride();
  if (buffer.getDepth() > 0)
    os << ",\"depth\":" << buffer.getDepth();
  if (std::optional<uint64_t> channel = buffer.getChannel())
    os << ",\"channel\":" << *channel
       << ",\"peers\":" << numbersText(buffer.getPeersAttr())
       << ",\"carries\":" << jsonString(stringifyEnum(buffer.getCarries()));
  if (std::optional<int64_t> stage = dist::stageOf(buffer);
      stage && buffer.getChannel())
    os << ",\"stage\":" << *stage;
  if (buffer.getPurpose() == spmd::Purpose::variable)
    if (auto variable = symbols.lookup<nn::VariableOp>(buffer.getName()))
      printConstant(variable, os);
  if (int64_t shard = bytesOf(buffer.getBuffer()).shard; shard >= 0)
    os << ",\"shard\":" << shard;
  os << "}";
}

/// How owners divide what launches and calls work on.
static void printParts(spmd::CommunicatorOp op, llvm::raw_ostream &os) {
  if (op.getServers())
    os << ",\"servers\":" << op.getServers();
  if (op.getGroup())
    os << ",\"group\":" << op.getGroup();
  if (DenseI64ArrayAttr parts = op.getPartsAttr())
    os << ",\"parts\":" << partsText(parts.asArrayRef());
}

static void printStaged(Operation *op, llvm::raw_ostream &os) {
  if (auto staged = op->getAttrOfType<DenseI64ArrayAttr>(spmd::kStagedAttr))
    os << ",\"staged\":" << numbersText(staged);
}

void PhaseText::printLaunch(spmd::LaunchOp launch,
                            llvm::raw_ostream &os) const {
  auto list = [&](StringRef key, ValueRange values) {
    os << ",\"" << key << "\":[";
    llvm::interleave(
        values, os, [&](Value value) { os << indexOf(value); }, ",");
    os << "]";
  };
  auto loss = module->getAttrOfType<StringAttr>(kLossAttr);
  bool isMeanStep =
      spmd::phaseOf(function) == spmd::Phase::step && loss &&
      isMeanOfAllTerms(loss.getValue()) &&
      (isCrossEntropy(loss) || !launch.getKernel().contains("cross_entropy"));
  LaunchFacts facts = certificate::factsOf(launch, grid, isMeanStep);
  os << "{\"launch\":" << jsonString(launch.getKernel()) << layerText(launch)
     << ",\"stream\":\"" << stringifyStream(launch.getStream()) << "\"";
  list("reads", launch.getInputs());
  list("writes", launch.getOutputs());
  if (auto terms = nn::termsOf(launch.getParamsAttr()); !terms.empty()) {
    os << ",\"adds\":[";
    llvm::interleave(
        terms, os,
        [&](const nn::SumTerm &term) {
          os << '[' << term.output << ',' << term.index << ',' << term.count
             << ']';
        },
        ",");
    os << "]";
  }
  if (!facts.by.empty()) {
    os << ",\"partial\":[";
    llvm::interleave(
        facts.partial, os,
        [&](ArrayRef<StringAttr> axes) { os << axesText(axes); }, ",");
    os << "],\"by\":\"" << facts.by << "\"";
  }
  if (facts.experts) {
    os << ",\"experts\":{\"over\":" << axesText(facts.experts->over)
       << ",\"shards\":[";
    llvm::interleave(facts.experts->shards, os, ",");
    os << (facts.experts->keepsOwnRows ? "],\"own_rows\":true}" : "]}");
  }
  if (facts.isLinear)
    os << ",\"linear\":true";
  if (launch.getFinite())
    os << ",\"finite\":true";
  if (launch.getKernel() == nn::kSumOfSquares && launch.getParams())
    if (auto copies = launch.getParamsAttr().getAs<IntegerAttr>("copies"))
      os << ",\"copies\":" << copies.getInt();
  if (launch.getKernel() == "scale_mixed") {
    DictionaryAttr params = launch.getParamsAttr();
    auto phase = params ? params.getAs<IntegerAttr>("mix_phase") : nullptr;
    os << ",\"mix_phase\":" << (phase ? phase.getInt() : 0);
  }
  if (!facts.neutral.empty())
    os << ",\"neutral\":\"" << facts.neutral << "\"";
  if (facts.mean)
    os << ",\"mean\":{\"terms\":" << facts.mean->terms
       << ",\"scale\":" << llvm::format("%.17g", facts.mean->scale)
       << ",\"over\":" << axesText(facts.mean->over) << "}";
  if (auto it = moveOf.find(launch); it != moveOf.end())
    os << ",\"move\":" << it->second;
  if (spmd::ReshardAttr reshard = launch.getReshardAttr();
      reshard && launch.isStrip())
    os << ",\"strip_of\":"
       << dist::localType(grid, reshard.getTo(), reshard.getGlobal(),
                          spmd::classOf(function).getRanks().front())
              .getNumElements();
  if (auto axes = launch.getAxesAttr())
    os << ",\"axes\":" << axesText(axes);
  printParts(launch, os);
  printStaged(launch, os);
  os << "}";
}

void PhaseText::printCall(spmd::CommunicateOp call, llvm::raw_ostream &os) {
  auto type = cast<MemRefType>(call.getBuffer().getType());
  os << "{\"call\":" << callNumbers.lookup(call)
     << ",\"kind\":" << jsonString(stringifyEnum(call.getKind()))
     << ",\"label\":" << jsonString(call.getLabel()) << layerText(call)
     << ",\"purpose\":" << jsonString(stringifyEnum(call.getPurpose()))
     << ",\"stream\":\"" << stringifyStream(call.getStream())
     << "\",\"axes\":" << axesText(call.getAxes());
  if (auto algorithm = call.getAlgorithm())
    os << ",\"algorithm\":" << jsonString(stringifyEnum(*algorithm));
  bool isMix = call.getKind() == spmd::Collective::mix;
  if (isMix)
    os << ",\"mix_phase\":" << call.getMixPhase();
  if (isMix || call.getKind() == spmd::Collective::all_reduce ||
      call.getKind() == spmd::Collective::reduce_scatter)
    os << ",\"reduction\":\"" << stringifyReduction(call.getReduction())
       << "\"";
  os << ",\"type\":" << typeText(type.getElementType())
     << ",\"count\":" << type.getNumElements()
     << ",\"buffer\":" << indexOf(call.getBuffer());
  if (call.getReshard())
    os << ",\"table\":" << tables.add(call);
  printParts(call, os);
  printStaged(call, os);
  os << "}";
}

//===----------------------------------------------------------------------===//
// Parameters
//===----------------------------------------------------------------------===//

spmd::BufferOp PhaseText::findBuffer(spmd::Purpose purpose, StringRef wanted,
                                     int64_t group) const {
  auto found = named.find({purpose, wanted, group});
  return found == named.end() ? spmd::BufferOp() : found->second;
}

ByteRange PhaseText::find(spmd::Purpose purpose, StringRef wanted,
                          int64_t group) const {
  spmd::BufferOp buffer = findBuffer(purpose, wanted, group);
  return buffer ? bytesOf(buffer.getBuffer()) : ByteRange();
}

int64_t PhaseText::numGroupsOf(StringRef parameter) const {
  int64_t groups = 1;
  while (findBuffer(spmd::Purpose::variable, parameter, groups))
    ++groups;
  return groups;
}

ParameterFacts PhaseText::factsOf(StringRef parameter,
                                  ArrayRef<StringRef> states,
                                  int64_t group) const {
  ParameterFacts facts;
  facts.value = find(spmd::Purpose::variable, parameter, group);
  facts.gradient = find(spmd::Purpose::gradient, parameter, group);
  facts.copyName = spmd::copyNameOf(symbols.lookup(parameter));
  facts.copy = find(spmd::Purpose::downcast, facts.copyName, group);
  // Where servers update, the ranks of the grid have no state.
  for (StringRef state : states)
    if (findBuffer(spmd::Purpose::variable, state, group))
      facts.states.push_back(find(spmd::Purpose::variable, state, group));
  for (StringRef state : states)
    if (auto scales = symbols.lookup(state)->getAttrOfType<FlatSymbolRefAttr>(
            nn::kScalesAttr))
      facts.scales.push_back(
          find(spmd::Purpose::variable, scales.getValue(), group));
  for (const Write &write : writes) {
    if (!write.bytes.overlaps(facts.value))
      continue;
    auto call = dyn_cast<spmd::CommunicateOp>(actions[write.action]);
    if (!call)
      facts.update = write.action;
    else if (call.getKind() == spmd::Collective::all_gather &&
             !call.getReshard() && facts.value.begin < facts.value.end)
      facts.fetches.push_back(callNumbers.lookup(call));
  }
  // A sharded gradient is the one that the update pairs with the value. The
  // checker follows it there by name.
  if (facts.update >= 0) {
    ValueRange inputs = cast<spmd::LaunchOp>(actions[facts.update]).getInputs();
    if (inputs.size() > 1 && bytesOf(inputs[1]).shard >= 0)
      facts.gradient =
          facts.value.moved(bytesOf(inputs[0]), bytesOf(inputs[1]));
  }
  if (facts.gradient.end > facts.gradient.begin)
    collectCalls(facts);
  return facts;
}

/// Goes back from the update to where the gradient was computed, through what
/// only moves or adds values.
void PhaseText::collectCalls(ParameterFacts &facts) const {
  SmallVector<ByteRange> held = {facts.gradient};
  auto holds = [&](ByteRange bytes) {
    return llvm::any_of(held, [&](ByteRange at) { return at.overlaps(bytes); });
  };
  int64_t end = facts.update >= 0 ? facts.update : INT64_MAX;
  for (const Write &write : llvm::reverse(writes)) {
    if (held.empty())
      break;
    if (write.action >= end || !holds(write.bytes))
      continue;
    end = write.action;
    auto launch = dyn_cast<spmd::LaunchOp>(actions[end]);
    if (!launch) {
      facts.calls.push_back(callNumbers.lookup(actions[end]));
      continue;
    }
    if (launch.getKernel() == spmd::LaunchOp::kStoreDirection)
      continue;
    // A shard takes its gradients from the same places of a whole bucket.
    if (write.bytes.shard >= 0 && launch.getInputs().size() == 1) {
      for (ByteRange &at : held)
        if (write.bytes.contains(at))
          at = at.moved(write.bytes, bytesOf(launch.getInputs()[0]));
      continue;
    }
    SmallVector<ByteRange> written;
    for (Value output : launch.getOutputs())
      if (holds(bytesOf(output)))
        written.push_back(bytesOf(output));
    llvm::erase_if(held, [&](ByteRange at) {
      return llvm::any_of(written,
                          [&](ByteRange bytes) { return bytes.contains(at); });
    });
    LaunchFacts made = certificate::factsOf(launch, grid, false);
    // The other results of a launch may be partial over other axes.
    for (auto [output, axes] : llvm::zip(launch.getOutputs(), made.partial))
      for (StringAttr axis : axes)
        if (llvm::any_of(written,
                         [own = bytesOf(output)](ByteRange bytes) {
                           return bytes.overlaps(own);
                         }) &&
            !llvm::is_contained(facts.partial, axis))
          facts.partial.push_back(axis);
    StringRef kernel = launch.getKernel();
    bool isSum = kernel == "nn.add" || kernel == "nn.sub" ||
                 kernel == "nn.neg" || kernel == "nn.accumulate" ||
                 made.isLinear;
    bool isMove = kernel.starts_with("spmd.") ||
                  llvm::is_contained<StringRef>(
                      {"copy", "nn.reshape", "nn.transpose", "nn.slice",
                       "nn.concat", "nn.insert_slice"},
                      kernel);
    if (!isSum && !isMove)
      continue;
    // What has arrived tells the way of a move.
    ValueRange inputs = launch.getInputs();
    if (launch.isUnpack() && inputs.size() == 2 &&
        cast<MemRefType>(inputs[1].getType()).getNumElements() > 0)
      inputs = inputs.drop_front();
    for (Value input : inputs)
      held.push_back(bytesOf(input));
  }
  std::reverse(facts.calls.begin(), facts.calls.end());
}

} // namespace partita::certificate
