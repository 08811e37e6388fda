//===- OneDnn.cpp - The one place that knows oneDNN's versions ------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Primitives of oneDNN 2.x and 3.x behind one interface, and sequences of them
// over a shared workspace.
//
//===----------------------------------------------------------------------===//

#include "OneDnn.h"

#include "KernelState.h"

#include <utility>

using namespace partita;
using namespace partita::kernels;
using dnnl::memory;

//===----------------------------------------------------------------------===//
// Primitives
//===----------------------------------------------------------------------===//

const dnnl::engine &kernels::oneDnnEngine() {
  static const dnnl::engine engine(dnnl::engine::kind::cpu, 0);
  return engine;
}

/// Streams belong to a thread: ranks may be threads of one process.
static const dnnl::stream &oneDnnStream() {
  thread_local const dnnl::stream stream(oneDnnEngine());
  return stream;
}

std::string partita::kernelLibraries() {
  const dnnl_version_t *version = dnnl_version();
  return "oneDNN " + std::to_string(version->major) + "." +
         std::to_string(version->minor) + "." + std::to_string(version->patch);
}

static memory::data_type nativeType(DType type) {
  return type == DType::bf16 ? memory::data_type::bf16 : memory::data_type::f32;
}

memory::desc kernels::plainDesc(const Dims &shape, DType type) {
  return stridedDesc(shape, rowMajorStrides(shape), type);
}

memory::desc kernels::stridedDesc(const Dims &shape, const Dims &strides,
                                  DType type) {
  return memory::desc(shape, nativeType(type), strides);
}

memory::desc kernels::anyDesc(const Dims &shape, DType type) {
  return memory::desc(shape, nativeType(type), memory::format_tag::any);
}

static bool uses([[maybe_unused]] dnnl::cpu_isa instructions) {
#ifdef __x86_64__
  // Each instruction set has the bits of those that it includes.
  auto wanted = static_cast<unsigned>(instructions);
  return (static_cast<unsigned>(dnnl::get_effective_cpu_isa()) & wanted) ==
         wanted;
#else
  return false;
#endif
}

bool kernels::oneDnnHasBf16() { return uses(dnnl::cpu_isa::avx512_core_bf16); }

bool kernels::oneDnnHasAmx() { return uses(dnnl::cpu_isa::avx512_core_amx); }

static dnnl::primitive_attr callerScratchpad() {
  dnnl::primitive_attr attributes;
  attributes.set_scratchpad_mode(dnnl::scratchpad_mode::user);
  return attributes;
}

/// Makes the primitive descriptor of `Primitive` from the arguments that 2.x
/// gives to its operation descriptor and 3.x to the primitive descriptor.
template <typename Primitive, typename... Arguments>
static typename Primitive::primitive_desc
describe(const dnnl::primitive_attr &attributes,
         const typename dnnl::convolution_forward::primitive_desc *hint,
         Arguments &&...arguments) {
  using Desc = typename Primitive::primitive_desc;
  const dnnl::engine &engine = oneDnnEngine();
#if DNNL_VERSION_MAJOR < 3
  typename Primitive::desc operation(std::forward<Arguments>(arguments)...);
  if constexpr (std::is_same_v<Primitive, dnnl::convolution_forward> ||
                std::is_same_v<Primitive, dnnl::matmul>) {
    (void)hint;
    return Desc(operation, attributes, engine);
  } else {
    return Desc(operation, attributes, engine, *hint);
  }
#else
  if constexpr (std::is_same_v<Primitive, dnnl::convolution_forward> ||
                std::is_same_v<Primitive, dnnl::matmul>) {
    (void)hint;
    return Desc(engine, std::forward<Arguments>(arguments)..., attributes);
  } else {
    return Desc(engine, std::forward<Arguments>(arguments)..., *hint,
                attributes);
  }
#endif
}

static dnnl::convolution_forward::primitive_desc
describeForward(const OneDnnConv &conv) {
  auto training = dnnl::prop_kind::forward_training;
  auto direct = dnnl::algorithm::convolution_direct;
  if (conv.hasBias)
    return describe<dnnl::convolution_forward>(
        callerScratchpad(), nullptr, training, direct, conv.x, conv.w,
        conv.bias, conv.y, conv.strides, conv.dilations, conv.padLow,
        conv.padHigh);
  return describe<dnnl::convolution_forward>(
      callerScratchpad(), nullptr, training, direct, conv.x, conv.w, conv.y,
      conv.strides, conv.dilations, conv.padLow, conv.padHigh);
}

OneDnnPrimitive kernels::makeConvForward(const OneDnnConv &conv) {
  auto desc = describeForward(conv);
  return {dnnl::convolution_forward(desc),
          desc.src_desc(),
          desc.weights_desc(),
          desc.dst_desc(),
          desc.scratchpad_desc(),
          desc.impl_info_str()};
}

OneDnnPrimitive kernels::makeConvInputGrad(const OneDnnConv &conv,
                                           const OneDnnConv &forward) {
  auto hint = describeForward(forward);
  auto desc = describe<dnnl::convolution_backward_data>(
      callerScratchpad(), &hint, dnnl::algorithm::convolution_direct, conv.x,
      conv.w, conv.y, conv.strides, conv.dilations, conv.padLow, conv.padHigh);
  return {dnnl::convolution_backward_data(desc),
          desc.diff_src_desc(),
          desc.weights_desc(),
          desc.diff_dst_desc(),
          desc.scratchpad_desc(),
          desc.impl_info_str()};
}

OneDnnPrimitive kernels::makeConvFilterGrad(const OneDnnConv &conv,
                                            const OneDnnConv &forward) {
  auto hint = describeForward(forward);
  auto desc = describe<dnnl::convolution_backward_weights>(
      callerScratchpad(), &hint, dnnl::algorithm::convolution_direct, conv.x,
      conv.w, conv.y, conv.strides, conv.dilations, conv.padLow, conv.padHigh);
  return {dnnl::convolution_backward_weights(desc),
          desc.src_desc(),
          desc.diff_weights_desc(),
          desc.diff_dst_desc(),
          desc.scratchpad_desc(),
          desc.impl_info_str()};
}

OneDnnPrimitive kernels::makeMatmul(const memory::desc &a,
                                    const memory::desc &b,
                                    const memory::desc &y, float alpha,
                                    bool accumulate, const memory::desc &bias) {
  dnnl::primitive_attr attributes = callerScratchpad();
  dnnl::post_ops scale;
  if (alpha != 1.0f) {
#if DNNL_VERSION_MAJOR < 3
    scale.append_eltwise(/*scale=*/1.0f, dnnl::algorithm::eltwise_linear, alpha,
                         /*beta=*/0.0f);
#else
    scale.append_eltwise(dnnl::algorithm::eltwise_linear, alpha, /*beta=*/0.0f);
#endif
  }
  if (accumulate)
    scale.append_sum();
  attributes.set_post_ops(scale);
  auto desc = describe<dnnl::matmul>(attributes, nullptr, a, b, bias, y);
  return {dnnl::matmul(desc), desc.src_desc(),        desc.weights_desc(),
          desc.dst_desc(),    desc.scratchpad_desc(), desc.impl_info_str()};
}

void kernels::gemm(const MatmulSizes &sizes, const float *a, const float *b,
                   float *y) {
  dnnl::error::wrap_c_api(
      dnnl_sgemm(sizes.transA ? 'T' : 'N', sizes.transB ? 'T' : 'N', sizes.m,
                 sizes.n, sizes.k, sizes.alpha, a,
                 sizes.transA ? sizes.m : sizes.k, b,
                 sizes.transB ? sizes.k : sizes.n,
                 sizes.accumulate ? 1.0f : 0.0f, y, sizes.n),
      "cannot run oneDNN's sgemm");
}

memory::desc kernels::matrixDesc(std::int64_t rows, std::int64_t columns,
                                 bool isTransposed, DType type) {
  return stridedDesc({rows, columns},
                     isTransposed ? Dims{1, rows} : Dims{columns, 1}, type);
}

/// oneDNN has no gemm for bf16 in its interface, but a matmul that learns its
/// sizes when it runs calls one, provided that it knows the transposes.
static dnnl::matmul::primitive_desc describeGemm(const MatmulSizes &form) {
  auto open = [](bool isTransposed, DType type) {
    return matrixDesc(DNNL_RUNTIME_DIM_VAL, DNNL_RUNTIME_DIM_VAL, isTransposed,
                      type);
  };
  dnnl::post_ops sum;
  if (form.accumulate)
    sum.append_sum();
  dnnl::primitive_attr attributes;
  attributes.set_post_ops(sum);
  return describe<dnnl::matmul>(
      attributes, nullptr, open(form.transA, DType::bf16),
      open(form.transB, DType::bf16), open(false, DType::f32));
}

std::string kernels::bf16GemmImplementation(const MatmulSizes &sizes) {
  return describeGemm(sizes).impl_info_str();
}

void kernels::gemm(const MatmulSizes &sizes, const bfloat16 *a,
                   const bfloat16 *b, float *y) {
  thread_local dnnl::matmul forms[2][2][2];
  dnnl::matmul &form = forms[sizes.transA][sizes.transB][sizes.accumulate];
  if (!form)
    form = dnnl::matmul(describeGemm(sizes));
  auto at = [](const void *data, const memory::desc &desc) {
    return memory(desc, oneDnnEngine(), const_cast<void *>(data));
  };
  const std::int64_t m = sizes.m, n = sizes.n, k = sizes.k;
  form.execute(
      oneDnnStream(),
      {{DNNL_ARG_SRC, at(a, matrixDesc(m, k, sizes.transA, DType::bf16))},
       {DNNL_ARG_WEIGHTS, at(b, matrixDesc(k, n, sizes.transB, DType::bf16))},
       {DNNL_ARG_DST, at(y, matrixDesc(m, n, false, DType::f32))}});
}

//===----------------------------------------------------------------------===//
// Sequences
//===----------------------------------------------------------------------===//

OneDnnSequence::Slot OneDnnSequence::addSlot(const memory::desc &desc,
                                             std::ptrdiff_t offset) {
  slots.push_back({memory(desc, oneDnnEngine(), DNNL_MEMORY_NONE), offset});
  return static_cast<Slot>(slots.size()) - 1;
}

OneDnnSequence::Slot OneDnnSequence::addTensor(const memory::desc &desc) {
  return addSlot(desc, -1 - tensorCount++);
}

OneDnnSequence::Slot OneDnnSequence::addIntermediate(const memory::desc &desc) {
  Slot slot = addSlot(desc, static_cast<std::ptrdiff_t>(bytes));
  bytes += cacheLines(desc.get_size());
  return slot;
}

OneDnnSequence::Slot OneDnnSequence::reordered(Slot slot,
                                               const memory::desc &desc) {
  Slot target = stagedFor(slot, desc);
  addReorder(slot, target);
  return target;
}

OneDnnSequence::Slot OneDnnSequence::packed(Slot slot, const memory::desc &desc,
                                            bool isOnlyKept) {
  if (slots[slot].memory.get_desc() == desc)
    return slot;
  Slot target = isOnlyKept ? addSlot(desc, 0) : addIntermediate(desc);
  packing = {slot, target, steps.size(), desc.get_size()};
  addReorder(slot, target);
  return target;
}

PackedWeights::Copy *
OneDnnSequence::copyOfWeight(const void *const *tensors) const {
  if (!packing)
    return nullptr;
  return PackedWeights::find(this, tensors[-1 - slots[packing->from].offset],
                             packing->bytes);
}

OneDnnSequence::Slot OneDnnSequence::stagedFor(Slot slot,
                                               const memory::desc &desc) {
  return slots[slot].memory.get_desc() == desc ? slot : addIntermediate(desc);
}

void OneDnnSequence::addReorder(Slot from, Slot to) {
  if (from == to)
    return;
  dnnl::reorder::primitive_desc desc(
      oneDnnEngine(), slots[from].memory.get_desc(), oneDnnEngine(),
      slots[to].memory.get_desc(), callerScratchpad());
  OneDnnPrimitive reorder;
  reorder.primitive = dnnl::reorder(desc);
  reorder.scratchpad = desc.scratchpad_desc();
  add(reorder, {{DNNL_ARG_FROM, from}, {DNNL_ARG_TO, to}});
}

void OneDnnSequence::add(const OneDnnPrimitive &primitive,
                         const std::vector<std::pair<int, Slot>> &arguments) {
  Step step{primitive.primitive, {}};
  for (auto [argument, slot] : arguments)
    step.arguments.push_back({argument, slots[slot].memory.get()});
  if (primitive.scratchpad.get_size() > 0) {
    Slot slot = addIntermediate(primitive.scratchpad);
    step.arguments.push_back({DNNL_ARG_SCRATCHPAD, slots[slot].memory.get()});
  }
  steps.push_back(std::move(step));
}

void OneDnnSequence::run(const void *const *tensors) const {
  char *base = bytes > 0 ? static_cast<char *>(workspace(bytes)) : nullptr;
  PackedWeights::Copy *copy = copyOfWeight(tensors);
  const Tensor *kept = copy ? &slots[packing->to] : nullptr;
  const Step *done = copy && std::exchange(copy->isFilled, true)
                         ? &steps[packing->step]
                         : nullptr;
  for (const Tensor &slot : slots) {
    void *data = &slot == kept ? copy->data.get()
                 : slot.offset < 0
                     ? const_cast<void *>(tensors[-1 - slot.offset])
                     : base + slot.offset;
    // Setting a pointer makes oneDNN zero the padding of a blocked layout.
    if (slot.memory.get_data_handle() != data)
      slot.memory.set_data_handle(data);
  }
  dnnl_stream_t stream = oneDnnStream().get();
  for (const Step &step : steps)
    if (&step != done)
      dnnl::error::wrap_c_api(
          dnnl_primitive_execute(step.primitive.get(), stream,
                                 static_cast<int>(step.arguments.size()),
                                 step.arguments.data()),
          "cannot run a oneDNN primitive");
}
