//===- RankFunctions.cpp - The functions of an emitted program ------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "codegen/Program/RankPrinter.h"
#include "codegen/Program/StepPrinter.h"
#include "dialects/SPMD/IR/Offload.h"
#include "llvm/ADT/STLExtras.h"
#include "llvm/Support/raw_ostream.h"

using namespace mlir;

namespace partita::codegen {

using spmd::Section;

//===----------------------------------------------------------------------===//
// Locals
//===----------------------------------------------------------------------===//

/// What tells two places of memory apart.
static std::string placeOf(const Buffer &buffer) {
  std::string place;
  llvm::raw_string_ostream os(place);
  os << buffer.elementType << "%" << buffer.op().getDepth();
  for (auto [offset, stride] : llvm::zip_equal(buffer.offset, buffer.stride))
    os << "/" << offset << "+" << stride;
  return place;
}

void RankPrinter::forgetLocals() {
  // Locals are named after the members, whose names they must not hide.
  localNames = names;
  locals.clear();
  localViews.clear();
  latestAt.clear();
  declaredIn.clear();
}

std::string RankPrinter::bringIntoScope(raw_ostream &os, const Buffer &buffer,
                                        const std::string &name) {
  if (inScope.insert(name).second)
    printWithComment(os, declaration(buffer, name), describe(buffer), 4);
  return locals[&buffer] = name;
}

std::string RankPrinter::readName(raw_ostream &os, const Buffer &buffer) {
  if (!isLocal(buffer))
    return memberNames[&buffer];
  // A saved value has the same name in the backward function.
  if (auto it = locals.find(&buffer); it != locals.end())
    return bringIntoScope(os, buffer, it->second);
  // What is read before it was written is a view of what lies there, as a
  // reshape is.
  auto view = latestAt.find(placeOf(buffer));
  if (view == latestAt.end())
    return declare(os, buffer);
  return bringIntoScope(os, buffer, view->second);
}

std::string RankPrinter::writtenName(raw_ostream &os, const Buffer &buffer,
                                     spmd::LaunchOp launch) {
  auto it = locals.find(&buffer);
  if (!isLocal(buffer) ||
      (it != locals.end() && declaredIn[it->second] == currentSection))
    return readName(os, buffer);
  if (it == locals.end() || !inScope.count(it->second))
    return declare(os, buffer);
  // A gradient takes the place of a value that is not needed any more.
  std::string old = it->second;
  SmallVector<StringRef> nodes = nodeNames(launch.getLoc());
  std::string hint = camelCase(nodes.empty() ? buffer.name() : nodes.back());
  std::string name = localNames.make(hint + "Grad", "Out", "buffer");
  std::string type = cType(buffer.elementType, shared.generated.halves);
  printWithComment(os, type + " *" + name + " = " + old + ";",
                   describe(buffer) + ", in its place", 4);
  inScope.insert(name);
  declaredIn[name] = currentSection;
  latestAt[placeOf(buffer)] = name;
  return locals[&buffer] = name;
}

std::string RankPrinter::declare(raw_ostream &os, const Buffer &buffer) {
  std::string place = placeOf(buffer);
  // Under the name it had before it is the same.
  StringRef section = currentSection ? stringifyEnum(*currentSection) : "";
  std::string key = (place + "/" + section + "/" + buffer.name()).str();
  std::string &name = localViews[key];
  if (name.empty()) {
    std::string hint = camelCase(buffer.name(), "buffer");
    if (currentSection == Section::backward &&
        !StringRef(hint).ends_with("Grad"))
      hint += "Grad";
    name = localNames.make(hint, "Out", "buffer");
    declaredIn[name] = currentSection;
  }
  latestAt[place] = name;
  return bringIntoScope(os, buffer, name);
}

//===----------------------------------------------------------------------===//
// Comments
//===----------------------------------------------------------------------===//

static std::string joinNames(ArrayRef<StringRef> names, StringRef separator,
                             size_t most = 4) {
  std::string text;
  for (auto [i, name] : llvm::enumerate(names)) {
    if (i == most)
      return text + " and " + std::to_string(names.size() - most) + " more";
    text += (i ? separator.str() : "") + commentText(name, 60);
  }
  return text;
}

void RankPrinter::separate(raw_ostream &os) {
  if (!isFirstLine)
    os << '\n';
  isFirstLine = false;
}

void RankPrinter::printSection(raw_ostream &os, Section section) {
  if (section == currentSection)
    return;
  currentSection = section;
  currentNodes.clear();
  separate(os);
  std::string line = "    // ---- " + stringifyEnum(section).str() + " ";
  os << line << std::string(80 - line.size(), '-') << '\n';
}

/// Says which nodes of the model the next launches compute, and how their
/// layer is split.
void RankPrinter::printNodes(raw_ostream &os, spmd::LaunchOp launch) {
  SmallVector<StringRef> nodes = nodeNames(launch.getLoc());
  if (nodes == currentNodes || nodes.empty())
    return;
  currentNodes = nodes;
  Section section = launch.getSection();
  // step() has explained the layers that the other phases compute, too.
  if (!explainsLayers) {
    isFirstLine = false;
    return printLayer(os, launch.getLoc(), section);
  }
  std::string text = section == Section::backward ? "gradient of " : "";
  text += section == Section::update ? commentText(nodes[0], 600)
                                     : joinNames(nodes, " + ");
  DictionaryAttr params = launch.getParamsAttr();
  auto split = launch->getAttrOfType<dist::SplitAttr>(dist::kSplitAttr);
  if (!split && params)
    split = dyn_cast_or_null<dist::SplitAttr>(params.get(dist::kSplitAttr));
  if (split) {
    std::string cuts;
    for (auto [dim, axes] : llvm::zip_equal(split.getDims(), split.getAxes()))
      for (auto axis : axes.getAsRange<StringAttr>())
        cuts += (cuts.empty() ? "" : ", ") + commentText(dim.getValue()) +
                " over " + commentText(axis.getValue());
    text += cuts.empty() ? ", whole on every rank" : ", " + cuts;
  }
  separate(os);
  printComment(os, text, 4);
  // The compute stream does not get there.
  if (launch.getStream() == spmd::Stream::compute)
    printLayer(os, launch.getLoc(), section);
}

void RankPrinter::printLayer(raw_ostream &os, Location loc, Section section) {
  std::vector<std::string> args = {stringLiteral(spmd::layerName(loc))};
  if (section != Section::forward)
    args.push_back(stringLiteral(stringifyEnum(section)));
  printList(os, "    layer(", args, ");", 10);
}

/// The communication that sends what `launch`, at or behind `action`, packs.
static spmd::CommunicateOp communicationOf(const Phase &phase, size_t action,
                                           spmd::LaunchOp launch) {
  if (!launch.isPack())
    return {};
  for (size_t k = action; k < phase.actions.size(); ++k)
    if (auto op = dyn_cast<spmd::CommunicateOp>(phase.actions[k].op());
        op && op.getBuffer() == launch.getOutputs()[0])
      return op;
  return {};
}

/// The communication that has brought what `launch`, at or behind `action`,
/// unpacks.
static spmd::CommunicateOp arrivalOf(const Phase &phase, size_t action,
                                     spmd::LaunchOp launch) {
  if (!launch.isUnpack())
    return {};
  for (size_t k = action; k-- > 0;)
    if (auto op = dyn_cast<spmd::CommunicateOp>(phase.actions[k].op());
        op && op.getBuffer() == launch.getInputs()[1])
      return op;
  return {};
}

//===----------------------------------------------------------------------===//
// Functions
//===----------------------------------------------------------------------===//

void RankPrinter::printPhase(raw_ostream &os, const Phase &phase) {
  explainsLayers = phase.kind == spmd::Phase::step;
  hasBatch = false;
  forgetLocals();
  if (phase.schedules.empty()) {
    os << "  void " << phase.name << "() override {\n";
    isFirstLine = true;
    currentSection.reset();
    return printBody(os, phase, phase.fragments.front());
  }
  StepPrinter step(phase, numbers, channels);
  step.printSchedule(os);
  for (Fragment fragment : phase.fragments) {
    if (!step.hasFunction(fragment))
      continue;
    spmd::FragmentKind kind = fragment.op.getKind();
    // The last micro-batch uses the names of the others again.
    if (step.beginsBatch(fragment))
      forgetLocals();
    os << '\n';
    isFirstLine = !step.printHead(os, fragment);
    hasBatch = step.takesBatch(fragment);
    // The function's name already says with which section it begins.
    currentSection = kind == spmd::FragmentKind::weights
                         ? Section::backward
                         : spmd::symbolizeSection(stringifyEnum(kind));
    printBody(os, phase, fragment);
  }
}

void RankPrinter::printBody(raw_ostream &os, const Phase &phase,
                            const Fragment &fragment) {
  inScope.clear();
  printedPreparations.clear();
  currentNodes.clear();
  bool explained = false;
  // The communication that the latest comment is about.
  spmd::CommunicateOp shown;
  for (size_t i = fragment.begin; i < fragment.end; ++i) {
    Operation *op = phase.actions[i].op();
    // Records and waits belong to the communication or launch they precede,
    // but a record that marks the end of a communication belongs to that.
    Operation *next = op;
    bool marksEnd = isa<spmd::RecordOp>(op) && i > fragment.begin &&
                    isa<spmd::CommunicateOp>(phase.actions[i - 1].op());
    for (size_t k = i + 1; k < fragment.end && !marksEnd &&
                           isa<spmd::RecordOp, spmd::WaitOp>(next);
         ++k)
      next = phase.actions[k].op();
    if (auto communicate = dyn_cast<spmd::CommunicateOp>(next)) {
      if (!explained)
        printWhy(os, phase, communicate);
      explained = next != op;
      shown = communicate;
    }
    if (auto launch = dyn_cast<spmd::LaunchOp>(next);
        launch && !isa<spmd::RecordOp>(op)) {
      // Updates on the comm stream stand among the backward pass.
      if (phase.kind == spmd::Phase::step &&
          launch.getStream() == spmd::Stream::compute)
        printSection(os, launch.getSection());
      // A pack begins what the communication behind it is for.
      spmd::CommunicateOp sent = communicationOf(phase, i, launch);
      if (sent && !explained) {
        printWhy(os, phase, sent);
        printLayer(os, launch.getLoc(), launch.getSection());
        explained = true;
      } else if (!isPartOfMove(launch) || launch.isSlice()) {
        printNodes(os, launch);
        shown = {};
      }
      // What was computed meanwhile stands between the two.
      spmd::CommunicateOp arrived = arrivalOf(phase, i, launch);
      if (arrived && arrived != shown) {
        separate(os);
        printComment(os, commentText(arrived.getLabel(), 600) + ": arrives", 4);
        printLayer(os, launch.getLoc(), launch.getSection());
        currentNodes.clear();
        shown = arrived;
      }
    }
    if (choices[&phase][i].move >= 0) {
      printMove(os, phase, i);
      continue;
    }
    if (isa<spmd::LaunchOp>(op))
      printLaunch(os, phase, i);
    if (isa<spmd::CommunicateOp>(op))
      printCommunicate(os, phase, i);
    if (auto copy = dyn_cast<spmd::CopyOp>(op))
      printCopy(os, phase, copy);
    if (auto transfer = dyn_cast<spmd::TransferOp>(op))
      channels.printTransfer(os, 4, phase, transfer, [&](size_t k) {
        return std::to_string(
            cast<spmd::MessageAttr>(transfer.getMessages()[k]).getBatch());
      });
    if (auto await = dyn_cast<spmd::AwaitOp>(op))
      channels.printAwait(os, phase, await, hasBatch ? "batch" : "0");
    if (auto record = dyn_cast<spmd::RecordOp>(op))
      os << "    " << stringifyStream(record.getStream()) << ".record("
         << eventNames[{&phase, record.getEvent()}] << ");\n";
    if (auto wait = dyn_cast<spmd::WaitOp>(op))
      os << "    " << stringifyStream(wait.getStream()) << ".wait("
         << eventNames[{&phase, wait.getEvent()}] << ");\n";
  }
  os << "  }\n";
}

} // namespace partita::codegen
