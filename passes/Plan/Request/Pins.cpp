//===- Pins.cpp - The splits that a user has chosen -----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Request/Pins.h"
#include "dialects/NN/IR/Encodings.h"
#include "passes/Plan/Request/PinCuts.h"
#include "llvm/Support/Path.h"

using namespace mlir;

namespace partita::plan {

//===----------------------------------------------------------------------===//
// Splits and layers
//===----------------------------------------------------------------------===//

static bool isPlainRole(const SplitItem &item) {
  return isRole(item.what) && item.sizes.empty();
}

/// True if `items` are `others` as reports print them, without shard sizes.
static bool abbreviates(const SplitItems &items, const SplitItems &others) {
  return llvm::all_of_zip(
      items, others, [](const SplitItem &item, const SplitItem &other) {
        return item.what == other.what && item.axes == other.axes &&
               item.sizes.empty() && item.block == 1;
      });
}

static bool hasSomeDimension(const Layer &layer, const SplitItems &items) {
  SmallVector<const SplitItem *> unused;
  applySplit(layer, items, unused);
  return items.empty() || unused.size() < items.size();
}

bool Pin::suits(const Layer &layer) const {
  return PinCuts(*this, layer, /*grid=*/nullptr).objections.empty();
}

//===----------------------------------------------------------------------===//
// Pins
//===----------------------------------------------------------------------===//

/// Indexes the layers by all names that selectLayers matches.
static nn::NameIndex indexNamesOf(const Layers &layers) {
  nn::NameIndex names;
  for (auto [i, layer] : llvm::enumerate(llvm::make_second_range(layers))) {
    names.add(i, layer.name);
    names.add(i, layer.node);
    for (StringRef parameter : layer.parameters)
      names.add(i, parameter);
  }
  return names;
}

/// Gives `pin` the layers that `pattern` selects.
static void select(Pin &pin, StringRef pattern, const Layers &layers,
                   const nn::NameIndex &names) {
  nn::Selection selected =
      selectLayers(layers, pattern, names.candidatesFor(pattern));
  for (size_t index : selected.indices)
    pin.layers.push_back(&(layers.begin() + index)->second);
  // Of a module, only the layers with such dimensions can be meant.
  auto isMeant = [&](const Layer *layer) {
    return hasSomeDimension(*layer, pin.items);
  };
  if (selected.match >= nn::Match::wildcard &&
      llvm::any_of(pin.layers, isMeant))
    llvm::erase_if(pin.layers, std::not_fn(isMeant));
  pin.isExact = !nn::isWildcard(pattern) &&
                (selected.match < nn::Match::module || pin.layers.size() <= 1);
}

static Pin pinOf(const SplitRule &rule, const Layers &layers,
                 const nn::NameIndex &names) {
  Pin pin{rule.isInIr ? rule.text : "--split " + quoted(rule.text),
          rule.pattern, rule.items, /*entry=*/nullptr, &rule};
  if (auto found = layers.find(rule.pattern);
      rule.isInIr && found != layers.end())
    pin.layers = {&found->second};
  else
    select(pin, rule.pattern, layers, names);
  return pin;
}

/// True for the operations that every export of a model has.
static bool isHeavy(StringRef op) {
  return op.starts_with("nn.conv") || op.ends_with("matmul") ||
         op.ends_with("attention");
}

/// True if a record of another export still says something about its layer. The
/// views of two exports differ even where they have equal names.
static bool carriesOver(const Pin &record) {
  if (record.layers.empty() || !record.suits(*record.layers.front()))
    return false;
  return llvm::any_of(record.layers.front()->ops, [&](const LayerOp &each) {
    return each.op->getName().getStringRef() == record.entry->op &&
           (!each.follows || isa<nn::PointwiseOpInterface>(each.op));
  });
}

/// Exporters name the nodes of a module differently. Returns the only layer of
/// an entry's module that has its operation, or null.
static const Layer *findCounterpart(const PlanLayer &entry,
                                    const Layers &layers,
                                    const nn::NameIndex &names) {
  auto moduleOf = [](StringRef name) {
    return nn::pathOf(name.rsplit('/').first);
  };
  if (!isHeavy(entry.op) && entry.op != nn::GatherOp::getOperationName())
    return nullptr;
  std::string module = moduleOf(entry.name);
  SmallVector<const Layer *> found;
  for (size_t index : names.candidatesFor(module))
    if (const auto &[name, layer] = layers.begin()[index];
        llvm::any_of(layer.ops,
                     [&](const LayerOp &each) {
                       return each.op->getName().getStringRef() == entry.op;
                     }) &&
        moduleOf(name) == module)
      found.push_back(&layer);
  return found.size() == 1 ? found.front() : nullptr;
}

void Pins::addEntries(const Plan &plan, const Layers &layers,
                      const nn::NameIndex &names) {
  llvm::StringMap<const Layer *> byName;
  for (const auto &[name, layer] : layers)
    byName[name] = byName[layer.node] = &layer;
  StringRef file = llvm::sys::path::filename(plan.file);
  // Otherwise the plan is for one form of the graph, and all entries count.
  bool isPortable = StringRef(plan.rewrites).contains(nn::kDefaultRewrites);
  for (const PlanLayer &entry : plan.layers) {
    Pin &pin = pins.emplace_back(
        Pin{file.str() + ":" + std::to_string(entry.position.line), entry.name,
            entry.items, &entry});
    pin.isRecord = isPortable && !entry.op.empty() && !isHeavy(entry.op);
    if (const Layer *layer = byName.lookup(entry.name)) {
      pin.layers = {layer};
      continue;
    }
    if (const Layer *layer = findCounterpart(entry, layers, names))
      pin.layers = {layer};
    else if (!pin.isRecord)
      select(pin, entry.name, layers, names);
  }
  if (llvm::none_of(pins, [](const Pin &pin) {
        return pin.isRecord && pin.layers.empty();
      }))
    return;
  llvm::erase_if(pins, [&](const Pin &pin) {
    if (!pin.isRecord || carriesOver(pin))
      return false;
    unused.push_back(pin.entry);
    return true;
  });
}

Pins::Pins(const Plan &plan, const Layers &layers) {
  if (plan.layers.empty() && plan.splitRules.empty())
    return;
  nn::NameIndex names = indexNamesOf(layers);
  addEntries(plan, layers, names);
  for (const SplitRule &rule : plan.splitRules)
    pins.push_back(pinOf(rule, layers, names));
  for (auto [index, pin] : llvm::enumerate(pins))
    for (const Layer *layer : pin.layers) {
      // A rule that repeats what the plan says leaves its shard sizes alone.
      const Pin *earlier = of(*layer);
      if (!earlier || !earlier->entry || !pin.rule ||
          llvm::any_of(pin.items, isPlainRole) ||
          printSplit(pin.items) == printSplit(earlier->items) ||
          !abbreviates(pin.items, earlier->items))
        deciding[layer] = index;
    }
}

const Pin *Pins::of(const Layer &layer) const {
  auto found = deciding.find(&layer);
  return found == deciding.end() ? nullptr : &pins[found->second];
}

llvm::StringMap<SplitItems> pinnedSplits(const Plan &plan, ModuleOp module) {
  llvm::StringMap<SplitItems> splits;
  if (plan.layers.empty() && plan.splitRules.empty())
    return splits;
  Layers layers = layersOf(module);
  Pins pins(plan, layers);
  for (const auto &[name, layer] : layers)
    if (const Pin *pin = pins.of(layer))
      splits[name] = pin->items;
  return splits;
}

//===----------------------------------------------------------------------===//
// Splits in the IR
//===----------------------------------------------------------------------===//

static dist::SplitAttr splitOf(const LayerOp &op) {
  return op.op->getAttrOfType<dist::SplitAttr>(dist::kSplitAttr);
}

std::vector<SplitRule> rulesInIr(ModuleOp trained) {
  auto hasSplit = [](Operation *op) {
    return op->hasAttr(dist::kSplitAttr) ? WalkResult::interrupt()
                                         : WalkResult::advance();
  };
  if (trained->hasAttr(dist::kGridAttr) ||
      !trained.walk(hasSplit).wasInterrupted())
    return {};
  std::vector<SplitRule> rules;
  for (const auto &[name, layer] : layersOf(trained)) {
    const LayerOp *leader = nullptr;
    for (const LayerOp &op : layer.ops)
      if (splitOf(op) && (!leader || (leader->follows && !op.follows)))
        leader = &op;
    if (leader)
      rules.push_back({name, itemsOf(splitOf(*leader)),
                       "the dist.split of " + quoted(name), /*isInIr=*/true});
  }
  return rules;
}

/// True if each operation that `items` apply to is split just so.
static bool hasSplit(const Layer &layer, const SplitItems &items) {
  SmallVector<const SplitItem *> unused;
  SmallVector<SmallVector<Cut>> cuts = applySplit(layer, items, unused);
  return unused.empty() &&
         llvm::all_of_zip(layer.ops, cuts, [&](auto &op, ArrayRef<Cut> list) {
           if (list.empty() &&
               (!items.empty() || (op.follows && !layer.follows())))
             return true;
           SplitItems wanted, present;
           if (dist::SplitAttr split = splitOf(op))
             present = itemsOf(split);
           for (const Cut &cut : list) {
             wanted.push_back(*cut.item);
             wanted.back().what = op.space.dims[cut.dim].name;
           }
           llvm::stable_sort(wanted, [&](auto &a, auto &b) {
             return op.space.find(a.what) < op.space.find(b.what);
           });
           return abbreviates(wanted, present) ||
                  printSplit(wanted) == printSplit(present);
         });
}

bool obeys(ModuleOp planned, ArrayRef<SplitRule> rules) {
  Layers layers = layersOf(planned);
  nn::NameIndex names = indexNamesOf(layers);
  auto textOf = [](const SplitRule &rule) { return StringRef(rule.text); };
  return llvm::all_of(
      nn::lastOfEqualRules(rules, textOf), [&](const SplitRule &rule) {
        Pin pin = pinOf(rule, layers, names);
        return !pin.layers.empty() &&
               llvm::all_of(pin.layers, [&](const Layer *layer) {
                 return hasSplit(*layer, rule.items);
               });
      });
}

//===----------------------------------------------------------------------===//
// Parameters
//===----------------------------------------------------------------------===//

/// Lists the layers that read `value` or a view of it.
static void collectReaders(Value value, SmallVectorImpl<LayerName> &readers) {
  // Gradients carry the names of their layers, too.
  for (Operation *user :
       llvm::make_filter_range(value.getUsers(), nn::isForward)) {
    if (LayerName layer = LayerName::of(user->getLoc()); !layer.name.empty())
      readers.push_back(layer);
    if (isa<nn::ReshapeOp, nn::TransposeOp>(user))
      collectReaders(user->getResult(0), readers);
  }
}

ParameterNames::ParameterNames(ModuleOp module) {
  llvm::MapVector<StringRef, nn::VariableOp> variables;
  for (auto variable : module.getOps<nn::VariableOp>())
    if (llvm::is_contained({nn::Role::parameter, nn::Role::frozen},
                           variable.getRole()))
      variables[variable.getSymName()] = variable;
  llvm::StringMap<SmallVector<Value, 2>> reads;
  module.walk([&](Operation *op) {
    if (auto read = dyn_cast<nn::ReadOp>(op))
      reads[read.getVariable()].push_back(read);
    else if (op->getParentOfType<func::FuncOp>())
      layers.insert(LayerName::of(op->getLoc()).name);
  });
  for (auto [own, variable] : variables) {
    size_t number = parameters.size();
    SmallVector<LayerName> &names = parameters[own];
    // A parameter's own names count as much as those of its nodes.
    for (StringRef name : nn::namesOf(variable))
      if (name == own || !variables.count(name))
        names.push_back({name, name});
    if (nn::isEncoded(variable))
      names.push_back({nn::sourceOf(variable), nn::sourceOf(variable)});
    for (Value read : reads[own])
      collectReaders(read, names);
    index.add(number, own);
    for (LayerName each : names) {
      index.add(number, each.name);
      index.add(number, each.node);
    }
  }
}

SmallVector<StringRef> ParameterNames::matching(StringRef pattern) const {
  ArrayRef<size_t> candidates = index.candidatesFor(pattern);
  auto nameOf = [&](size_t i) {
    return parameters.begin()[candidates[i]].first;
  };
  std::vector<nn::Match> matches;
  for (size_t number : candidates) {
    nn::Match closest = nn::Match::none;
    for (LayerName each : parameters.begin()[number].second)
      closest = std::min(closest, nn::matchLayer(pattern, each));
    matches.push_back(closest);
  }
  bool namesLayer = llvm::is_contained(matches, nn::Match::name);
  nn::Selection selected = nn::selectClosest(matches.size(), [&](size_t i) {
    // A layer's name is also that of the module, to which its bias belongs.
    StringRef own = nameOf(i);
    bool isInside = own.consume_front(pattern) && own.starts_with(".");
    if (namesLayer && isInside)
      return std::min(matches[i], nn::Match::name);
    // As for --split, "0" means the layer of that name, even if it has no
    // parameters, and not the module "blocks.0".
    if (matches[i] == nn::Match::module && !isInside &&
        layers.contains(pattern))
      return nn::Match::none;
    bool isLoose =
        matches[i] == nn::Match::parameter || matches[i] == nn::Match::wildcard;
    return isLoose ? nn::Match::module : matches[i];
  });
  return llvm::map_to_vector(selected.indices, nameOf);
}

} // namespace partita::plan
