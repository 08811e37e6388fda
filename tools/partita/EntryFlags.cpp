//===- EntryFlags.cpp - The shapes that a command asks for ----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "EntryFlags.h"
#include "dialects/NN/IR/NNOps.h"
#include "dialects/Partita/HiddenDiagnostics.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/FormatVariadic.h"
#include "llvm/Support/Path.h"

using namespace mlir;

namespace partita::driver {

/// Parses the value of --entry. Returns what was expected, or "".
static std::string parseEntry(StringRef text, EntryRequest &request) {
  bool isValid = !text.empty();
  while (!text.empty()) {
    // A path may have commas, so it comes last.
    if (text.consume_front("file=")) {
      request.file = text;
      break;
    }
    StringRef item;
    std::tie(item, text) = text.split(',');
    auto [name, digits] = item.rsplit('=');
    int64_t size = 0;
    if (item == "optional")
      request.isOptional = true;
    else if (item == "rest")
      request.isRest = true;
    else if (item == "train-only" && request.trains)
      request.evaluates = false;
    else if (item == "loss=cross_entropy" && !request.trains)
      request.loss = digits;
    else if (name.empty() || digits.getAsInteger(10, size) || size < 1)
      isValid = false;
    else
      (name == "batch" ? request.batch : request.dims[name.str()]) = size;
  }
  return isValid ? ""
                 : "NAME=N,... with names of dynamic dimensions or 'batch', "
                   "for example height=8,width=12,batch=16";
}

void EntryFlags::bind(CommandLine &line) {
  auto adder = [this](bool trains) {
    return [this, trains](StringRef given) {
      requests.emplace_back().trains = trains;
      return parseEntry(given, requests.back());
    };
  };
  line.heading("Shapes", {"shapes", /*identifiesRun=*/true});
  line.option("--entry", "NAME=N,...",
              "also train on this input shape, such as length=256,batch=8, or "
              "on that of file=MODEL.onnx; may be repeated",
              adder(/*trains=*/true))
      .repeatable();
  line.option("--eval-entry", "NAME=N,...",
              "like --entry, but only for evaluation and prediction",
              adder(/*trains=*/false))
      .repeatable();
}

std::string EntryFlags::complete(StringRef path,
                                 const frontend::ModelOptions &options) {
  const size_t count = dimLists.empty() ? 1 : dimLists.begin()->second.size();
  std::vector<EntryRequest> all(count - 1);
  for (const auto &[name, sizes] : std::exchange(dimLists, {})) {
    if (sizes.size() != count)
      return llvm::formatv("--dim {0} has {1} sizes, and another has {2}; the "
                           "lists go together, so give all the same length",
                           name, sizes.size(), count);
    for (auto [request, size] : llvm::zip_equal(all, llvm::drop_begin(sizes)))
      request.dims[name] = size;
  }
  llvm::append_range(all, std::exchange(requests, {}));
  if (!all.empty() && frontend::isIrFile(path))
    return "several shapes need the ONNX file; the IR has fixed sizes";
  const nn::ImportOptions &first = options.import;
  for (EntryRequest &request : all) {
    for (const auto &[name, size] : request.dims)
      if (auto given = first.dims.find(name);
          given == first.dims.end() || given->second != size)
        varying.insert(name);
    if (request.file.empty())
      request.dims.insert(first.dims.begin(), first.dims.end());
    if (request.batch == 0)
      request.batch = first.batch;
    auto isAlike = [&](const EntryRequest &other) {
      return std::tie(request.dims, request.batch, request.file,
                      request.trains) ==
             std::tie(other.dims, other.batch, other.file, other.trains);
    };
    if (!isAlike({first.dims, first.batch, ""}) &&
        llvm::none_of(requests, isAlike))
      requests.push_back(request);
  }
  if (requests.size() >= kMostEntries)
    return llvm::formatv("found {0} shapes, expected at most {1}; round the "
                         "sizes of the data to fewer values",
                         requests.size() + 1, kMostEntries);
  return "";
}

std::pair<std::string, frontend::ModelOptions>
sourceOf(const EntryRequest &request, StringRef path,
         frontend::ModelOptions options) {
  options.import.dims = request.dims;
  options.import.batch = request.batch;
  options.speeds.reset();
  if (!request.loss.empty()) {
    options.pipeline.loss = request.loss;
    options.pipeline.lossTerms.clear();
    options.hasLoss = true;
  }
  options.pipeline.onLayerFound = nullptr;
  options.pipeline.onResolved = nullptr;
  if (request.file.empty())
    return {path.str(), std::move(options)};
  SmallString<128> file;
  if (llvm::sys::path::is_relative(request.file))
    file = llvm::sys::path::parent_path(path);
  llvm::sys::path::append(file, request.file);
  return {file.str().str(), std::move(options)};
}

double activationBytes(ModuleOp imported) {
  double bytes = 0;
  auto add = [&](Value value) {
    if (auto type = dyn_cast<RankedTensorType>(value.getType()))
      bytes += double(nn::byteSize(type));
  };
  // What no input reaches is the same for any number of samples.
  auto forward = imported.lookupSymbol<func::FuncOp>("forward");
  DenseSet<Value> reached(forward.args_begin(), forward.args_end());
  for (Operation &op : forward.front())
    if (llvm::any_of(op.getOperands(),
                     [&](Value each) { return reached.contains(each); }))
      reached.insert(op.result_begin(), op.result_end());
  llvm::for_each(reached, add);
  return bytes;
}

void EntryFlags::chooseLeader(StringRef path, frontend::ModelOptions &options) {
  EntryRequest leader{options.import.dims, options.import.batch, ""};
  auto mayLead = [&](const EntryRequest &request) {
    auto isLarger = [&](const auto &dim) {
      auto own = leader.dims.find(dim.first);
      return own == leader.dims.end() || dim.second > own->second;
    };
    // Another export may lack the weights.
    return request.trains && request.evaluates && !request.isOptional &&
           request.file.empty() &&
           (request.batch > leader.batch ||
            llvm::any_of(request.dims, isLarger));
  };
  // The command reads the shapes again, and reports their faults then.
  auto bytesOf = [&](const EntryRequest &request) {
    frontend::Context context;
    const HideDiagnostics hidden(&context);
    auto [file, own] = sourceOf(request, path, options);
    frontend::Model model = readModel(context, file, own);
    return model.module ? activationBytes(*model.module) : 0;
  };
  double most = llvm::any_of(requests, mayLead) ? bytesOf(leader) : 0;
  for (EntryRequest &request : requests)
    if (double bytes = mayLead(request) ? bytesOf(request) : 0; bytes > most) {
      most = bytes;
      std::swap(leader, request);
    }
  options.import.dims = leader.dims;
  options.import.batch = leader.batch;
}

std::string EntryFlags::nameOf(const EntryRequest &request) const {
  SmallVector<std::string> parts;
  // A short batch of the first shape may have an export of its own.
  const bool isOfFirst =
      request.isRest && llvm::none_of(requests, [&](const EntryRequest &other) {
        return !other.isRest && other.file == request.file;
      });
  if (!request.file.empty() && !isOfFirst)
    parts.push_back(llvm::sys::path::stem(request.file).str());
  for (const auto &[name, size] : request.dims)
    if (varying.count(name) > 0)
      parts.push_back(name + "=" + std::to_string(size));
  return llvm::join(parts, ",");
}

} // namespace partita::driver
