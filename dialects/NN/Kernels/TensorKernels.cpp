//===- TensorKernels.cpp - Library kernels that reduce, index or copy -----===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/Kernels/KernelCall.h"
#include "dialects/NN/Optimizers/UpdateFormula.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/FormatVariadic.h"

using namespace mlir;

namespace partita::nn {

//===----------------------------------------------------------------------===//
// Reductions
//===----------------------------------------------------------------------===//

static void reduce(CallBuilder &c) {
  std::string kind = c.reduceKind();
  c.construct("Reduce", llvm::convertToCamelFromSnakeCase(kind, true),
              {"ReduceKind::" + kind, c.dims(0), c.list("axes"),
               c.real("scale", 1).unless("1.0f"),
               c.dtype(0).unless("DType::f32")});
  if (kind == "sum")
    c.arguments.push_back(c.store(kResult));
}

static void variance(CallBuilder &c) {
  c.construct("Variance", "Variance",
              {c.dims(0), c.list("axes"), c.real("scale"),
               c.dtype(0).unless("DType::f32")});
}

static void sumOfSquares(CallBuilder &c) {
  c.construct("SumOfSquares", "Squares", {});
  c.arguments.emplace_back(countOf(c.shape(0)));
  c.arguments.emplace_back(Arg::Kind::count, "Copies", c.integer("copies", 1));
  c.arguments.push_back(c.dtype(0).unless("DType::f32"));
}

static void noteViolation(CallBuilder &c) {
  c.construct("NoteViolation", "Check",
              {countOf(c.shape(0)), c.integer("assumption")});
  c.arguments.push_back(Arg::runTime("rank.violationNote", /*typical=*/0));
  c.arguments.push_back(Arg::runTime("rank.stepIndex"));
}

static void cumSum(CallBuilder &c) {
  c.alongAxis("CumSum", "CumSum", c.flag("reverse"));
}

/// A partial sort compares each element with about log k others.
static double topKFlops(const LaunchShape &shape) {
  double k = shape.operand(kResult).dim(shape.number("axis"));
  return shape.operand(0).elements() * std::log2(1 + k);
}

static void topK(CallBuilder &c) {
  c.alongAxis("TopK", "TopK", {c.around(kResult)[1], c.flag("smallest")});
}

/// A fast transform of n complex numbers takes 5 n log2(n) operations.
static double dftFlops(const LaunchShape &shape) {
  const TensorShape &signal =
      shape.operand(shape.number("inverse") ? kResult : 0);
  return 2.5 * signal.elements() * log2Of(signal.dim(-2));
}

/// A whole spectrum is written and read once more on the way to a real signal,
/// and written once more before it is trimmed.
static double dftBytes(const LaunchShape &shape) {
  bool isInverse = shape.number("inverse");
  const TensorShape &signal = shape.operand(isInverse ? kResult : 0);
  double spectrum = shape.operand(isInverse ? 0 : kResult).bytes();
  if (signal.dim(-1) == 1 && isInverse)
    return spectrum + 3 * signal.bytes();
  return signal.bytes() + spectrum +
         (spectrum < signal.bytes() ? signal.bytes() + spectrum : 0);
}

static void dft(CallBuilder &c) {
  ArrayRef<int64_t> signal = c.shape(c.has("inverse") ? kResult : 0);
  ArrayRef<int64_t> spectrum = c.shape(c.has("inverse") ? 0 : kResult);
  if (signal.size() < 2 || spectrum.size() < 2)
    return c.fail("a transform needs tensors of two dimensions at least");
  int64_t length = signal.end()[-2];
  int64_t bins = signal.back() == 1 ? length / 2 + 1 : length;
  Arg sizes = Arg::group("DftSizes{",
                         {countOf(signal.drop_back(2)), length, signal.back(),
                          c.flag("inverse"), bins - spectrum.end()[-2]});
  c.construct("Dft", "Dft", {sizes});
}

/// The total is read as well as written.
static double accumulateBytes(const LaunchShape &shape) {
  const TensorShape &term = shape.operand(0);
  return term.bytes() +
         2 * term.elements() * double(shape.operand(kResult).elementBytes);
}

static void accumulate(CallBuilder &c) {
  Type term = c.type(0).getElementType(),
       total = c.type(kResult).getElementType();
  if (total.isF16() || (term != total && !term.isF32()))
    return c.fail("a sum is of f32 or bf16, and its terms of that type or f32");
  c.construct(total.isBF16() ? "RoundedAccumulate" : "Accumulate", "Accumulate",
              {countOf(c.shape(kResult))});
  c.arguments.push_back(Arg::runTime("rank.microStep"));
  if (!total.isBF16())
    return;
  c.constructor.push_back(c.dtype(0));
  c.arguments.push_back(Arg::runTime("rank.seed"));
  c.arguments.push_back(Arg::runTime("rank.stepIndex"));
  c.arguments.emplace_back(Arg::Kind::count, "Sum", c.integer("id", 0));
}

/// Makes the sum over a step's gossip group its mean.
static void scaleMixed(CallBuilder &c) {
  c.construct("ScaleBy", "Mean", {countOf(c.shape(kResult))});
  c.arguments.push_back(Arg::runTime("1.0f / float(rank.peers(" +
                                     std::to_string(c.integer("mix_phase", 0)) +
                                     ").size())"));
}

//===----------------------------------------------------------------------===//
// Indexing
//===----------------------------------------------------------------------===//

/// A kernel whose second input indexes the rows of operand `table`.
static KernelDefinition lookUp(StringRef name, StringRef className,
                               StringRef suffix, int table, Elements elements) {
  auto call = [=](CallBuilder &c) {
    int64_t batchDims = c.integer("batch_dims", 0), limit = c.integer("limit");
    auto [outer, rows, inner] = c.around(table, batchDims);
    if (c.hasFailed())
      return;
    ArrayRef<int64_t> batch = c.shape(1).take_front(batchDims);
    int64_t count = countOf(c.shape(1).drop_front(batch.size()));
    // Ranks of one class hold different rows of the table.
    int64_t axis = c.integer("axis");
    SmallVector<int64_t> global(c.shape(table).size(), 1);
    global[axis] = limit;
    Arg start =
        Arg::shardBegin(global, axis, c.integer("start", 0)).unless("0");
    Arg sizes =
        Arg::group("GatherSizes{", {outer, rows, inner, count, limit, start,
                                    Arg(countOf(batch)).unless("1")});
    c.construct(className, suffix, {sizes});
    if (c.elementBytes(table) != 4)
      c.constructor.emplace_back(c.elementBytes(table));
    if (className == "ScatterReduce")
      c.constructor.emplace_back("ReduceKind::" + c.reduceKind());
    if (className == "ScatterAdd")
      c.arguments.push_back(c.store(kResult));
    c.indexLimit = rows;
  };
  KernelOperands operands{{elements, Elements::indices}, {elements}};
  return {name, operands, memoryBound(), call, {"limit", "start"}};
}

static void remap(CallBuilder &c) {
  auto [outer, rows, inner] = c.around(kResult);
  int sources = int(c.numInputs()) - 2;
  ArrayRef<int64_t> starts = c.integers("starts");
  if (starts.size() != size_t(sources) + 1)
    return c.fail("a remap needs a start for its result and for each source");
  SmallVector<int64_t> held;
  for (int i = 0; i < sources; ++i)
    held.push_back(c.around(i)[1]);
  Arg sizes = Arg::group(
      "RemapSizes{",
      {outer, rows, inner,
       Arg(Arg::Kind::count, "Row", c.integer("first_row", 0) + starts[0])
           .positionInTable(),
       Arg::list(starts.drop_front(), "Start").positionInTable(),
       Arg::list(held), countOf(c.shape(sources + 1))});
  c.construct("Remap", "Remap", {sizes, c.dtype(0).unless("DType::f32")});
  std::vector<Arg> rest(c.arguments.begin() + sources, c.arguments.end());
  c.arguments = {Arg::group("{", ArrayRef(c.arguments).take_front(sources))};
  llvm::append_range(c.arguments, rest);
}

/// Returns the bytes that a remap moves. Only its largest source counts, since
/// the others are borders or the same buffer. Each row also reads an offset and
/// about one index from the table.
static double remapBytes(const LaunchShape &shape) {
  const TensorShape &y = shape.operand(kResult);
  double read = 0;
  for (const TensorShape &source :
       ArrayRef(shape.inputs)
           .drop_back(std::min<size_t>(2, shape.inputs.size())))
    read = std::max(read, source.bytes());
  return read + y.bytes() + 8 * y.dim(shape.number("axis"));
}

static void iota(CallBuilder &c) {
  c.construct(
      "Iota", "Index",
      {countOf(c.shape(kResult)), Arg::shardBegin(c.integer("size"), 0)});
}

//===----------------------------------------------------------------------===//
// Copies
//===----------------------------------------------------------------------===//

/// Kernels that copy 4-byte words see an i64 as a last dimension of two.
/// Lists `entries`, followed by `last` where there is that dimension.
static Arg inWords(const CallBuilder &c, ArrayRef<int64_t> entries,
                   int64_t last, StringRef hint = {}) {
  SmallVector<int64_t> all(entries);
  if (c.elementBytes(0) == 8)
    all.push_back(last);
  return Arg::list(all, hint);
}

/// `Transpose` moves words; smaller elements are copied as a strided box.
static void transposeBox(CallBuilder &c) {
  ArrayRef<int64_t> x = c.shape(0), y = c.shape(kResult);
  SmallVector<int64_t> from, to;
  for (auto [i, dim] : llvm::enumerate(c.integers("permutation"))) {
    if (size_t(dim) >= x.size() || i >= y.size())
      return c.fail("the permutation does not fit the tensors");
    from.push_back(countOf(x.drop_front(dim + 1)));
    to.push_back(countOf(y.drop_front(i + 1)));
  }
  Arg box = Arg::group(
      "BoxToCopy{", {Arg::list(y), "0", Arg::list(from), "0", Arg::list(to)});
  c.construct("CopyBoxes", "Transpose",
              {"\"transpose\"", std::to_string(c.elementBytes(0)),
               Arg::group("{", {box})});
}

static void transpose(CallBuilder &c) {
  if (c.elementBytes(0) < 4)
    return transposeBox(c);
  c.construct("Transpose", "Transpose",
              {inWords(c, c.shape(0), 2),
               inWords(c, c.integers("permutation"), c.type(0).getRank())});
}

static void slice(CallBuilder &c) {
  c.construct(c.elementBytes(0) == 2 ? "HalfSlice" : "Slice", "Slice",
              {inWords(c, c.shape(0), 2),
               inWords(c, c.integers("starts"), 0, "Start"),
               inWords(c, c.integers("sizes"), 2),
               inWords(c, c.integers("steps"), 1, "Step")});
}

/// A slice reads its own elements, and what shares cache lines with them.
static double sliceBytes(const LaunchShape &shape) {
  ArrayRef<int64_t> steps = shape.param("steps");
  double kept = shape.operand(kResult).bytes();
  double step = steps.empty() ? 1 : std::abs(double(steps.back()));
  return std::min(shape.operand(0).bytes(), kept * step) + kept;
}

/// The result is in the buffer of the first input, so only the box is copied.
static void insertSlice(CallBuilder &c) {
  ArrayRef<int64_t> y = c.shape(kResult), update = c.shape(1),
                    starts = c.integers("starts");
  if (update.size() != y.size() || starts.size() != y.size())
    return c.fail("an update needs a size and a start for each dimension");
  SmallVector<int64_t> from, to;
  int64_t first = 0;
  for (auto [d, start] : llvm::enumerate(starts)) {
    if (start < 0 || start > y[d] - update[d])
      return c.fail("the update does not lie inside the tensor");
    from.push_back(countOf(update.drop_front(d + 1)));
    to.push_back(countOf(y.drop_front(d + 1)));
    first += start * to.back();
  }
  Arg box = Arg::group("BoxToCopy{",
                       {Arg::list(update), "0", Arg::list(from),
                        Arg(Arg::Kind::count, "Border", first), Arg::list(to)});
  c.construct("CopyBoxes", "Insert",
              {"\"insert_slice\"", std::to_string(c.elementBytes(0)),
               Arg::group("{", {box})});
  c.arguments.erase(c.arguments.begin());
}

static double insertSliceBytes(const LaunchShape &shape) {
  return 2 * shape.operand(1).bytes();
}

static void pad(CallBuilder &c) {
  c.construct("Pad", "Pad",
              {c.dims(0), c.list("low", "Low"), c.list("interior", "Interior"),
               c.list("high", "High"), c.real("value", 0)});
}

static void concat(CallBuilder &c) {
  SmallVector<int64_t> words;
  for (int i = 0; i < int(c.numInputs()); ++i) {
    auto [outer, axis, inner] = c.around(i);
    if (axis * inner * c.elementBytes(i) % 4 != 0)
      return c.fail("a concat moves runs of whole 4-byte words");
    words.push_back(axis * inner * c.elementBytes(i) / 4);
  }
  c.construct("Concat", "Concat", {c.around(kResult)[0], Arg::list(words)});
  c.arguments = {Arg::group("{", ArrayRef(c.arguments).drop_back()),
                 c.arguments.back()};
}

/// Fills with a run-time `expression`, or else with the attribute `value`.
static auto fill(StringRef expression = {}) {
  return [=](CallBuilder &c) {
    c.construct("Fill", "Fill", {countOf(c.shape(kResult))});
    c.arguments.insert(c.arguments.begin(), expression.empty()
                                                ? c.real("value")
                                                : Arg::runTime(expression));
  };
}

static void copy(CallBuilder &c) {
  int64_t bytes = countOf(c.shape(kResult)) * c.elementBytes(kResult);
  c.construct("Copy", "Copy", {Arg(Arg::Kind::bytes, "", bytes)});
}

/// The output may be a whole bucket, of which the input is this rank's part.
static void storeDirection(CallBuilder &c) {
  int64_t bytes = countOf(c.shape(0)) * c.elementBytes(0);
  c.construct("Copy", "Copy", {Arg(Arg::Kind::bytes, "", bytes)});
}

/// Fills with `before` plus a group's entry of --schedule-table.
static auto fillFromSchedule(StringRef before, StringRef column) {
  return [=](CallBuilder &c) {
    std::string entry =
        llvm::formatv("float({0}rank.scheduled(\"{1}\", {2:e8}))", before,
                      columnName(column, double(c.integer("schedule", 0))),
                      c.real("value", 0).real);
    fill(entry)(c);
  };
}

/// The output is an empty buffer that stands for the result in host memory.
static void copyToHost(CallBuilder &c) {
  int64_t bytes = countOf(c.shape(0)) * c.elementBytes(0);
  int64_t offset = c.integer("offset"), total = c.integer("total");
  if (offset < 0 || offset > total - bytes)
    return c.fail("the chunk of copy_to_host lies outside its result");
  c.construct("CopyToHost", "ToHost",
              {Arg(Arg::Kind::count, "Bytes", bytes),
               Arg(Arg::Kind::count, "Total", total)});
  c.arguments.back() = Arg::runTime(
      "rank.hostBuffers[" + std::to_string(c.integer("host_buffer")) + "]");
  c.arguments.emplace_back(Arg::Kind::count, "Offset", offset);
}

static void dequantize(CallBuilder &c) {
  c.construct("Dequantize", "Weight",
              {countOf(c.shape(1)), c.dtype(1), c.dtype(kResult)});
}

/// Stands for the packing of a reshard: even rows of a matrix, then odd rows.
static void copyBoxes(CallBuilder &c) {
  if (c.shape(0).size() != 2)
    return c.fail("copy_boxes needs a matrix");
  int64_t rows = c.shape(0)[0], run = c.shape(0)[1], even = (rows + 1) / 2;
  auto box = [&](int64_t count, int64_t from, int64_t to) {
    return Arg::group("BoxToCopy{",
                      {Arg::list({count, run}), from, Arg::list({2 * run, 1}),
                       to, Arg::list({run, 1})});
  };
  Arg boxes =
      Arg::group("{", {box(even, 0, 0), box(rows - even, run, even * run)});
  c.construct("CopyBoxes", "Copy",
              {"\"copy boxes\"", c.elementBytes(0), boxes});
}

std::vector<KernelDefinition> tensorKernels() {
  KernelCost shardCopy = {[](const LaunchShape &) { return 0.0; },
                          memoryFeatures,
                          [](const LaunchShape &shape) {
                            return 2 * std::min(shape.operand(0).bytes(),
                                                shape.operand(kResult).bytes());
                          }};
  using E = Elements;
  auto unary = [](E elements) {
    return KernelOperands{{elements}, {elements}};
  };
  KernelCost memory = memoryBound();
  return {
      {"nn.reduce", {{E::real}, {E::f32}}, memory, reduce},
      {"nn.variance", {{E::real, E::f32}, {E::f32}}, memory, variance},
      {kSumOfSquares,
       {{E::real, E::f64}, {E::f64}, 2, 2, /*inPlace=*/true},
       memory,
       sumOfSquares,
       {"copies"}},
      {"nn.note_violation",
       unary(E::labels),
       memory,
       noteViolation,
       {"assumption"}},
      {"nn.cumsum", unary(E::f32OrI64), memory, cumSum},
      {"nn.top_k", unary(E::f32OrI64), {topKFlops}, topK},
      {"nn.accumulate",
       unary(E::real),
       {memory.flops, memoryFeatures, accumulateBytes},
       accumulate,
       {"id"}},
      {"scale_mixed", floats(1), memory, scaleMixed, {"mix_phase"}},
      lookUp("nn.gather", "Gather", "", 0, E::any),
      lookUp("nn.scatter_add", "ScatterAdd", "Grad", kResult, E::f32),
      lookUp("nn.scatter_reduce", "ScatterReduce", "Scatter", kResult, E::f32),
      {"nn.remap",
       {{E::any}, {E::real}, 3, 7},
       {memory.flops, memoryFeatures, remapBytes},
       remap,
       {"starts", "first_row"}},
      {"nn.dft", floats(1), {dftFlops, memoryFeatures, dftBytes}, dft},
      {"nn.iota", floats(0), memory, iota},
      {"nn.transpose", unary(E::any), memory, transpose},
      {"nn.slice",
       unary(E::wordsOrHalves),
       {memory.flops, memoryFeatures, sliceBytes},
       slice,
       {"starts"}},
      {"nn.insert_slice",
       {{E::any, E::any}, {E::any}, 2, 2, /*inPlace=*/true},
       {[](const LaunchShape &shape) { return shape.operand(1).elements(); },
        memoryFeatures, insertSliceBytes},
       insertSlice,
       {"starts"}},
      {"nn.pad", floats(1), memory, pad},
      {"nn.concat",
       {{E::wordsOrHalves}, {E::wordsOrHalves}, 1, SIZE_MAX},
       memory,
       concat},
      {"nn.dequantize", {{E::any, E::real}, {E::real}}, memory, dequantize},
      {"nn.fill", floats(0), memory, fill()},
      {"nn.label_weight", floats(0), memory, fill("rank.labelWeight")},
      {"nn.first_sample", floats(0), memory, fill("float(rank.firstSample)")},
      {"copy", {{E::any}, {E::any}, 1, 1, /*inPlace=*/true}, memory, copy},
      {"load_shard", unary(E::any), shardCopy, copy},
      {"store_direction", unary(E::any), shardCopy, storeDirection},
      {"update_count", floats(0), memory,
       fillFromSchedule("double(rank.updateIndex) + ", kPriorUpdates)},
      {"momentum", floats(0), memory, fillFromSchedule("", "momentum")},
      {"copy_to_host",
       unary(E::any),
       memory,
       copyToHost,
       {"host_buffer", "offset", "total"}},
      // Only measuring programs launch these.
      {"copy_boxes", unary(E::any), memory, copyBoxes},
      {"stream", unary(E::any), memory, copy},
  };
}

} // namespace partita::nn
