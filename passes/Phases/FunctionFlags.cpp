//===- FunctionFlags.cpp - The options of --function ----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Phases/PhaseFlags.h"
#include "passes/Plan/Request/OptionBinder.h"

using llvm::StringRef;

namespace partita {

/// Lets `option` write its name to `noted` when it is given.
static void noteWhenGiven(CommandLine::Option &option, std::string &noted) {
  option.set = [&noted, name = option.name,
                set = option.set](const std::string &given) {
    noted = name;
    return set(given);
  };
}

static std::string setGradients(StringRef given, FunctionOptions &function) {
  function.differentiatesWeights = false;
  function.differentiatedInputs.clear();
  if (given == "none")
    return "";
  for (const StringRef name : llvm::split(given, ',')) {
    if (name.empty() || name == "none")
      return "none, or a list of weights and the names of inputs";
    if (name == "weights")
      function.differentiatesWeights = true;
    else
      function.differentiatedInputs.push_back(name.str());
  }
  return "";
}

void bindFunctionOptions(CommandLine &line, PipelineOptions &options) {
  FunctionOptions &function = options.function;
  // The caller of a function has its own loss and optimizer.
  StringRef section;
  for (const CommandLine::Option &each : line.allOptions())
    if (each.name.empty())
      section = each.help;
    else if (((section == "Loss" || section == "Optimizer") &&
              each.name != "--output") ||
             llvm::is_contained<StringRef>(
                 {"--state-type", "--eval-precision", "--loss-scale"},
                 each.name))
      noteWhenGiven(*line.find(each.name), function.trainingFlag);

  line.heading("Function", {"function", /*identifiesRun=*/true});
  line.toggle("--function",
              "compile the model to a forward and a backward pass, without "
              "loss, optimizer or state, for your own code to drive",
              function.isWanted);
  noteWhenGiven(
      line.option(
              "--gradients", "LIST",
              "whose gradients the backward pass returns: weights "
              "(default), the names of inputs, or both, as in "
              "weights,image; none leaves only the forward pass",
              [&](StringRef given) { return setGradients(given, function); })
          .commaSeparated(),
      function.ownFlag);
  noteWhenGiven(bindChoice(line, "--function-mode",
                           "the mode of dropout and batch norm (default auto: "
                           "training if the weights get gradients)",
                           function.mode),
                function.ownFlag);
  noteWhenGiven(
      bindChoice(line, "--weights-layout",
                 "how the caller's weights and their gradients lie: whole on "
                 "the first rank, whole on each (default), or in rows as by "
                 "torch.chunk",
                 function.form.weights),
      function.ownFlag);
  noteWhenGiven(bindChoice(line, "--data-layout",
                           "the same for inputs, outputs and their gradients "
                           "(default rows)",
                           function.form.data),
                function.ownFlag);
}

std::string checkFunctionOptions(const PipelineOptions &options) {
  const FunctionOptions &function = options.function;
  if (!function.isWanted)
    return function.ownFlag.empty() ? ""
                                    : function.ownFlag + " needs --function";
  if (!function.trainingFlag.empty())
    return function.trainingFlag +
           " cannot be combined with --function, whose caller has the loss "
           "and the optimizer; leave out one of the two";
  if (options.frozenType == FrozenType::nf4)
    return "--frozen-type nf4 cannot be combined with --function, whose "
           "caller has the weights as plain tensors; use bf16";
  if (options.commPrecision == CommPrecision::bf16)
    return "--comm-precision bf16 cannot be combined with --function, which "
           "reduces gradients in the caller's tensors; leave it out";
  return "";
}

} // namespace partita
