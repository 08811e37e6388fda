//===- LibraryKernels.cpp - Launches of the runtime's kernel classes ------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "codegen/Emit/LibraryKernels.h"
#include "llvm/ADT/StringExtras.h"

using namespace mlir;

namespace partita::codegen {

using nn::Arg;

std::string dimsText(ArrayRef<Number> dims, NumberTable &numbers) {
  std::string text;
  for (const Number &dim : dims)
    text += (text.empty() ? "" : ", ") + numbers.size(dim);
  return "{" + text + "}";
}

nn::KernelSite siteOf(spmd::LaunchOp launch) {
  nn::KernelSite site{launch.getKernel(),
                      {},
                      launch.getInputs().size(),
                      launch.getParamsAttr(),
                      {}};
  for (Value operand : launch->getOperands()) {
    site.operands.push_back(cast<ShapedType>(operand.getType()));
    site.names.push_back(operand.getDefiningOp<spmd::BufferOp>().getName());
  }
  return site;
}

std::vector<std::string>
printArguments(ArrayRef<ArrayRef<Arg>> lists,
               function_ref<std::string(ArrayRef<const Arg *>)> leaf) {
  std::vector<std::string> texts;
  for (auto [i, arg] : llvm::enumerate(lists.front())) {
    SmallVector<const Arg *> forms;
    SmallVector<ArrayRef<Arg>> items;
    for (ArrayRef<Arg> list : lists) {
      forms.push_back(&list[i]);
      items.push_back(list[i].items);
    }
    if (arg.kind != Arg::Kind::group) {
      texts.push_back(arg.kind == Arg::Kind::code ? arg.text : leaf(forms));
      continue;
    }
    texts.push_back(arg.text + llvm::join(printArguments(items, leaf), ", "));
    if (!arg.text.empty())
      texts.back() += arg.text.back() == '(' ? ')' : '}';
  }
  while (!texts.empty() &&
         texts.back() == lists.front()[texts.size() - 1].defaultText)
    texts.pop_back();
  return texts;
}

/// A number, which may differ between classes, or a run-time value. An integer
/// becomes an operand of `statement`, if there is one.
static std::string printValue(ArrayRef<const Arg *> forms, const Launch &launch,
                              NumberTable &numbers,
                              Statement *statement = nullptr) {
  const Arg &arg = *forms.front();
  Number number;
  Real real;
  for (const Arg *form : forms) {
    number.push_back(form->number);
    real.push_back(form->real);
  }
  if (arg.kind == Arg::Kind::runTime)
    return arg.text;
  if (arg.kind == Arg::Kind::real)
    return numbers.real(real, arg.text);
  if (arg.kind == Arg::Kind::count) {
    SmallVector<StringRef> nodes = nodeNames(launch.loc());
    std::string hint =
        camelCase(nodes.empty() ? launch.kernel() : nodes[0]) + arg.text;
    return statement ? statement->number(Operand::Kind::count, hint, number)
                     : numbers.count(number, hint);
  }
  std::string size =
      statement ? statement->number(Operand::Kind::size, "size", number)
                : numbers.size(number);
  return arg.kind == Arg::Kind::bytes && !isSame(number)
             ? "static_cast<std::size_t>(" + size + ")"
             : size;
}

/// The call of each class; none after an error.
static std::vector<nn::KernelCall> callsOf(const Launch &launch) {
  std::vector<nn::KernelCall> calls;
  for (size_t c = 0; c < launch.numClasses(); ++c) {
    auto call = nn::buildCall(siteOf(launch.op(c)), launch.loc());
    if (failed(call))
      return {};
    calls.push_back(std::move(*call));
  }
  return calls;
}

FailureOr<LibraryKernel> libraryKernel(const Launch &launch,
                                       NumberTable &numbers,
                                       SplitTables &splits,
                                       StringRef shardSize) {
  std::vector<nn::KernelCall> calls = callsOf(launch);
  if (calls.empty())
    return failure();
  SmallVector<ArrayRef<Arg>> lists;
  for (const nn::KernelCall &call : calls)
    lists.push_back(call.constructor);
  auto leaf = [&](ArrayRef<const Arg *> forms) {
    const Arg &arg = *forms.front();
    if (!shardSize.empty() && arg.kind == Arg::Kind::size)
      return shardSize.str();
    if (!shardSize.empty() && arg.kind == Arg::Kind::bytes)
      return ("static_cast<std::size_t>(" + shardSize + ") * " +
              Twine(launch.output(0).elementType.getIntOrFloatBitWidth() / 8))
          .str();
    std::string text = printValue(forms, launch, numbers);
    if (arg.kind != Arg::Kind::shardBegin)
      return text;
    auto layout = launch.op().getParamsAttr().getAs<dist::LayoutAttr>("layout");
    Cut cut = cutsOf(
        launch.op()->getParentOfType<ModuleOp>()->getAttrOfType<dist::GridAttr>(
            dist::kGridAttr),
        layout, arg.global)[arg.dim];
    if (cut.axes.empty())
      return text;
    return (text == "0" ? "" : text + " + ") + splits.begin(cut);
  };
  const nn::KernelCall &call = calls.front();
  return LibraryKernel{call.className,
                       printArguments(lists, leaf),
                       call.suffix,
                       call.title.empty() ? call.className : call.title,
                       call.outputNames,
                       call.inputNames,
                       call.hasMisleadingLayer};
}

std::vector<std::string>
callArguments(const Launch &launch, NumberTable &numbers, Statement &statement,
              function_ref<std::string(const Buffer &)> read,
              function_ref<std::string(const Buffer &)> written,
              StringRef shardSize) {
  std::vector<nn::KernelCall> calls = callsOf(launch);
  SmallVector<ArrayRef<Arg>> lists;
  for (const nn::KernelCall &call : calls)
    lists.push_back(call.arguments);
  return printArguments(lists, [&](ArrayRef<const Arg *> forms) {
    if (forms[0]->kind == Arg::Kind::size && !shardSize.empty())
      return shardSize.str();
    if (forms[0]->kind != Arg::Kind::operand)
      return printValue(forms, launch, numbers, &statement);
    unsigned i = forms[0]->number, inputs = launch.numInputs();
    return i < inputs ? read(launch.input(i))
                      : written(launch.output(i - inputs));
  });
}

} // namespace partita::codegen
