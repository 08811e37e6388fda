//===- KernelCall.h - The emitted call of a library kernel ------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A call is described for one rank class, as a tree whose numbers are still
// numbers. A training program merges the trees of its classes; a measuring
// program puts the numbers into a table. So the shape of a tree may depend on
// tensor ranks, element types and flags, but never on sizes.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_KERNELS_KERNELCALL_H
#define PARTITA_DIALECTS_NN_KERNELS_KERNELCALL_H

#include "dialects/NN/Kernels/Kernel.h"
#include "dialects/NN/Kernels/Terms.h"
#include "mlir/IR/BuiltinAttributes.h"
#include "mlir/IR/BuiltinTypes.h"
#include "mlir/IR/Diagnostics.h"

namespace partita::nn {

/// An argument of a constructor or a call.
struct Arg {
  enum class Kind {
    code,
    group,
    size,
    bytes,
    count,
    real,
    operand,
    shardBegin,
    runTime
  };

  /// C++ text.
  Arg(std::string text) : text(std::move(text)) {}
  Arg(const char *text) : text(text) {}
  /// A size.
  Arg(int64_t size) : kind(Kind::size), number(size) {}
  Arg(Kind kind, llvm::StringRef text, int64_t number = 0)
      : kind(kind), text(text), number(number) {}

  static Arg flag(bool value) { return value ? "true" : "false"; }
  /// `items` between `open`, such as "f(" or "{", and the matching bracket.
  static Arg group(llvm::StringRef open, std::vector<Arg> items);
  /// A braced list of sizes or, given a `name` for them, of other numbers.
  static Arg list(llvm::ArrayRef<int64_t> values, llvm::StringRef name = {});
  /// `offset` plus the first index of this rank's shard in dimension `dim` of a
  /// tensor of shape `global`, sharded as the attribute `layout` says.
  static Arg shardBegin(llvm::ArrayRef<int64_t> global, size_t dim,
                        int64_t offset = 0);
  /// An expression of `rank`; a measuring program passes `typical`.
  static Arg runTime(llvm::StringRef expression, int64_t typical = 1) {
    return {Kind::runTime, expression, typical};
  }

  /// Leaves it out if it is last and prints as `text`, its default in C++.
  Arg unless(llvm::StringRef text) &&;
  /// The same for a list whose default is `value` everywhere.
  Arg unlessAll(llvm::StringRef value) &&;

  /// Marks numbers that suit only the real contents of a table operand. A
  /// measuring program makes up its own table, and passes zeros.
  Arg positionInTable() &&;

  Kind kind = Kind::code;
  bool isPositionInTable = false;
  std::string text, defaultText;
  int64_t number = 0;
  double real = 0;
  std::vector<Arg> items;
  /// Of a `shardBegin`.
  std::vector<int64_t> global;
  size_t dim = 0;
};

struct KernelCall {
  std::string className;
  /// What the object's name adds to the layer's, such as "InputGrad".
  std::string suffix;
  /// What the object computes, if `className` says too little: "rms norm".
  std::string title;
  /// What some outputs hold, by their numbers. The others are named after the
  /// layer alone.
  std::map<unsigned, llvm::StringRef> outputNames;
  /// What some inputs are to the kernel, where the nodes that make them tell
  /// nothing, as an Unsqueeze does of a table.
  std::map<unsigned, llvm::StringRef> inputNames;
  /// True if the layer has the name of a last node that computes something
  /// else, as the Add of a rotary embedding does.
  bool hasMisleadingLayer = false;
  /// The constructor's arguments after the device.
  std::vector<Arg> constructor;
  /// The call's arguments after the stream: by default inputs, then outputs.
  std::vector<Arg> arguments;
  /// If not 0, the input that holds indices has none but those below this.
  int64_t indexLimit = 0;
};

/// A launch in one rank class.
struct KernelSite {
  llvm::StringRef kernel;
  /// Inputs, then outputs.
  llvm::SmallVector<mlir::ShapedType> operands;
  size_t numInputs = 0;
  /// May be null.
  mlir::DictionaryAttr params;
  /// Of the operands' buffers, for messages.
  llvm::SmallVector<llvm::StringRef> names;
};

/// Fails after a diagnostic if no library kernel can compute `site`.
mlir::FailureOr<KernelCall> buildCall(const KernelSite &site,
                                      mlir::Location loc);

/// What a kernel's definition reads its launch with. After an error, accessors
/// return harmless values, so that definitions need no checks.
class CallBuilder : public KernelCall {
public:
  CallBuilder(const KernelSite &site, mlir::Location loc)
      : site(site), loc(loc) {}

  void construct(llvm::StringRef name, llvm::StringRef nameSuffix,
                 std::vector<Arg> args);
  /// Reports the first error.
  void fail(const llvm::Twine &message);
  bool hasFailed() const { return failed; }

  size_t numInputs() const { return site.numInputs; }
  size_t numOutputs() const { return site.operands.size() - site.numInputs; }
  /// Operands are counted as in `LaunchShape::operand`.
  mlir::ShapedType type(int i) const {
    return site.operands[i < 0 ? site.numInputs - 1 - i : i];
  }
  llvm::ArrayRef<int64_t> shape(int i) const { return type(i).getShape(); }
  int64_t elementBytes(int i) const {
    return (type(i).getElementTypeBitWidth() + 7) / 8;
  }
  Arg dims(int i) const { return Arg::list(shape(i)); }
  /// The element type as a `DType`.
  Arg dtype(int i) const;

  /// Passes null for the optional operands and results that the operation
  /// lacks. Returns the operand behind each argument of the call.
  llvm::SmallVector<std::optional<int>> passNulls(size_t inputs,
                                                  size_t outputs);

  /// Attributes. One that is missing and has no fallback is an error.
  bool has(llvm::StringRef name) const {
    return site.params && site.params.contains(name);
  }
  Arg flag(llvm::StringRef name) const { return Arg::flag(has(name)); }
  /// The sizes of a product, marked if it has the attribute `tf32`.
  Arg inTf32(const Arg &sizes) const {
    return has("tf32") ? Arg::group("inTf32(", {sizes}) : sizes;
  }
  /// Whether some output is a term of a sum; see Terms.h.
  bool accumulates() const { return has(kTermsAttr); }
  /// The `Store` of output `i`, which may be absent.
  Arg store(std::optional<int> i);
  /// Reports a term that the definition has not asked for by `store`.
  void checkTerms();
  int64_t integer(llvm::StringRef name, std::optional<int64_t> fallback = {});
  llvm::ArrayRef<int64_t> integers(llvm::StringRef name);
  Arg list(llvm::StringRef name, llvm::StringRef hint = {}) {
    return Arg::list(integers(name), hint);
  }
  Arg real(llvm::StringRef name, std::optional<double> fallback = {});
  std::string reduceKind();

  /// The sizes of operand `i` before, along and after the attribute `axis`,
  /// without its first `batchDims` dimensions.
  std::array<int64_t, 3> around(int i, int64_t batchDims = 0);
  /// Constructs from those sizes of the first input, followed by `more`.
  void alongAxis(llvm::StringRef name, llvm::StringRef nameSuffix,
                 llvm::ArrayRef<Arg> more = {});

private:
  template <typename AttrT>
  AttrT attribute(llvm::StringRef name, llvm::StringRef what,
                  bool isOptional = false);

  const KernelSite &site;
  mlir::Location loc;
  bool failed = false;
  size_t numStored = 0;
};

/// The arguments of partita/kernels.h's `DropoutMask` that say which numbers a
/// call draws.
std::vector<Arg> dropoutDraw(CallBuilder &c);

/// Where this rank's shard begins in the micro-batch of `global_shape`.
Arg shardStarts(CallBuilder &c);

inline int64_t countOf(llvm::ArrayRef<int64_t> dims) {
  return mlir::ShapedType::getNumElements(dims);
}

} // namespace partita::nn

#endif // PARTITA_DIALECTS_NN_KERNELS_KERNELCALL_H
