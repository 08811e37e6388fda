//===- SetDropout.cpp - Dropout at a given rate ---------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// PyTorch exports no trace of a dropout that is off, so the user names its
// place.
//
//===----------------------------------------------------------------------===//

#include "passes/Train/Parameters.h"
#include "passes/Train/Passes.h"
#include "passes/Train/RuleText.h"

using namespace mlir;
using namespace partita;
using namespace partita::nn;

namespace partita {
#define GEN_PASS_DEF_SETDROPOUT
#include "passes/Train/Passes.h.inc"
} // namespace partita

namespace {

struct SetDropoutPass : partita::impl::SetDropoutBase<SetDropoutPass> {
  using SetDropoutBase::SetDropoutBase;

  void runOnOperation() override {
    streams = firstFreeStream(getOperation());
    Parameters parameters(getOperation());
    positions.clear();
    getOperation().walk(
        [&](Operation *op) { positions.try_emplace(op, positions.size()); });
    auto apply = [&](StringRef text) -> LogicalResult {
      DropoutRule rule;
      if (std::string expected = rule.parse(text); !expected.empty())
        return refuse(text) << "expected " << expected;
      return rule.pattern.empty() ? setAll(rule, text)
                                  : insert(rule, parameters);
    };
    if (failed(applyRules(&getContext(), "--dropout", *rules, apply)))
      signalPassFailure();
  }

private:
  InFlightDiagnostic refuse(StringRef text) {
    return emitRuleError(&getContext(), "--dropout", text);
  }

  LogicalResult setAll(const DropoutRule &rule, StringRef text) {
    bool isFound = false;
    getOperation().walk([&](DropoutOp op) {
      op.setRatio(APFloat(rule.rate));
      isFound = true;
    });
    if (isFound || rule.rate == 0)
      return success();
    InFlightDiagnostic error = refuse(text)
                               << "the model has no Dropout node; PyTorch "
                                  "exports none in eval mode or at a rate of 0";
    error.attachNote()
        << "export model.train() with a rate above 0, or name the layers whose "
           "inputs are to be dropped: --dropout 'PATTERN="
        << text << "'";
    return error;
  }

  LogicalResult insert(const DropoutRule &rule, const Parameters &parameters) {
    SmallVector<VariableOp> weights =
        parameters.select("--dropout", rule.pattern);
    if (weights.empty())
      return failure();
    SmallVector<OpOperand *> inputs;
    for (VariableOp weight : weights)
      for (OpOperand *use : parameters.usesOf(weight))
        if (isa<MatmulOp, RoutedMatmulOp, ConvOp, ConvInputGradOp>(
                use->getOwner()) &&
            use->getOperandNumber() < 2)
          inputs.push_back(
              &use->getOwner()->getOpOperand(1 - use->getOperandNumber()));
    if (inputs.empty())
      return refuse(rule.pattern)
             << "matches no weight of a linear layer or convolution";
    // Streams are numbered in program order, whatever the order of uses is.
    llvm::sort(inputs, [&](OpOperand *a, OpOperand *b) {
      return std::pair(positions.at(a->getOwner()), a->getOperandNumber()) <
             std::pair(positions.at(b->getOwner()), b->getOperandNumber());
    });
    for (OpOperand *input : inputs)
      drop(*input, APFloat(rule.rate));
    return success();
  }

  void drop(OpOperand &input, const APFloat &rate) {
    Value source = input.get();
    while (isa_and_nonnull<ReshapeOp, TransposeOp>(source.getDefiningOp()))
      source = source.getDefiningOp()->getOperand(0);
    if (auto present = source.getDefiningOp<DropoutOp>())
      return present.setRatio(rate);
    OpBuilder builder(input.getOwner());
    input.set(
        builder.create<DropoutOp>(sublayerOf(input.getOwner(), "/dropout"),
                                  input.get(), rate, streams++));
  }

  /// The first stream of random numbers that no operation uses.
  uint64_t streams = 0;
  /// The program order of the operations that the pass has found.
  DenseMap<Operation *, size_t> positions;
};

} // namespace
