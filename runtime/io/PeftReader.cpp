//===- PeftReader.cpp - A PEFT adapter as start values --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "io/PeftReader.h"

#include "io/Json.h"
#include "io/StoredVariables.h"
#include "text/Quantity.h"

#include <nlohmann/json.hpp>

#include <algorithm>
#include <cmath>
#include <regex>
#include <set>

using namespace partita;

namespace {

bool dropSuffix(std::string &text, std::string_view suffix) {
  if (text.size() < suffix.size() ||
      text.compare(text.size() - suffix.size(), suffix.size(), suffix) != 0)
    return false;
  text.resize(text.size() - suffix.size());
  return true;
}

/// Returns "fc" for "fc.weight", and the name itself for a stack of experts.
std::string targetOf(std::string weight) {
  dropSuffix(weight, ".weight");
  return weight;
}

std::string lastPartOf(const std::string &name) {
  return name.substr(name.rfind('.') + 1);
}

std::vector<float> floatsOf(const ArrayView &array) {
  std::vector<float> values(elementsOf(array.dims));
  array.read(0, std::int64_t(values.size()), DType::f32,
             reinterpret_cast<std::byte *>(values.data()));
  return values;
}

/// The two factors of one module in the file.
struct Factors {
  const ArrayView *a = nullptr, *b = nullptr;
  bool isEmbedding = false;
};

/// The adapter of one weight, in the shapes that programs have.
struct Adapter {
  ArrayView a, b;
  std::int64_t rank = 0;
  double scale = 0;
  bool isEmbedding = false;
};

class Reader {
public:
  Reader(const Program &program, const std::string &folder,
         const CheckpointKeys &keys)
      : program(program), folder(folder), keys(keys) {
    for (const Variable *variable : allVariables(program)) {
      variables[nameInFiles(*variable)] = variable;
      for (const std::string &tied : variable->tiedNames)
        variables[tied] = variable;
    }
    for (const auto &[name, others] : keys.renamed)
      for (const std::string &key : others)
        namesOfKeys[key] = name;
  }

  PeftTensors read() {
    readAdapters();
    checkSavedModules();
    requireVariables();
    for (const auto &[name, adapter] : adapters)
      place(name, adapter);
    noteDropout();
    return std::move(result);
  }

  PeftTensors readAsSaved() {
    readAdapters();
    checkSavedModules();
    for (const auto &[name, adapter] : adapters)
      if (!repeatsAdapter(name, adapter))
        store(name, adapter,
              name + (isTransposed(name, adapter) ? ".lora_scale_transposed"
                                                  : ".lora_scale"));
    return std::move(result);
  }

private:
  void readAdapters() {
    readConfig();
    std::string path = joinPath(folder, kAdapterWeightsFile);
    if (!fileExists(path))
      refuse(std::string("has no ") + kAdapterWeightsFile +
             "; save it again with safe_serialization=True");
    result.file = std::make_unique<Safetensors>(path);
    for (const auto &[key, array] : result.file->all())
      sortTensor(key, array);
    for (const auto &[module, each] : factors)
      if (!each.a || !each.b || each.a->dims.size() < 2 ||
          each.b->dims.size() < 2 || each.a->dims[0] != each.b->dims[1] ||
          each.a->bytes == 0 || each.b->bytes == 0)
        refuse("has no matching lora_A and lora_B for '" + module + "'");
    for (const auto &[name, parts] : keys.stacked)
      stackExperts(name, parts);
    // Of the nested wrappers around experts, the innermost comes first.
    for (auto each = factors.rbegin(); each != factors.rend(); ++each)
      convert(each->first, each->second);
  }

  [[noreturn]] void refuse(const std::string &why) const {
    throw Error("the adapter '" + folder + "' " + why);
  }
  [[noreturn]] void refuseAsUnsupported(const std::string &what) const {
    refuse(what + ", which is not plain LoRA; merge it into its base model "
                  "with PEFT's merge_and_unload() and export the result");
  }
  [[noreturn]] void refuseAsForeign(const std::string &name) const {
    // The text model of a model with towers has its layers one level deeper.
    std::string tail = name.substr(std::min(name.find('.'), name.size()));
    bool isNested =
        !tail.empty() &&
        std::any_of(variables.begin(), variables.end(), [&](auto &each) {
          return each.first.find(tail) != std::string::npos;
        });
    refuse("has '" + name + "', which the model lacks; it was made for '" +
           stringOrEmpty(memberOf(config, "base_model_name_or_path")) + "'" +
           (isNested ? ", perhaps loaded as another class: for "
                       "AutoModelForCausalLM, export with --task causal-lm"
                     : ""));
  }

  /// Only the first note of each kind is kept.
  void note(const std::string &kind, const std::string &text) {
    if (noted.insert(kind).second)
      result.notes.push_back("the adapter '" + folder + "' " + text);
  }

  const Variable *find(const std::string &name) const {
    auto found = variables.find(name);
    return found == variables.end() ? nullptr : found->second;
  }

  /// Older adapters have the names that transformers now renames.
  std::string currentName(const std::string &key) const {
    auto found = namesOfKeys.find(key);
    return find(key) || found == namesOfKeys.end() ? key : found->second;
  }

  void readConfig() {
    std::string path = joinPath(folder, kAdapterConfigFile);
    if (auto error = parseJson(MappedFile(path).text(), config))
      throw Error(path + ":" + error->str());
    if (const Json &type = memberOf(config, "peft_type"); type != "LORA")
      refuseAsUnsupported("has the peft_type " + dumpJson(type));
    for (const char *variant :
         {"use_dora", "use_qalora", "use_bdlora", "lora_bias",
          "alora_invocation_tokens", "layer_replication", "arrow_config",
          "kasa_config", "monteclora_config", "trainable_token_indices"})
      if (const Json &value = memberOf(config, variant);
          !value.empty() && value != false)
        refuseAsUnsupported(std::string("sets ") + variant);
    // The other initialisations also change the weights of the base model.
    if (std::string init = stringOrEmpty(memberOf(config, "init_lora_weights"));
        !init.empty() && init != "gaussian" && init != "eva" &&
        init != "orthogonal" && init != "nora")
      refuseAsUnsupported("sets init_lora_weights to " + init);
    for (const auto &each : memberOf(config, "alpha_pattern").items())
      try {
        alphas.emplace_back("(.*\\.)?(" + each.key() + ")", each.value());
      } catch (const std::regex_error &) {
        refuse("has the malformed alpha_pattern '" + each.key() + "'");
      }
  }

  double scaleOf(const std::string &target, std::int64_t rank) const {
    auto own = std::find_if(alphas.begin(), alphas.end(), [&](auto &each) {
      return std::regex_match(target, each.first);
    });
    const Json &alpha =
        own == alphas.end() ? memberOf(config, "lora_alpha") : own->second;
    if (!alpha.is_number())
      refuse("has no number as the lora_alpha of '" + target + "'");
    bool isStabilized = memberOf(config, "use_rslora") == true;
    return alpha.get<double>() /
           (isStabilized ? std::sqrt(double(rank)) : double(rank));
  }

  /// Files a tensor as a factor, or as a tensor that was saved whole.
  void sortTensor(std::string key, const ArrayView &array) {
    constexpr std::string_view kPrefix = "base_model.model.";
    if (key.starts_with(kPrefix))
      key.erase(0, kPrefix.size());
    bool isEmbedding = key.find(".lora_embedding_") != std::string::npos;
    if (dropSuffix(key, isEmbedding ? ".lora_embedding_A" : ".lora_A.weight")) {
      factors[key].a = &array;
      factors[key].isEmbedding = isEmbedding;
    } else if (dropSuffix(key, isEmbedding ? ".lora_embedding_B"
                                           : ".lora_B.weight")) {
      factors[key].b = &array;
    } else {
      key = currentName(std::regex_replace(key, baseLayer, ""));
      if (!find(key))
        refuseAsForeign(key);
      result.arrays[key] = array;
    }
  }

  ArrayView keep(std::vector<float> values, Dims dims) {
    ArrayView view = viewOf(result.converted.emplace_back(std::move(values)));
    view.dims = std::move(dims);
    return view;
  }

  /// Joins the adapters that transformers 4 gave each projection of each
  /// expert. Fused projections get a block-diagonal B, as in PEFT.
  void stackExperts(const std::string &name,
                    const std::vector<std::string> &parts) {
    auto moduleOf = [&](const std::string &part, std::int64_t expert) {
      return targetOf(CheckpointKeys::keyOfExpert(part, expert));
    };
    auto adapted = std::find_if(parts.begin(), parts.end(), [&](auto &part) {
      return factors.count(moduleOf(part, 0)) > 0;
    });
    if (adapted == parts.end() || !find(name))
      return;
    std::string first = moduleOf(*adapted, 0);
    const Dims shapeA = factors[first].a->dims, shapeB = factors[first].b->dims;
    std::int64_t experts = savedDims(program, find(name)->tensor).at(0),
                 count = std::int64_t(parts.size()), rank = shapeA[0],
                 rows = shapeB[0];
    std::vector<float> a, b;
    for (std::int64_t expert = 0; expert < experts; ++expert)
      for (std::int64_t part = 0; part < count; ++part) {
        std::string module = moduleOf(parts[part], expert);
        auto own = factors.extract(module);
        if (!own || own.mapped().a->dims != shapeA ||
            own.mapped().b->dims != shapeB)
          refuse(("adapts '" + first)
                     .append("' and not '")
                     .append(module)
                     .append("' alike, although they are one parameter now"));
        std::vector<float> down = floatsOf(*own.mapped().a),
                           up = floatsOf(*own.mapped().b);
        a.insert(a.end(), down.begin(), down.end());
        for (std::int64_t row = 0; row < rows; ++row) {
          b.resize(b.size() + count * rank);
          std::copy_n(up.begin() + row * rank, rank,
                      b.end() - (count - part) * rank);
        }
      }
    adapters[name] = {keep(std::move(a), {experts, count * rank, shapeA[1]}),
                      keep(std::move(b), {experts, count * rows, count * rank}),
                      count * rank, scaleOf(first, rank)};
  }

  /// Returns the stack of experts in `module` that the factors belong to, or
  /// "". PEFT's keys do not name it, so it is told by its shape.
  std::string findStack(const std::string &module, const Factors &own) const {
    std::int64_t in = own.a->dims[1], out = own.b->dims[0];
    for (const Dims &matrix : {Dims{out, in}, Dims{in, out}})
      for (const Variable *variable : allVariables(program)) {
        const std::string &name = nameInFiles(*variable);
        const Dims &dims = savedDims(program, variable->tensor);
        if (name == module + "." + lastPartOf(name) && dims.size() == 3 &&
            variable->role != Role::optimizer && adapters.count(name) == 0 &&
            Dims{dims[1], dims[2]} == matrix && dims[0] > 0 &&
            own.a->dims[0] % dims[0] == 0)
          return name;
      }
    return "";
  }

  void convert(const std::string &wrapper, const Factors &own) {
    std::string module = std::regex_replace(wrapper, baseLayer, "");
    std::int64_t rank = own.a->dims[0];
    if (std::string name = currentName(module + ".weight"); find(name)) {
      adapters[name] = {*own.a, *own.b, rank, scaleOf(targetOf(name), rank),
                        own.isEmbedding};
      return;
    }
    std::string name = findStack(module, own);
    if (name.empty())
      refuseAsForeign(module);
    // PEFT's A is [experts * rank, in], and its B [out, rank * experts].
    std::int64_t experts = savedDims(program, find(name)->tensor)[0];
    rank /= experts;
    ArrayView a = *own.a, b = *own.b;
    a.dims = {experts, rank, a.dims[1]};
    b.dims = {b.dims[0], rank, experts};
    b = b.movedAxis(2, 0);
    if (keys.transposedForPeft.count(name) > 0) {
      ArrayView down = b.movedAxis(2, 1);
      b = a.movedAxis(2, 1);
      a = keep(floatsOf(down), down.dims);
    }
    adapters[name] = {a, keep(floatsOf(b), b.dims), rank, scaleOf(name, rank)};
  }

  std::vector<std::string> allNamesOf(const std::string &name) const {
    std::vector<std::string> names = find(name)->tiedNames;
    names.insert(names.begin(), nameInFiles(*find(name)));
    return names;
  }

  /// PEFT trains a copy of each of the modules_to_save.
  void checkSavedModules() {
    const Json &saved = memberOf(config, "modules_to_save");
    for (const auto &entry : result.arrays) {
      const std::string &name = entry.first;
      std::string module = name.substr(0, name.rfind('.'));
      if (std::none_of(saved.begin(), saved.end(), [&](const Json &each) {
            return (module + ".").find(stringOrEmpty(each) + ".") !=
                   std::string::npos;
          }))
        continue;
      std::vector<std::string> names = allNamesOf(name);
      if (names.size() > 1 &&
          std::count_if(names.begin(), names.end(), [&](auto &each) {
            return result.arrays.count(each) > 0;
          }) == 1)
        refuse("has trained '" + name +
               "' apart from the tensor that the model ties it to; export a "
               "model that keeps them apart (tie_word_embeddings=False)");
      if (find(name)->role == Role::frozen)
        note("frozen", "has trained '" + module +
                           "' in full, which this program keeps frozen; to go "
                           "on training it, compile with --unfreeze");
    }
  }

  /// True if a tied weight has the same adapter under its first name.
  bool repeatsAdapter(const std::string &name, const Adapter &adapter) const {
    auto first = adapters.find(nameInFiles(*find(name)));
    return first != adapters.end() && first->first != name &&
           floatsOf(first->second.a) == floatsOf(adapter.a) &&
           floatsOf(first->second.b) == floatsOf(adapter.b);
  }

  /// Returns the name of a head that a program would adapt together with the
  /// table `name`, whereas PEFT adapts the table alone; otherwise "".
  std::string headSharingAdapter(const std::string &name) const {
    std::vector<std::string> names = allNamesOf(name);
    const std::string &head = names.back();
    return adapters.count(head) > 0 || find(head + ".lora_A") ? "" : head;
  }

  /// Refuses a program that lacks an adapter, and names the flags that fit.
  void requireVariables() {
    std::map<std::string, std::map<std::string, std::int64_t>> ranksByLayer;
    std::string misfit;
    auto require = [&](const std::string &name, std::int64_t rank) {
      ranksByLayer[lastPartOf(targetOf(name))][targetOf(name)] = rank;
      const Variable *b = find(name + ".lora_B");
      const Dims dims = b ? savedDims(program, b->tensor) : Dims();
      auto own = adapters.find(name);
      // The rank is the last dimension of a stack's B, and else the second.
      bool fits = b && (own == adapters.end() ||
                        (dims.size() == own->second.b.dims.size() &&
                         dims[1] == own->second.b.dims[1] &&
                         dims.back() == own->second.b.dims.back()));
      if (!fits && misfit.empty())
        misfit = "a rank of " + std::to_string(rank) + " for '" +
                 targetOf(name) + "'";
    };
    for (const auto &[name, adapter] : adapters) {
      if (find(name)->tensor.offsets.empty()) {
        note("unused", "adapts '" + targetOf(name) +
                           "', which the model does not run; that part is left "
                           "out of the result");
      } else if (find(name + ".lora_A") || !repeatsAdapter(name, adapter)) {
        require(name, adapter.rank);
        if (std::string head = headSharingAdapter(name);
            adapter.isEmbedding && !head.empty())
          require(head, adapter.rank);
      }
    }
    if (misfit.empty())
      return;
    std::string flags;
    auto add = [&](const std::string &pattern, std::int64_t rank) {
      flags += " --lora " + pattern + "=" + std::to_string(rank);
    };
    for (const auto &[layer, ranks] : ranksByLayer) {
      std::int64_t usual = ranks.begin()->second;
      add(layer, usual);
      for (const auto &[target, rank] : ranks)
        if (rank != usual)
          add(target, rank);
    }
    refuse("needs " + misfit + ", which this program lacks; compile with" +
           flags);
  }

  void store(const std::string &name, const Adapter &adapter,
             const std::string &scaleName) {
    result.arrays[name + ".lora_A"] = adapter.a;
    result.arrays[name + ".lora_B"] = adapter.b;
    result.arrays[scaleName] = keep({float(adapter.scale)}, {});
  }

  /// True if the inputs are the rows of a weight, or of each expert's matrix.
  bool isTransposed(const std::string &name, const Adapter &adapter) const {
    const Dims &dims = find(name)->tensor.dims;
    if (dims.size() == 3 && targetOf(name) == name)
      return dims[1] == dims[2] ? keys.transposedForPeft.count(name) > 0
                                : dims[1] != adapter.b.dims[1];
    if (dims.size() != 2)
      return false;
    return dims[0] == dims[1] ? adapter.isEmbedding ||
                                    memberOf(config, "fan_in_fan_out") == true
                              : dims[0] != adapter.b.dims[0];
  }

  void place(const std::string &name, const Adapter &adapter) {
    const Variable *scale = find(name + ".lora_scale");
    if (!scale)
      scale = find(name + ".lora_scale_transposed");
    if (!scale)
      return;
    store(name, adapter, scale->tensor.name);
    if (scale->fill && float(*scale->fill) != float(adapter.scale))
      note("scale", "keeps its own alpha, such as " +
                        formatShortest(adapter.scale * double(adapter.rank)) +
                        " for '" + targetOf(name) +
                        "', in place of this program's --lora-alpha");
  }

  void noteDropout() {
    const Json &rate = memberOf(config, "lora_dropout");
    if (rate.is_number() && rate > 0 &&
        std::none_of(program.settings.begin(), program.settings.end(),
                     [](auto &each) { return each.first == "--lora-dropout"; }))
      note("dropout", "was trained with dropout; to keep that, compile with "
                      "--lora-dropout " +
                          dumpJson(rate));
  }

  const Program &program;
  const std::string &folder;
  const CheckpointKeys &keys;
  /// PEFT keeps the module that it wraps under this name.
  const std::regex baseLayer{"\\.base_layer"};
  std::map<std::string, const Variable *> variables;
  std::map<std::string, std::string> namesOfKeys;
  Json config;
  std::vector<std::pair<std::regex, Json>> alphas;
  /// The factors are listed by PEFT's module, and the adapters by weight.
  std::map<std::string, Factors> factors;
  std::map<std::string, Adapter> adapters;
  std::set<std::string> noted;
  PeftTensors result;
};

} // namespace

PeftTensors partita::readPeftAdapter(const Program &program,
                                     const std::string &folder,
                                     const CheckpointKeys &keys) {
  return Reader(program, folder, keys).read();
}

PeftTensors partita::readPeftAdapterAsSaved(const Program &model,
                                            const std::string &folder,
                                            const CheckpointKeys &keys) {
  return Reader(model, folder, keys).readAsSaved();
}
