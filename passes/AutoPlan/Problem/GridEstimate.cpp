//===- GridEstimate.cpp - A step under one plan, played -------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The estimate of a choice: what every operation and every gradient takes, then
// two streams beside each other.
//
//===----------------------------------------------------------------------===//

#include "passes/AutoPlan/Problem/GridProblem.h"
#include "passes/Plan/SyncText.h"
#include "llvm/ADT/StringMap.h"

using partita::dist::SyncMethod;
using partita::search::Amounts;

namespace partita::planner {

/// The estimate by layers, in the order in which they cost something.
class GridProblem::Layers {
public:
  LayerEstimate &operator[](const std::string &name) {
    auto [it, isNew] = indices.try_emplace(name, made.layers.size());
    if (isNew) {
      made.layers.emplace_back();
      made.layers.back().layer = name;
    }
    return made.layers[it->second];
  }

  Estimate made;

private:
  llvm::StringMap<size_t> indices;
};

SyncMethod GridProblem::syncOf(const search::Choice &choice,
                               int parameter) const {
  int sync = syncOfParameter[parameter];
  if (sync < 0)
    return fixedSync[parameter];
  return syncs[sync].methods[choice[graph.numDecisions + sync]];
}

Estimate GridProblem::estimate(const search::Choice &choice,
                               int64_t bucketBytes) {
  Layers layers;
  ChosenStep step = stepOf(choice, &layers);
  layers.made.seconds = play(step, bucketBytes, &layers);
  return std::move(layers.made);
}

double GridProblem::secondsOf(const search::Choice &choice,
                              int64_t bucketBytes) {
  ChosenStep step = stepOf(choice, nullptr);
  return play(step, bucketBytes, nullptr);
}

/// The layer that a gradient is counted for.
const std::string &GridProblem::layerOf(const Parameter &parameter) const {
  static const std::string none;
  if (parameter.anchor >= 0)
    return graph.anchors[parameter.anchor].layer;
  int producer = graph.tensors[parameter.gradient].producer;
  return producer >= 0 ? graph.operations[producer].layer : none;
}

/// What everything takes by itself. `layers` may be null.
GridProblem::ChosenStep GridProblem::stepOf(const search::Choice &choice,
                                            Layers *layers) {
  std::vector<std::vector<LayoutId>> splits;
  splits.reserve(graph.numDecisions);
  for (int decision = 0; decision < graph.numDecisions; ++decision)
    splits.push_back({options[decision][choice[decision]].split});
  ChosenStep step;
  for (std::vector<double> *each : {&step.seconds, &step.blocked, &step.extra})
    each->assign(graph.operations.size(), 0);
  plans.run(std::move(splits), [&](int index, const Evaluations &evaluations) {
    const Cost &one = evaluations.costs.front();
    // Rows of neighbours hide behind the interior as far as that lasts.
    double waits =
        one.moves.blocking + std::max(0.0, one.moves.hidden - one.seconds);
    step.seconds[index] = one.seconds;
    step.blocked[index] = waits;
    if (!layers)
      return;
    LayerEstimate &layer = (*layers)[graph.operations[index].layer];
    layer.compute += one.seconds;
    layer.activations += waits;
    layer.sentBytes += one.moves.bytes;
    layers->made.compute += one.seconds;
    layers->made.activations += waits;
  });
  if (layers)
    describeLayers(choice, *layers);
  for (auto [p, parameter] : llvm::enumerate(graph.parameters)) {
    const Table *gradients = plans.layoutsOf(parameter.gradient);
    if (!gradients || parameter.value < 0)
      continue;
    LayoutId gradient = gradients->values.front();
    const Evaluations *evaluations =
        parameter.product < 0 ? nullptr
                              : plans.evaluationsOf(parameter.product);
    const Evaluated *product =
        evaluations ? evaluations->evaluated.front() : nullptr;
    Pending one;
    one.parameter = int(p);
    one.ready = graph.tensors[parameter.gradient].producer;
    one.need = std::max(firstUse[parameter.value], 0);
    one.axes = cost.layout(gradient).partial;
    one.bytes =
        cost.localBytes(graph.tensors[parameter.gradient].shape, gradient);
    one.method = syncOf(choice, int(p));
    KnownSync &known = knownSyncs[p];
    if (known.gradient != gradient || known.method != one.method ||
        known.product != product)
      known = {one.method, gradient, product,
               syncCost(int(p), one.method, gradient,
                        product ? factorsOf(parameter.product, *product)
                                : Factors())};
    one.seconds = known.cost.overlapped;
    one.update = known.cost.update;
    if (one.ready >= 0)
      step.extra[one.ready] += known.cost.serial;
    if (layers)
      describeGradient(one, known, *layers);
    step.pending.push_back(one);
  }
  return step;
}

/// Notes splits, and what stays in memory until the backward pass.
void GridProblem::describeLayers(const search::Choice &choice,
                                 Layers &layers) const {
  for (const Anchor &anchor : graph.anchors) {
    LayerEstimate &layer = layers[anchor.layer];
    const SplitOption &option =
        options[anchor.decision][choice[anchor.decision]];
    const Operation &operation = graph.operations[anchor.operation];
    layer.kernel = graph.signatures[operation.signature].kernel;
    layer.split =
        option.items.empty() ? "whole" : plan::printSplit(option.items);
    layer.roles = option.roles;
    layer.decision = anchor.decision;
  }
  for (auto [i, tensor] : llvm::enumerate(graph.tensors)) {
    const Table *layouts = plans.layoutsOf(int(i));
    if (!layouts || !takesMemory(tensor))
      continue;
    double bytes = cost.localBytes(tensor.shape, layouts->values.front());
    layers[graph.operations[tensor.producer].layer].memory += bytes;
    layers.made.memory += bytes;
  }
}

void GridProblem::describeGradient(const Pending &one, const KnownSync &known,
                                   Layers &layers) const {
  const Parameter &parameter = graph.parameters[one.parameter];
  Estimate &made = layers.made;
  made.compute += known.cost.serial;
  made.gradients += one.seconds;
  LayerEstimate &layer = layers[layerOf(parameter)];
  layer.compute += known.cost.serial;
  layer.gradients += one.seconds;
  double weight =
      cost.localBytes(graph.tensors[parameter.value].shape,
                      plans.layoutsOf(parameter.value)->values.front());
  double persistent = weight * (2 + parameter.stateFactor);
  layer.memory += persistent;
  made.memory += persistent;
  made.persistent += persistent;
  layer.weightBytes += weight;
  if (one.axes != 0)
    layer.gradientBytes += one.bytes;
  if (known.product)
    for (double factor : factorsOf(parameter.product, *known.product).bytes)
      layer.factorBytes += factor * double(cost.partsOf(one.axes));
  if (one.axes != 0 && (layer.sync.empty() || parameter.product >= 0))
    layer.sync = plan::syncText(one.method, dist::Algorithm::automatic);
}

/// The seconds of a step in the steady state. `layers` may be null.
double GridProblem::play(ChosenStep &step, int64_t bucketBytes,
                         Layers *layers) {
  std::vector<Pending> &pending = step.pending;
  // In the order in which gradients become ready.
  std::vector<size_t> order(pending.size());
  for (size_t i = 0; i < order.size(); ++i)
    order[i] = i;
  llvm::stable_sort(order, [&](size_t a, size_t b) {
    return pending[a].ready < pending[b].ready;
  });
  std::vector<size_t> byNeed = order;
  llvm::stable_sort(byNeed, [&](size_t a, size_t b) {
    return pending[a].need < pending[b].need;
  });
  if (bucketBytes <= 0) {
    double all = 0;
    for (const Pending &one : pending)
      all += one.isBucketed() ? one.bytes : 0;
    bucketBytes = dist::usualBucketBytes(int64_t(all));
  }
  if (layers)
    layers->made.bucketBytes = bucketBytes;
  // Three steps fill the pipeline.
  double now = 0, comm = 0, began = 0;
  for (int round = 0; round < 3; ++round) {
    bool isLast = round == 2;
    double begin = now;
    size_t nextNeed = 0, nextReady = 0;
    std::vector<size_t> bucket;
    double filled = 0;
    auto flush = [&] {
      if (bucket.empty())
        return;
      comm = std::max(comm, now);
      const Pending &first = pending[bucket.front()];
      if (!first.isBucketed()) {
        comm += first.seconds;
      } else {
        comm += cost.oneAllReduce(filled, first.axes);
        for (size_t member : bucket)
          comm += pending[member].update;
      }
      for (size_t member : bucket)
        pending[member].done = comm;
      bucket.clear();
      filled = 0;
    };
    for (size_t i = 0; i < graph.operations.size(); ++i) {
      for (;
           nextNeed < byNeed.size() && pending[byNeed[nextNeed]].need <= int(i);
           ++nextNeed) {
        Pending &one = pending[byNeed[nextNeed]];
        if (round == 0 || one.done <= now)
          continue;
        if (isLast && layers) {
          (*layers)[layerOf(graph.parameters[one.parameter])].exposed +=
              one.done - now;
          layers->made.exposed += one.done - now;
        }
        now = one.done;
      }
      if (step.blocked[i] > 0) {
        // One call after the other: what was issued before goes first.
        double behind = std::max(comm - now, 0.0);
        if (isLast && layers) {
          (*layers)[graph.operations[i].layer].activations += behind;
          layers->made.activations += behind;
        }
        now = comm = std::max(now, comm) + step.blocked[i];
      }
      now += step.seconds[i] + step.extra[i];
      for (; nextReady < order.size() &&
             pending[order[nextReady]].ready <= int(i);
           ++nextReady) {
        size_t member = order[nextReady];
        const Pending &one = pending[member];
        if (!bucket.empty() && (pending[bucket.front()].axes != one.axes ||
                                pending[bucket.front()].method != one.method))
          flush();
        bucket.push_back(member);
        filled += one.bytes;
        if (filled >= double(bucketBytes) || !one.isBucketed())
          flush();
      }
    }
    flush();
    began = begin;
  }
  // Steps are alike from the second one on: what the last one leaves on its way
  // is what it found.
  return now - began;
}

void GridProblem::findNextBest(const search::Choice &choice, Estimate &made,
                               int64_t bucketBytes) {
  for (int decision = 0; decision < graph.numDecisions; ++decision) {
    int best = -1;
    double least = 0;
    for (size_t i = 0; i < options[decision].size(); ++i) {
      if (i == choice[decision])
        continue;
      search::Choice other = choice;
      other[decision] = unsigned(i);
      Amounts amounts = search::amountsOf(result, other);
      double seconds = amounts.serial + amounts.overlapped;
      if (amounts.memory > result.memoryLimit ||
          (best >= 0 && seconds >= least))
        continue;
      best = int(i);
      least = seconds;
    }
    if (best < 0)
      continue;
    search::Choice other = choice;
    other[decision] = unsigned(best);
    double loss = secondsOf(other, bucketBytes) - made.seconds;
    const SplitOption &option = options[decision][best];
    for (const Anchor &anchor : graph.anchors)
      if (anchor.decision == decision)
        for (LayerEstimate &layer : made.layers)
          if (layer.layer == anchor.layer) {
            layer.other =
                option.items.empty() ? "whole" : plan::printSplit(option.items);
            layer.loss = loss;
          }
  }
}

} // namespace partita::planner
