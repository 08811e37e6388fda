//===- TablePrinter.cpp - The tables of an emitted program ----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Tables are calls of small functions of partita/tables.h: they compile fast
// and read as rows. A program with equal blocks calls them in loops.
//
//===----------------------------------------------------------------------===//

#include "codegen/Program/TablePrinter.h"
#include "codegen/Emit/ScalarCode.h"
#include "codegen/Program/RankPrinter.h"
#include "codegen/Program/SetupCalls.h"
#include "codegen/Program/StageTables.h"
#include "codegen/Program/StatePrinter.h"
#include "codegen/Program/StepPrinter.h"
#include "codegen/Program/SyncTables.h"
#include "dialects/Dist/IR/Pipeline.h"
#include "dialects/Dist/IR/Shards.h"
#include "dialects/NN/IR/ExportedFrozen.h"
#include "dialects/NN/IR/Function.h"
#include "dialects/SPMD/IR/Entries.h"
#include "dialects/SPMD/IR/HostResults.h"
#include "llvm/ADT/STLExtras.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/ADT/StringSwitch.h"
#include "llvm/Support/raw_ostream.h"

using namespace mlir;

namespace partita::codegen {

/// Whether predictions read an input, and nothing else does.
static bool onlyPredicts(const Schedule &schedule, StringRef input) {
  bool predicts = false, trains = false;
  for (const Group &group : schedule.groups)
    for (const Phase &phase : group.phases)
      for (const Buffer &buffer : phase.buffers)
        if (buffer.purpose() == spmd::Purpose::input &&
            buffer.name() == input && buffer.uses > 0)
          (phase.kind == spmd::Phase::predict ? predicts : trains) = true;
  return predicts && !trains;
}

static llvm::StringSet<> variablesWithBuffers(const Schedule &schedule) {
  llvm::StringSet<> found;
  for (const Group &group : schedule.groups)
    for (const Phase &phase : group.phases)
      for (const Buffer &buffer : phase.buffers)
        if (buffer.purpose() == spmd::Purpose::variable)
          found.insert(buffer.name());
  return found;
}

FailureOr<std::vector<ProgramVariable>>
programVariables(const Schedule &schedule) {
  std::vector<ProgramVariable> result;
  ModuleOp module = schedule.module;
  llvm::StringSet<> inArena = variablesWithBuffers(schedule);
  for (auto op : module.getOps<nn::VariableOp>()) {
    ProgramVariable variable{op, std::nullopt,
                             inArena.contains(op.getSymName())};
    if (!variable.isInArena && nn::roleInTables(op) != nn::Role::buffer &&
        !op->hasAttr(nn::kFoldedAttr))
      continue;
    Type type = op.getTensorType().getElementType();
    if (dtypeName(type).empty())
      return op.emitError() << "elements of type " << type
                            << " cannot be kept by emitted programs";
    if (auto dense = dyn_cast<DenseElementsAttr>(op.getInitial());
        dense && dense.isSplat()) {
      if (isa<FloatType>(dense.getElementType())) {
        variable.fill = dense.getSplatValue<FloatAttr>().getValueAsDouble();
      } else if (const APInt value = dense.getSplatValue<APInt>();
                 value.isSignedIntN(std::numeric_limits<double>::digits)) {
        // A larger integer, which a double would round, goes into the file.
        variable.fill = static_cast<double>(type.isInteger(1)
                                                ? int64_t(value.getZExtValue())
                                                : value.getSExtValue());
      }
    }
    result.push_back(variable);
  }
  return result;
}

/// The whole tensor a buffer is a part of.
static RankedTensorType wholeType(spmd::BufferOp op) {
  if (op.getGlobal())
    return *op.getGlobal();
  auto type = cast<MemRefType>(op.getBuffer().getType());
  return RankedTensorType::get(type.getShape(), type.getElementType());
}

LogicalResult TablePrinter::collect() {
  size_t classes = schedule.classes.size();
  auto note = [&](Place &place, const Buffer &buffer, const Group &group,
                  StringRef phase) -> LogicalResult {
    if (!place.op) {
      place.op = buffer.op();
      place.offsets.assign(classes, -1);
    }
    for (auto [c, offset] : llvm::zip_equal(group.classes, buffer.offset)) {
      if (place.offsets[c] != -1 && place.offsets[c] != offset)
        return buffer.op().emitError()
               << stringifyPurpose(buffer.purpose()) << " '" << buffer.name()
               << "' lies at offset " << offset << " in phase '" << phase
               << "' and at " << place.offsets[c] << " in another";
      place.offsets[c] = offset;
    }
    for (auto [c, op] : llvm::zip_equal(group.classes, buffer.ops))
      if (spmd::ShardAttr shard = spmd::BufferOp(op).getShardAttr()) {
        place.shards.resize(classes, shard);
        place.shards[c] = shard;
      }
    return success();
  };
  llvm::StringMap<size_t> inputRows, gradientRows;
  auto find = [](std::vector<Place> &list, llvm::StringMap<size_t> &rows,
                 StringRef name) -> Place & {
    auto [row, isNew] = rows.try_emplace(name, list.size());
    return isNew ? list.emplace_back() : list[row->second];
  };
  for (const Group &group : schedule.groups) {
    for (const Phase &phase : group.phases)
      for (const Buffer &buffer : phase.buffers) {
        if (!hasTensorRow(schedule, group, buffer))
          continue;
        Place *place = nullptr;
        switch (buffer.purpose()) {
        case spmd::Purpose::input:
          place = &find(inputs, inputRows, buffer.name());
          if (phase.kind == spmd::Phase::step)
            place->last = buffer.op();
          break;
        case spmd::Purpose::gradient:
          place = &find(gradients, gradientRows, buffer.name());
          break;
        case spmd::Purpose::variable:
          place = &variables[buffer.name()];
          break;
        case spmd::Purpose::result: {
          auto it = llvm::find_if(results, [&](auto &entry) {
            return entry.first == phase.name &&
                   entry.second.op.getName() == buffer.name();
          });
          if (it == results.end()) {
            results.push_back({phase.name, {}});
            it = std::prev(results.end());
          }
          place = &it->second;
          break;
        }
        case spmd::Purpose::accumulator:
        case spmd::Purpose::bucket:
        case spmd::Purpose::downcast:
        case spmd::Purpose::gathered:
        case spmd::Purpose::mailbox:
        case spmd::Purpose::unreduced:
        case spmd::Purpose::temporary:
          continue;
        }
        if (failed(note(*place, buffer, group, phase.name)))
          return failure();
      }
  }
  ModuleOp module = schedule.module;
  if (auto order = module->getAttrOfType<ArrayAttr>(kInputOrderAttr))
    llvm::stable_sort(inputs, [&](Place a, Place b) {
      return llvm::find(order, a.op.getNameAttr()) <
             llvm::find(order, b.op.getNameAttr());
    });

  // Every rank follows the loss, the gradient norm and the loss scale.
  auto isEverywhere = [&](const Place &place) {
    spmd::BufferOp op = place.op;
    if (op.getPurpose() == spmd::Purpose::variable)
      return llvm::any_of(ArrayRef<StringRef>{kLossScaleAttr, kUnscaleAttr},
                          [&](StringRef key) {
                            auto symbol =
                                module->getAttrOfType<FlatSymbolRefAttr>(key);
                            return symbol && symbol.getValue() == op.getName();
                          });
    return llvm::any_of(results, [&](const auto &entry) {
      return entry.first == "step" && &entry.second == &place;
    });
  };

  // Each element of a tensor is on one rank, or is the same on several.
  auto check = [&](const Place &place) -> LogicalResult {
    // A tensor of some stages is in all classes of their pipeline ranks.
    llvm::SmallDenseSet<int64_t> holders;
    for (auto [classOp, offset] :
         llvm::zip_equal(schedule.classes, place.offsets))
      if (offset != -1 || isEverywhere(place))
        holders.insert(spmd::ClassOp(classOp).getPipeRank());
    spmd::ClassOp missing;
    for (auto [each, offset] : llvm::zip_equal(schedule.classes, place.offsets))
      if (spmd::ClassOp classOp = each; offset == -1 && !missing &&
                                        !classOp.getServers() &&
                                        holders.contains(classOp.getPipeRank()))
        missing = classOp;
    spmd::BufferOp op = place.op;
    for (const Cut &cut :
         cutsOf(schedule.grid, op.getLayoutAttr(), wholeType(op).getShape()))
      if (!cut.axes.empty() && !cut.isTiling())
        return op.emitError()
               << stringifyPurpose(op.getPurpose()) << " '" << op.getName()
               << "' is cut into parts that overlap or leave gaps in layout "
               << op.getLayoutAttr()
               << "; only values inside a step may lie so, move it to "
                  "another layout first";
    // Only a step declares the variables that its class does not use.
    if (!missing || (op.getPurpose() == spmd::Purpose::variable &&
                     module->hasAttr(spmd::kEvaluatesOnlyAttr)))
      return success();
    return op.emitError() << stringifyPurpose(op.getPurpose()) << " '"
                          << op.getName() << "' has no buffer in class '"
                          << missing.getSymName() << "'";
  };
  for (const Place &place : llvm::concat<Place>(inputs, gradients))
    if (failed(check(place)))
      return failure();
  for (const auto &[phase, place] : results)
    if (failed(check(place)))
      return failure();
  for (auto op : module.getOps<nn::VariableOp>())
    if (auto it = variables.find(op.getSymName()); it != variables.end())
      if (failed(check(it->second)))
        return failure();
  // The optimizer state of a served variable has a row, but no offsets in it.
  for (const auto &[name, served] : servedVariables(schedule))
    variables.try_emplace(
        name, Place{served.op, std::vector<int64_t>(classes, -1), {}, {}});
  return success();
}

std::string TablePrinter::lastSplits() {
  std::vector<std::string> shards;
  for (const Place &place : inputs) {
    spmd::BufferOp op = place.last ? place.last : place.op;
    SmallVector<Cut, 4> cuts =
        cutsOf(schedule.grid, op.getLayoutAttr(), wholeType(op).getShape());
    shards.push_back(cuts.empty() || cuts[0].axes.empty()
                         ? "Split()"
                         : splits.name(cuts[0]));
  }
  return "{" + llvm::join(shards, ", ") + "}";
}

/// Returns a list with a value for each class, or with one for all of them.
static std::string perClass(ArrayRef<int64_t> values) {
  return braces(llvm::all_equal(values) ? values.take_front() : values);
}

void TablePrinter::printShard(SetupCalls &calls, const Place &place,
                              StringRef list, size_t index, StringRef member) {
  if (place.shards.empty())
    return;
  raw_ostream &os = calls.os;
  std::vector<int64_t> axes, elements, offsets, multiples;
  ArrayAttr names = place.shards.front().getAxes();
  for (auto axis : names.getAsRange<StringAttr>())
    axes.push_back(schedule.grid.findAxis(axis.getValue()));
  for (spmd::ShardAttr shard : place.shards) {
    elements.push_back(shard.getElements());
    offsets.push_back(shard.getAt());
    multiples.push_back(shard.getMultiple() > 0
                            ? shard.getMultiple()
                            : dist::shardMultipleOf(schedule.module) /
                                  shard.getBlock());
  }
  auto [bucket, isNew] = shardedBuckets.try_emplace({axes, elements, multiples},
                                                    shardedBuckets.size());
  if (isNew) {
    std::vector<std::string> args = {"p", braces(axes), perClass(elements)};
    if (std::string weights = shardWeights(schedule.module, names);
        !weights.empty())
      args.push_back(weights);
    printList(os, "  addShardedBucket(", args, ");", 6);
    if (!llvm::all_equal(multiples))
      os << "  p.shardedBuckets.back().multiples = " << braces(multiples)
         << ";\n";
    else if (multiples[0] != dist::kUsualShardMultiple)
      os << "  p.shardedBuckets.back().multiple = " << multiples[0] << ";\n";
  }
  Statement row;
  std::string element =
      calls.usesTables
          ? "[" + row.literal("int", "index", std::to_string(index)) + "]"
          : ".back()";
  row.call("setBucket",
           {("p." + list + element + member).str(),
            row.literal("int", "bucket", std::to_string(bucket->second)),
            row.literal(kNumberList, "offsets", perClass(offsets))});
  calls.add("Shard", std::move(row));
}

std::string TablePrinter::tensorOperands(Statement &row, const Place &place,
                                         StringRef tensorName,
                                         RankedTensorType type,
                                         dist::LayoutAttr layout) {
  std::string list =
      "{" + splits.list(cutsOf(schedule.grid, layout, type.getShape())) + "}";
  size_t index = llvm::find(layouts, list) - layouts.begin();
  if (index == layouts.size())
    layouts.push_back(list);
  SmallVector<std::string> args = {
      "p",
      row.literal("const char *", "name", stringLiteral(tensorName)),
      row.literal("DType", "type",
                  "DType::" + dtypeName(type.getElementType()).str()),
      row.literal(kNumberList, "dims", braces(type.getShape())),
      row.literal(kNumberList, "offsets", perClass(place.offsets)),
      "kLayouts[" + row.literal("int", "layout", std::to_string(index)) + "]"};
  return llvm::join(args, ", ");
}

std::string TablePrinter::tensorArguments(const Place &place,
                                          StringRef tensorName,
                                          RankedTensorType type,
                                          dist::LayoutAttr layout) {
  std::string offsets = perClass(place.offsets);
  std::string text = "p, " + stringLiteral(tensorName) +
                     ", DType::" + dtypeName(type.getElementType()).str() +
                     ", " + braces(type.getShape()) + ", " + offsets;
  std::string list =
      splits.list(cutsOf(schedule.grid, layout, type.getShape()));
  return text + (list.empty() ? "" : ", {" + list + "}");
}

std::string TablePrinter::tensor(const Place &place, StringRef tensorName,
                                 RankedTensorType type,
                                 dist::LayoutAttr layout) {
  return "tensor(" + tensorArguments(place, tensorName, type, layout) + ")";
}

void TablePrinter::printRow(raw_ostream &os, StringRef head,
                            const Place &place) {
  spmd::BufferOp op = place.op;
  std::string text =
      tensor(place, op.getName(), wholeType(op), op.getLayoutAttr());
  printList(os, head, {text}, head.ends_with("(") ? ");" : ";", 6);
}

/// The member of Program for a result of eval(), or "".
static StringRef evalMemberOf(StringRef result) {
  return llvm::StringSwitch<StringRef>(result)
      .Case("losses", "evalLoss")
      .Case("hits", "evalCorrect")
      .Case("weights", "evalWeights")
      .Case("label_ranks", "evalLabelRank")
      .Case("cross_entropy", "evalCrossEntropy")
      .Default("");
}

void TablePrinter::printVariables(SetupCalls &calls,
                                  ArrayRef<ProgramVariable> rows) {
  raw_ostream &os = calls.os;
  os << "\n  // Parameters start as weights.safetensors says, and so do "
        "variables without\n  // a start value.\n";
  size_t index = 0;
  for (ProgramVariable row : rows) {
    if (!row.isInArena)
      continue;
    const Place &place = variables[row.op.getSymName()];
    StringRef name = row.nameInTables();
    dist::LayoutAttr layout = spmd::BufferOp(place.op).getLayoutAttr();
    RankedTensorType type = row.op.getTensorType();
    std::string role = "Role::" + stringifyRole(nn::roleInTables(row.op)).str();
    std::string fill = row.fill ? doubleLiteral(*row.fill) : "{}";
    if (calls.usesTables) {
      Statement call;
      std::string operands = tensorOperands(call, place, name, type, layout);
      call.call("addVariable",
                {"p", call.literal("Role", "role", role),
                 call.literal("std::optional<double>", "fill", fill),
                 "tensor(" + operands + ")"});
      calls.add("Variable", std::move(call));
    } else if (row.op.getRole() == nn::Role::parameter && !row.fill) {
      printList(os, "  addParameter(",
                {tensorArguments(place, name, type, layout)}, ");", 6);
    } else {
      printList(os, "  addVariable(",
                {"p", role, fill, tensor(place, name, type, layout)}, ");", 14);
    }
    printShard(calls, place, "variables", index++, ".tensor");
  }
  calls.flush();
}

LogicalResult TablePrinter::printGradients(SetupCalls &calls) {
  if (!gradients.empty())
    calls.os << "\n  // Gradients, under the names of their parameters.\n";
  SymbolTable symbols(schedule.module);
  for (auto [index, place] : llvm::enumerate(gradients)) {
    // A gradient is laid out as its parameter, whatever shape it is kept in.
    spmd::BufferOp op = place.op;
    auto owner = symbols.lookup<nn::VariableOp>(op.getName());
    auto it = variables.find(op.getName());
    if (!owner || it == variables.end())
      return op.emitError() << "gradient of '" << op.getName()
                            << "', which is no variable of the program";
    RankedTensorType type = owner.getTensorType();
    dist::LayoutAttr layout = it->second.op.getLayoutAttr();
    Statement call;
    call.call("addGradient",
              {calls.usesTables
                   ? tensorOperands(call, place, op.getName(), type, layout)
                   : tensorArguments(place, op.getName(), type, layout)});
    calls.add("Gradient", std::move(call));
    printShard(calls, place, "gradients", index, "");
  }
  calls.flush();
  return success();
}

LogicalResult TablePrinter::print(raw_ostream &os, bool usesTables) {
  std::string describe;
  llvm::raw_string_ostream describeStream(describe);
  SetupCalls calls(describeStream, os, usesTables);
  if (failed(printDescribe(calls)))
    return failure();
  if (!layouts.empty()) {
    os << "/// The ways in which tensors are sharded: a split for each "
          "dimension.\n";
    printList(os, "const std::vector<Split> kLayouts[] = {", layouts, "};\n",
              4);
  }
  os << describe;
  return success();
}

static StringRef textOf(ModuleOp module, StringRef attribute,
                        StringRef fallback = "") {
  auto value = module->getAttrOfType<StringAttr>(attribute);
  return value ? value.getValue() : fallback;
}

void TablePrinter::printInputs(raw_ostream &os) {
  os << "\n  // Inputs: tensor, whether it is a label, limit of values, ignore "
        "index.\n";
  if (StringRef tokens = textOf(schedule.module, kTokenInputAttr);
      !tokens.empty())
    os << "  p.tokenInput = " << stringLiteral(tokens) << ";\n";
  if (StringRef images = textOf(schedule.module, kImageOptionsAttr);
      !images.empty())
    os << "  p.imageOptions = " << stringLiteral(images) << ";\n";
  for (const Place &place : inputs) {
    spmd::BufferOp op = place.op;
    std::string tail = std::string(op.getLabel() ? "true" : "false") + ", " +
                       std::to_string(op.getLimit());
    if (auto ignored = op.getIgnoreIndexAttr())
      tail += ", " + std::to_string(ignored.getInt());
    printList(
        os, "  addInput(p, ",
        {tensor(place, op.getName(), wholeType(op), op.getLayoutAttr()), tail},
        ");", 8);
    if (onlyPredicts(schedule, op.getName()))
      os << "  p.inputs.back().onlyPredicts = true;\n";
  }
}

LogicalResult TablePrinter::printResults(raw_ostream &os) {
  os << "\n  // Results of step(), eval() and predict().\n";
  for (const auto &[phase, place] : results) {
    spmd::BufferOp op = place.op;
    if (phase == "step" && op.getName() == "gradient_norm")
      printRow(os, "  p.gradientNorm = ", place);
    else if (phase == "step")
      printRow(os, "  p.loss = ", place);
    else if (phase == "predict")
      printRow(os, "  p.predictions.push_back(", place);
    else if (StringRef member = evalMemberOf(op.getName()); !member.empty())
      printRow(os, ("  p." + member + " = ").str(), place);
    else if (op.getName().contains(':'))
      printRow(os, "  p.evalSums.push_back(", place);
    else
      return op.emitError() << "result '" << op.getName()
                            << "' of eval: expected losses, hits, weights, "
                               "label_ranks or cross_entropy, or KIND:NAME";
    if (phase == "predict" && spmd::isHostResult(op))
      os << "  p.predictions.back().hostBuffer = "
         << spmd::numberOf(op, spmd::kHostBufferAttr) << ";\n";
  }
  auto evaluates = [&](StringRef result) {
    return llvm::any_of(results, [&](auto &entry) {
      return entry.first == "eval" && entry.second.op.getName() == result;
    });
  };
  if (evaluates("label_ranks") && !evaluates("cross_entropy"))
    os << "  p.evalCrossEntropy = p.evalLoss;\n";
  if (auto weights =
          schedule.module->getAttrOfType<DenseF32ArrayAttr>(kClassWeightsAttr))
    printList(os, "  p.classWeights = {",
              llvm::map_to_vector(weights.asArrayRef(), floatLiteral), "};", 6);
  return success();
}

void TablePrinter::printCallerTensors(SetupCalls &calls,
                                      ArrayRef<ProgramVariable> rows) {
  llvm::StringMap<StringRef> weights;
  for (ProgramVariable row : rows)
    weights[row.op.getSymName()] = row.nameInTables();
  auto add = [&](const Place &place, StringRef plain, StringRef gradient) {
    spmd::BufferOp op = place.op;
    StringRef kind = plain, name = op.getName();
    if (auto subject = op->getAttrOfType<StringAttr>(kGradientOfAttr)) {
      bool isOfWeight =
          op.getPurpose() == spmd::Purpose::result && weights.contains(subject);
      kind = isOfWeight ? "weightGradient" : gradient;
      name = isOfWeight ? weights[subject] : subject.getValue();
    }
    Statement call;
    std::string operands =
        calls.usesTables
            ? tensorOperands(call, place, name, wholeType(op),
                             op.getLayoutAttr())
            : tensorArguments(place, name, wholeType(op), op.getLayoutAttr());
    std::string enumerator = ("FunctionTensor::" + kind).str();
    call.call("addTensor",
              {"f",
               calls.usesTables
                   ? call.literal("FunctionTensor::Kind", "kind", enumerator)
                   : enumerator,
               "tensor(" + operands + ")"});
    calls.add("Tensor", std::move(call));
  };
  calls.os << "\n  // What the two calls take and return.\n";
  for (const Place &place : inputs)
    add(place, "input", "outputGradient");
  for (const Place &place : llvm::make_second_range(results))
    add(place, "output", "inputGradient");
  calls.flush();
}

LogicalResult TablePrinter::printDescribe(SetupCalls &calls) {
  raw_ostream &os = calls.os;
  if (failed(collect()))
    return failure();
  FailureOr<std::vector<ProgramVariable>> rows = programVariables(schedule);
  if (failed(rows))
    return failure();
  ModuleOp module = schedule.module;
  bool isFunction = nn::compilesToFunction(module);
  std::optional<int64_t> batch = nn::globalBatchOf(module);
  if (!batch && !isFunction)
    return module.emitError("has no attribute partita.batch; schedule the "
                            "module before emitting it");

  os << "/// What the runtime knows of this program.\n"
     << (isFunction
             ? "void describe(Function &f) {\n  Program &p = f.program;\n"
             : "void describe(Program &p) {\n")
     << "  p.name = " << stringLiteral(name) << ";\n"
     << "  p.target = " << stringLiteral(target) << ";\n";
  std::vector<std::string> axes;
  for (const auto &[i, axis, size] :
       llvm::enumerate(schedule.grid.getAxes(), schedule.grid.getSizes())) {
    std::string on;
    if (schedule.grid.isRagged() && !schedule.grid.getOn()[i].empty())
      on = ", /*on=*/" + braces(schedule.grid.getOn()[i].asArrayRef());
    axes.push_back("{" + stringLiteral(axis.getValue()) + ", " +
                   std::to_string(size) + on + "}");
  }
  printList(os, "  p.grid = {", axes, "};", 12);
  printStageTables(os, schedule);
  os << "  p.globalBatch = " << batch.value_or(0) << ";\n";
  std::vector<std::string> numbers;
  for (int c : schedule.classOfRank)
    numbers.push_back(std::to_string(c));
  printList(os, "  p.classOfRank = {", numbers, "};", 6);
  if (auto devices =
          module->getAttrOfType<DenseI64ArrayAttr>(dist::kDevicesAttr)) {
    numbers.clear();
    for (int64_t device : devices.asArrayRef())
      numbers.push_back(std::to_string(device));
    printList(os, "  p.devices = {", numbers, "};", 6);
  }
  auto printBytes = [&](StringRef member, auto get) {
    std::vector<std::string> values;
    for (spmd::ClassOp op : schedule.classes)
      values.push_back(std::to_string(get(op)));
    printList(os, ("  " + member + " = {").str(), values, "};", 6);
  };
  printBytes("p.arenaBytes",
             [](spmd::ClassOp op) { return *op.getArenaBytes(); });
  printBytes("p.persistentBytes", [](spmd::ClassOp op) {
    return op.getPersistentBytes().value_or(0);
  });
  if (isFunction) {
    printBytes("f.savedBytes", [](spmd::ClassOp op) {
      return spmd::numberOf(op, kSavedBytesAttr);
    });
    for (auto each : module.getOps<nn::VariableOp>())
      if (each.getRole() == nn::Role::parameter &&
          each->hasAttr(nn::kWrittenAttr))
        os << "  f.writtenWeights.emplace_back("
           << stringLiteral(each.getSymName()) << ");\n";
  }
  auto hostBytesOf = [](spmd::ClassOp op) { return op.getHostBytes(); };
  if (llvm::any_of(schedule.classes, hostBytesOf))
    printBytes("p.hostArenaBytes", hostBytesOf);
  if (StringRef hash = textOf(module, kModelHashAttr); !hash.empty())
    os << "  p.modelHash = " << stringLiteral(hash) << ";\n";
  if (StringRef hash = textOf(module, kScheduleHashAttr); !hash.empty())
    os << "  p.scheduleHash = " << stringLiteral(hash) << ";\n";
  os << "  p.semantics = "
     << stringLiteral(
            textOf(module, kSemanticsAttr, "exact up to reduction order"))
     << ";\n";
  if (!isFunction)
    os << "  p.hyper.optimizer = "
       << stringLiteral(textOf(module, kOptimizerAttr, "sgd")) << ";\n";
  if (auto lr = module->getAttrOfType<FloatAttr>(kLrAttr))
    os << "  p.hyper.lr = " << doubleLiteral(lr.getValueAsDouble()) << ";\n";

  if (failed(printStepTables(os, schedule, [&] { return lastSplits(); })))
    return failure();

  if (!isFunction)
    printInputs(os);
  printVariables(calls, *rows);
  printStateDict(calls, module, *rows);
  if (isFunction) {
    printCallerTensors(calls, *rows);
    os << "}\n";
    return success();
  }
  printSettings(os, schedule);
  for (auto [attribute, member] : {std::pair(kLossScaleAttr, "lossScale"),
                                   std::pair(kUnscaleAttr, "unscale")})
    if (auto symbol = module->getAttrOfType<FlatSymbolRefAttr>(attribute))
      if (auto it = variables.find(symbol.getValue()); it != variables.end())
        printRow(os, (Twine("  p.") + member + " = ").str(), it->second);
  printUpdateFacts(calls, module);
  printSyncTables(calls, schedule);
  if (failed(printGradients(calls)))
    return failure();
  if (failed(printResults(os)))
    return failure();
  os << "}\n";
  return success();
}

} // namespace partita::codegen
