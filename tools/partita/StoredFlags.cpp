//===- StoredFlags.cpp - The flags beside stored IR -----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "StoredFlags.h"
#include "dialects/Dist/IR/Servers.h"
#include "dialects/Dist/Machine/MachineAttribute.h"
#include "dialects/Partita/PartitaDialect.h"
#include "passes/Phases/PhaseFlags.h"
#include "passes/Phases/StoredRequest.h"
#include "runtime/text/Quantity.h"
#include "tools/frontend/IrFile.h"
#include "llvm/ADT/StringExtras.h"

using namespace mlir;

namespace partita::driver {

/// Returns the last phase that reads an option. It returns nothing for one that
/// is no part of a request, such as -o.
static std::optional<Phase> lastReaderOf(const CommandLine::Option &option) {
  // Simulations of a scheduled step read it too.
  if (option.name == "--jitter")
    return Phase::source;
  if (const std::optional<Phase> phase = lastPhaseOf(option.name))
    return phase;
  // No pipeline declares the options of the importer and of the build.
  const std::string group = option.group.value_or(CommandLine::Group()).name;
  if (group == "model" || group == "shapes")
    return Phase::import;
  return group == "target" ? std::optional(Phase::source) : std::nullopt;
}

/// True for an option of the train phase that the importer has acted on too.
static bool isSharedWithImporter(const std::string &flag,
                                 const StoredRequest &request) {
  if (flag == "--seed")
    return request.flags.contains("--init") ||
           request.flags.contains("--num-labels");
  // Without a pattern, it decides which Dropout nodes are imported.
  if (flag == "--dropout" && request.flags.contains(flag))
    return llvm::any_of(request.flags.at(flag), [](const auto &value) {
      return !StringRef(value.text)
                  .drop_front(!value.text.empty())
                  .contains('=');
    });
  return flag == "--fuse-layers";
}

static StoredRequest givenRequest(const ModelCommand &command) {
  StoredRequest given;
  for (const auto &[name, text] : command.givenOptions)
    for (const CommandLine::Option &option : command.allOptions())
      if (option.name == name && lastReaderOf(option))
        given.add(option, text);
  return given;
}

/// Returns the flags whose values a module shows, whether a flag, the model or
/// a default has chosen them.
static StoredRequest evidentFlagsOf(ModuleOp module) {
  StoredRequest evident;
  for (auto [flag, name] :
       {std::pair("--batch", kBatchAttr), std::pair("--loss", kLossAttr),
        std::pair("--optimizer", kOptimizerAttr), std::pair("--lr", kLrAttr)}) {
    if (auto text = module->getAttrOfType<StringAttr>(name))
      evident.flags[flag] = {{text.str()}};
    if (auto number = module->getAttrOfType<IntegerAttr>(name))
      evident.flags[flag] = {{std::to_string(number.getInt())}};
    if (auto number = module->getAttrOfType<FloatAttr>(name))
      evident.flags[flag] = {{formatShortest(number.getValueAsDouble())}};
  }
  auto precision = module->getAttrOfType<StringAttr>(kPrecisionAttr);
  evident.flags["--precision"] = {{precision ? precision.str() : "fp32"}};
  evident.flags["--ranks"] = {
      {std::to_string(cost::ranksOf(module) - dist::serversOf(module))}};
  if (const std::vector<int64_t> sizes =
          dist::PlanSettings::of(module).microBatch;
      !sizes.empty())
    evident.flags["--micro-batch"] = {
        {llvm::join(llvm::map_range(sizes, &llvm::itostr), ",")}};
  return evident;
}

/// Reports each given flag that comes too late for `module`.
static bool checkGivenFlags(const ModelCommand &command, ModuleOp module,
                            const StoredRequest &given,
                            const StoredRequest &stored,
                            const std::string &path) {
  StoredRequest known = evidentFlagsOf(module);
  // IR that was written by hand does not say what it was scheduled for.
  if (!module->hasAttr(kRequestAttr) && given.flags.contains("--target"))
    known.flags["--target"] = given.flags.at("--target");
  else if (!stored.flags.contains("--target"))
    known.flags["--target"] = {{"cpu"}};
  bool isSound = true;
  for (const CommandLine::Option &option : command.allOptions()) {
    const std::string &flag = option.name;
    if (!given.flags.contains(flag) || given.agreesOn(flag, stored))
      continue;
    const Phase phase =
        isSharedWithImporter(flag, stored) || isSharedWithImporter(flag, given)
            ? Phase::import
            : lastReaderOf(option).value_or(Phase::source);
    if (phase > phaseOf(module) || given.agreesOn(flag, known))
      continue;
    const StoredRequest &former = stored.flags.contains(flag) ? stored : known;
    const std::string before = !former.flags.contains(flag) ? "without " + flag
                               : former.spell(flag) == given.spell(flag)
                                   ? "with other content in that file"
                                   : "with " + former.spell(flag);
    fail(given.spell(flag) + ": '" + path + "' has been through phase " +
         phaseName(phase) + " " + before +
         "; leave the flag out, or start from the ONNX file" +
         (phase == Phase::import ? ""
                                 : " or from the IR of --emit " +
                                       phaseName(Phase(int(phase) - 1)).str()));
    isSound = false;
  }
  return isSound;
}

/// Leaves in `stored` what a command takes from IR that has been through
/// `done`. The flags of finished phases stay, since later ones may ask for the
/// precision or the target.
static void keepInherited(StoredRequest &stored,
                          const CommandLine::Option &option, Phase done) {
  const Phase phase = lastReaderOf(option).value_or(Phase::import);
  if (phase > done)
    return;
  // The module holds the results of the importer and the planner, and what
  // was read from files.
  StoredRequest::Values &values = stored.flags.at(option.name);
  llvm::erase_if(values, [&](const StoredRequest::Value &value) {
    return phase == Phase::import || phase == Phase::plan ||
           !value.digest.empty();
  });
}

bool adoptRequest(ModelCommand &command, const std::string &path) {
  frontend::Context context;
  frontend::ModelOptions withMachine;
  const frontend::Model model = readModel(context, path, withMachine);
  if (!model.module)
    return false;
  auto refuse = [&](const Twine &fault) {
    fail(path + ": " + fault);
    return false;
  };
  llvm::Expected<StoredRequest> stored = StoredRequest::of(*model.module);
  if (!stored)
    return refuse(toString(stored.takeError()));
  const StoredRequest given = givenRequest(command);
  if (!checkGivenFlags(command, *model.module, given, *stored, path))
    return false;

  // Some commands do not declare the target, which still matters to them.
  ModelCommand target("", "", "");
  target.addTargetOptions();
  const Phase done = phaseOf(*model.module);
  for (const std::string &flag : llvm::make_first_range(stored->flags)) {
    const CommandLine::Option *option = command.find(flag);
    option = option ? option : target.find(flag);
    if (!option || !lastReaderOf(*option))
      return refuse("'" + kRequestAttr + "' has " + flag +
                    ", which is no flag of a phase; remove it, or compile the "
                    "ONNX file again if the IR is of another version");
    keepInherited(*stored, *option, done);
    if (given.flags.contains(flag))
      continue;
    if (const std::string fault = stored->applyTo(*option); !fault.empty())
      return refuse(fault);
    if (lastReaderOf(*option) > done && !stored->flags.at(flag).empty())
      command.inheritedFlags.push_back(stored->spell(flag));
  }
  PipelineOptions &pipeline = command.options.pipeline;
  pipeline.forGpus |= target.options.pipeline.forGpus;
  pipeline.machine = withMachine.pipeline.machine;
  return true;
}

void recordRequest(const ModelCommand &command, ModuleOp module) {
  // `adoptRequest` has refused one that cannot be read.
  StoredRequest request = llvm::cantFail(StoredRequest::of(module));
  request.overrideWith(givenRequest(command));
  // The importer chooses the loss that suits the file, and stored IR does not
  // pass through it again.
  const PipelineOptions &pipeline = command.options.pipeline;
  auto addChosen = [&](const char *flag, const std::string &text) {
    request.flags.insert({flag, {{text}}});
  };
  if (pipeline.loss != PipelineOptions().loss)
    addChosen("--loss", pipeline.loss);
  if (!pipeline.output.empty())
    addChosen("--output", pipeline.output);
  if (pipeline.classAxis)
    addChosen("--class-axis", std::to_string(*pipeline.classAxis));
  // The schedule takes this from a plan file, which planned IR no longer needs.
  if (phaseOf(module) == Phase::plan && pipeline.exactBucketBytes() > 0)
    addChosen("--bucket-size", std::to_string(pipeline.exactBucketBytes()));
  request.storeIn(module);
  frontend::recordVersion(module);
}

} // namespace partita::driver
