//===- StoredRequest.cpp - The flags that stored IR remembers -------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Phases/StoredRequest.h"
#include "dialects/Partita/PartitaDialect.h"
#include "passes/Phases/PhaseFlags.h"
#include "runtime/io/Digest.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/FileSystem.h"
#include "llvm/Support/MemoryBuffer.h"

using namespace mlir;

namespace partita {

static std::optional<StoredRequest::Value>
parseRequestValue(Attribute attribute) {
  if (isa<UnitAttr>(attribute))
    return StoredRequest::Value();
  if (auto text = dyn_cast<StringAttr>(attribute))
    return StoredRequest::Value{text.str()};
  auto parts = dyn_cast<DictionaryAttr>(attribute);
  auto file = parts ? parts.getAs<StringAttr>("file") : nullptr;
  auto digest = parts ? parts.getAs<StringAttr>("digest") : nullptr;
  if (!file || !digest)
    return std::nullopt;
  return StoredRequest::Value{file.str(), digest.str()};
}

llvm::Expected<StoredRequest> StoredRequest::of(ModuleOp module) {
  StoredRequest request;
  for (const NamedAttribute entry :
       NamedAttrList(module->getAttrOfType<DictionaryAttr>(kRequestAttr))) {
    const Attribute whole = entry.getValue();
    auto list = dyn_cast<ArrayAttr>(whole);
    for (const Attribute each : list ? list.getValue() : ArrayRef(whole)) {
      std::optional<Value> value = parseRequestValue(each);
      if (!value)
        return llvm::createStringError(
            "'" + kRequestAttr + "' has no text for '" +
            entry.getName().getValue() +
            "'; expected a string such as \"2\", or a list of strings");
      request.flags["--" + entry.getName().str()].push_back(std::move(*value));
    }
  }
  return request;
}

void StoredRequest::storeIn(ModuleOp module) const {
  Builder builder(module);
  auto attributeOf = [&](const Value &value) -> Attribute {
    if (value.text.empty())
      return builder.getUnitAttr();
    if (value.digest.empty())
      return builder.getStringAttr(value.text);
    return builder.getDictionaryAttr(
        {builder.getNamedAttr("file", builder.getStringAttr(value.text)),
         builder.getNamedAttr("digest", builder.getStringAttr(value.digest))});
  };
  NamedAttrList entries;
  for (const auto &[flag, values] : flags) {
    const SmallVector<Attribute> all =
        llvm::to_vector(llvm::map_range(values, attributeOf));
    entries.append(StringRef(flag).ltrim('-'),
                   all.size() == 1 ? all.front() : builder.getArrayAttr(all));
  }
  module->setAttr(kRequestAttr, entries.getDictionary(module.getContext()));
}

/// Stands for the digest of a pipe, which only the flag's parser may read, and
/// of a file that cannot be read. It equals no other.
constexpr llvm::StringLiteral kUnknownContent = "unknown";

static std::string digestOfInput(const std::string &path) {
  if (!llvm::sys::fs::is_regular_file(path))
    return kUnknownContent.str();
  auto file = llvm::MemoryBuffer::getFile(path);
  if (!file)
    return kUnknownContent.str();
  Digest digest;
  digest.add((*file)->getBuffer());
  return digest.str();
}

void StoredRequest::add(const CommandLine::Option &option,
                        const std::string &text) {
  Values &values = flags[option.name];
  if (option.arity != CommandLine::Arity::repeated)
    values.clear();
  const bool isFile = option.pathOf(text) == CommandLine::Path::input;
  values.push_back({text, isFile ? digestOfInput(text) : ""});
}

void StoredRequest::overrideWith(const StoredRequest &later) {
  for (const auto &[flag, values] : later.flags)
    flags[flag] = values;
}

static bool meanTheSame(const StoredRequest::Value &a,
                        const StoredRequest::Value &b) {
  if (!a.digest.empty() || !b.digest.empty())
    return a.digest == b.digest && a.digest != kUnknownContent;
  // Integers such as seeds may have more digits than a double.
  if (int64_t x = 0, y = 0; !StringRef(a.text).getAsInteger(10, x) &&
                            !StringRef(b.text).getAsInteger(10, y))
    return x == y;
  double x = 0, y = 0;
  return a.text == b.text || (!StringRef(a.text).getAsDouble(x) &&
                              !StringRef(b.text).getAsDouble(y) && x == y);
}

bool StoredRequest::agreesOn(const std::string &flag,
                             const StoredRequest &other) const {
  return flags.contains(flag) && other.flags.contains(flag) &&
         std::ranges::equal(flags.at(flag), other.flags.at(flag), meanTheSame);
}

std::string StoredRequest::spell(const std::string &flag) const {
  SmallVector<std::string> words;
  for (const Value &value : flags.at(flag))
    words.push_back(value.text.empty() ? flag : flag + " " + value.text);
  return llvm::join(words, " ");
}

std::string StoredRequest::applyTo(const CommandLine::Option &option) const {
  for (const Value &value : flags.at(option.name)) {
    std::string fault = option.apply(value.text);
    // A plan file is only read when the phases run.
    if (fault.empty() && !value.digest.empty() &&
        !llvm::sys::fs::is_regular_file(value.text))
      fault = "there is no file '" + value.text + "'; give the flag again";
    if (!fault.empty())
      return ("'" + kRequestAttr + "' has " + option.name + ": " + fault).str();
  }
  return "";
}

std::optional<Phase> lastPhaseOf(const std::string &flag) {
  static const std::map<std::string, Phase> kLastPhases = [] {
    std::map<std::string, Phase> phases;
    for (const Phase phase : {Phase::import, Phase::train, Phase::plan,
                              Phase::spmd, Phase::schedule}) {
      PipelineOptions unused;
      CommandLine line("", "", "");
      bindPhaseOptions(line, phase, unused);
      for (const CommandLine::Option &option : line.allOptions())
        phases[option.name] = phase;
    }
    // A module carries the machine itself, and another may take its place.
    phases.erase("--machine");
    return phases;
  }();
  auto found = kLastPhases.find(flag);
  return found == kLastPhases.end() ? std::nullopt
                                    : std::optional(found->second);
}

} // namespace partita
