//===- SPMDOps.td - One rank's program --------------------*- tablegen -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
// Collectives on tensors, and the scheduled form: buffers at fixed offsets of
// one arena, launches and communication on streams, events between them.
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_SPMD_IR_SPMDOPS_TD
#define PARTITA_DIALECTS_SPMD_IR_SPMDOPS_TD

include "dialects/Partita/Discardables.td"
include "mlir/IR/AttrTypeBase.td"
include "mlir/IR/EnumAttr.td"
include "mlir/IR/OpAsmInterface.td"
include "mlir/IR/OpBase.td"
include "mlir/IR/SymbolInterfaces.td"
include "mlir/IR/BuiltinAttributeInterfaces.td"
include "mlir/Interfaces/SideEffectInterfaces.td"
include "mlir/Interfaces/InferTypeOpInterface.td"

def SPMD_Dialect : DialectWith<"spmd", [
  Discardable<"split", AttrKind<"::partita::dist::SplitAttr", "a #dist.split">, "operation",
      "The split of which it is a shard.">,
  Discardable<"class", SymbolKind, "function", "Its rank class.">,
  Discardable<"phase", BuiltinKind<"Attribute", "a #spmd.phase or a name">, "function",
      "When it runs.">,
  Discardable<"global", TypeKind, "argument, result",
      "The type of the unsharded tensor.">,
  Discardable<"whole", DictionaryKind, "operation",
      "What the unsharded operation has instead: its `results` types and the "
      "attributes that sharding changes. If empty operands are left out, "
      "`operands` has all types and `present` lists those that remain.">,
  Discardable<"stands_for", DictionaryKind, "operation",
      "It replaces result number `result` of an `op` whose shard is empty, "
      "with the unsharded type `of` and a `layout`. Operations that only "
      "prepare the value have `op` alone.">,
  Discardable<"copy", SymbolKind, "parameter",
      "The variable with its 16-bit copy.">,
  Discardable<"reads_only_copy", UnitKind, "parameter",
      "Training reads nothing but that copy.">,
  Discardable<"alone", UnitKind, "all-reduce",
      "Some class cannot join it with the one before.">,
  Discardable<"immediate", UnitKind, "all-reduce",
      "Some class needs this gradient before its update, so none puts it into "
      "a bucket.">,
  Discardable<"late", UnitKind, "all-reduce",
      "Only the next one of its kind or a store waits for it, so gradients do "
      "not go before it.">,
  Discardable<"at_once", UnitKind, "reshard",
      "It is waited for where it stands.">,
  Discardable<"partial_over", ListKind, "nn.fused, launch",
      "Its results are this rank's terms of sums over these axes.">,
  Discardable<"strips", UnitKind, "halo exchange, exchange",
      "Only nn.slice operations read its result. These are unpacked one by "
      "one, and the result itself takes no memory.">,
  Discardable<"windows", DictionaryKind, "convolution, pool",
      "It computes a part of an operation on a shard with its halo. That one "
      "has these `pads`, and tensors of the sizes `image` and `windows`, in "
      "which the rank's own elements are the boxes `own_image` and "
      "`own_windows`. All lists cover the spatial dimensions, and a box has "
      "its begins, then its ends.">
]> {
  let cppNamespace = "::partita::spmd";
  let summary = "the program of one rank";
  let description = [{
    Single program, multiple data. Ranks with the same local shapes form a
    class (`spmd.class`), each class has one static function per phase
    (`@step_c0`, `@eval_c0`, `@predict_c0`), attributes `spmd.class` and
    `spmd.phase`. A training step consists of fragments, and the class's
    `spmd.schedule` says in which order they run. Under mixed precision the
    phase `refresh` makes the 16-bit copies of parameters that were loaded.

    Place in the lowering: `partition` produces nn operations on local shapes
    with collectives on tensors (entry state); `schedule` replaces tensors by
    buffers of one arena, operations by launches on streams, and orders the
    streams by events (exit state), which code generation prints.

        compute: launch A ── record 0 ── launch B ── wait 1 ── launch C
        comm:       wait 0 ── communicate ── record 1
  }] # attributeTable;
  let useDefaultAttributePrinterParser = 1;
  let dependentDialects = ["::partita::dist::DistDialect"];
}

//===----------------------------------------------------------------------===//
// Attributes
//===----------------------------------------------------------------------===//

class SPMD_Enum<string name, string summary, list<string> cases>
    : I32EnumAttr<name, summary, !foreach(i, !range(cases),
                                          I32EnumAttrCase<cases[i], i>)> {
  let cppNamespace = "::partita::spmd";
  let genSpecializedAttr = 0;
}

def SPMD_Reduction : SPMD_Enum<"Reduction", "how ranks' values combine",
    ["sum", "max", "min", "prod"]>;
def SPMD_Stream : SPMD_Enum<"Stream", "a queue of work in order",
    ["compute", "comm", "upload", "download"]>;
def SPMD_Purpose : SPMD_Enum<"Purpose", "what a buffer holds",
    ["input", "variable", "gradient", "bucket", "result", "temporary",
     "accumulator", "gathered", "unreduced", "downcast", "mailbox"]>;
def SPMD_BucketContent : SPMD_Enum<"BucketContent", "what a bucket's buffer holds",
    ["parameters", "gradients", "state", "mixed_parameters", "gaps", "padding"]>;
def SPMD_Collective : SPMD_Enum<"Collective", "the kind of a collective",
    ["all_reduce", "broadcast", "reduce_scatter", "all_gather", "all_to_all",
     "halo_exchange", "exchange", "mix"]>;
def SPMD_Section : SPMD_Enum<"Section", "a section of a training step",
    ["forward", "loss", "backward", "update"]>;
def SPMD_Phase : SPMD_Enum<"Phase", "what a function of a class does",
    ["step", "eval", "predict", "accumulate", "refresh", "directions"]>;
def SPMD_FragmentKind : SPMD_Enum<"FragmentKind", "what a fragment does",
    ["prologue", "forward", "backward", "update", "weights"]>;
def SPMD_Direction : SPMD_Enum<"Direction", "which end of a message a rank is",
    ["send", "receive"]>;
def SPMD_Payload : SPMD_Enum<"Payload", "the purpose of a collective",
    ["values", "result", "gradients", "parameters", "norm", "factor"]>;

def SPMD_FragmentKindAttr
    : EnumAttr<SPMD_Dialect, SPMD_FragmentKind, "fragment_kind">;
def SPMD_PayloadAttr : EnumAttr<SPMD_Dialect, SPMD_Payload, "payload">;
def SPMD_ReductionAttr : EnumAttr<SPMD_Dialect, SPMD_Reduction, "reduction">;
def SPMD_StreamAttr : EnumAttr<SPMD_Dialect, SPMD_Stream, "stream">;
def SPMD_PurposeAttr : EnumAttr<SPMD_Dialect, SPMD_Purpose, "purpose">;
let assemblyFormat = "`<` $value `>`" in {
  def SPMD_CollectiveAttr
      : EnumAttr<SPMD_Dialect, SPMD_Collective, "collective">;
  def SPMD_SectionAttr : EnumAttr<SPMD_Dialect, SPMD_Section, "section">;
  def SPMD_PhaseAttr : EnumAttr<SPMD_Dialect, SPMD_Phase, "phase">;
  def SPMD_AlgorithmAttr : AttrDef<SPMD_Dialect, "Algorithm"> {
    let mnemonic = "algorithm";
    let summary = "the algorithm of an all-reduce";
    let parameters = (ins "::partita::dist::Algorithm":$value);
    let returnType = "::partita::dist::Algorithm";
    let convertFromStorage = "$_self.getValue()";
  }
}

def SPMD_ReshardAttr : AttrDef<SPMD_Dialect, "Reshard"> {
  let mnemonic = "reshard";
  let summary = "a change of a tensor's layout";
  let description = [{
    The pack, the collective and the unpack of one reshard carry the same
    attribute. A slice sends nothing, and has neither `kind` nor `axes`.

        #spmd.reshard<from = <[[row]]>, to = <[[]]>, global = tensor<8xf32>,
                      kind = all_gather, axes = ["row"]>

    Constraints: (C1) both layouts have the rank of `global`; (C2) axes are
    strings.
  }];
  let parameters = (ins "::partita::dist::LayoutAttr":$from,
    "::partita::dist::LayoutAttr":$to, "::mlir::RankedTensorType":$global,
    OptionalParameter<"std::optional<Collective>">:$kind,
    OptionalParameter<"::mlir::ArrayAttr">:$axes);
  let assemblyFormat = "`<` struct(params) `>`";
  let genVerifyDecl = 1;
}

def SPMD_ShardAttr : AttrDef<SPMD_Dialect, "Shard"> {
  let mnemonic = "shard";
  let summary = "a place in a bucket of which a rank has one shard";
  let description = [{
    The ranks along `axes` shard a flat bucket of so many `elements`. A tensor
    in the bucket begins `at` one of them.

        #spmd.shard<axes = ["data"], elements = 850, at = 16>

    With `block`, each element is the scale of so many elements of another
    bucket, and has the same owner as these. With `multiple`, shards begin at
    multiples of so many elements, in place of the module's `shard_multiple`.

    Constraints: (C1) axes are strings; (C2) `at` lies in [0, elements];
    (C3) `block` lies in [1, 4096]; (C4) `multiple` is not negative.
  }];
  let parameters = (ins "::mlir::ArrayAttr":$axes, "int64_t":$elements,
    DefaultValuedParameter<"int64_t", "0">:$at,
    DefaultValuedParameter<"int64_t", "1">:$block,
    DefaultValuedParameter<"int64_t", "0">:$multiple);
  let assemblyFormat = "`<` struct(params) `>`";
  let genVerifyDecl = 1;
}

def SPMD_BucketAttr : AttrDef<SPMD_Dialect, "Bucket"> {
  let mnemonic = "bucket";
  let summary = "the bucket that a flat buffer belongs to, and what it holds";
  let description = [{
    Each rank class numbers its buckets. A bucket has several buffers: for its
    `parameters`, its `gradients`, each kind of optimizer `state`, and the
    `mixed_parameters` of gossip. Those for `gaps` and `padding` cover the bytes
    between and behind the gradients, which must be zero. If the bucket has just
    one parameter, `only` names it.

        #spmd.bucket<number = 3, holds = gradients, only = "fc.weight">
        #spmd.bucket<number = 4, holds = state, state = "exp_avg">

    Constraints: (C1) the number is not negative; (C2) `state` is given exactly
    if the buffer holds state.
  }];
  let parameters = (ins "int64_t":$number,
    EnumParameter<SPMD_BucketContent>:$holds,
    OptionalParameter<"::mlir::StringAttr">:$state,
    OptionalParameter<"::mlir::StringAttr">:$only);
  let assemblyFormat = "`<` struct(params) `>`";
  let genVerifyDecl = 1;
  let extraClassDeclaration = [{
    /// Returns "gradients" or "exp_avg", for people.
    std::string describeContent() const;
    /// Returns "bucket 3", for people.
    std::string describeBucket() const {
      return "bucket " + std::to_string(getNumber());
    }
  }];
}

def SPMD_MessageAttr : AttrDef<SPMD_Dialect, "Message"> {
  let mnemonic = "message";
  let summary = "what a rank sends or receives on a channel for a micro-batch";
  let parameters = (ins EnumParameter<SPMD_Direction>:$direction,
                        "int64_t":$channel, "int64_t":$batch);
  let assemblyFormat = "`<` $direction $channel `batch` $batch `>`";
}

// An i64 that is 0 where it is left out.
def SPMD_Count : DefaultValuedOptionalAttr<I64Attr, "0"> {
  let returnType = "int64_t";
  let convertFromStorage = "$_self.getInt()";
}

def SPMD_ReshardOp : OpInterface<"ReshardOp"> {
  let cppNamespace = "::partita::spmd";
  let description = [{
    An operation that takes a shard `x` of a `global` tensor from one layout to
    another. All but `spmd.slice` communicate over `axes`.
  }];
  let methods = [
    InterfaceMethod<"The shard before.", "::mlir::Value", "getX">,
    InterfaceMethod<"The shard after.", "::mlir::Value", "getY">,
    InterfaceMethod<"The layout before.",
                    "::partita::dist::LayoutAttr", "getFrom">,
    InterfaceMethod<"The layout after.",
                    "::partita::dist::LayoutAttr", "getTo">,
    InterfaceMethod<"The grid axes.", "::mlir::ArrayAttr", "getAxes">,
    InterfaceMethod<"The type of the whole tensor.",
                    "::mlir::RankedTensorType", "getGlobalType", (ins), [{
      return ::llvm::cast<::mlir::RankedTensorType>($_op.getGlobal());
    }]>,
    InterfaceMethod<"Changes that type.", "void", "setGlobal",
                    (ins "::mlir::Type":$type)>];
  let extraClassDeclaration = [{
    /// The operations are named after their collectives; a slice has none.
    std::optional<Collective> getCollective() {
      return symbolizeCollective((*this)->getName().stripDialect());
    }
    /// Returns what its launches and its collective carry once it is scheduled.
    ReshardAttr getReshard() {
      return ReshardAttr::get((*this)->getContext(), getFrom(), getTo(),
                              getGlobalType(), getCollective(),
                              getCollective() ? getAxes() : nullptr);
    }
    /// Only a reduce-scatter combines values; the others return `sum`.
    Reduction getReduction() {
      if (getCollective() != Collective::reduce_scatter)
        return Reduction::sum;
      return symbolizeReduction(dist::nameOf(getFrom().getPartialKind()))
          .value_or(Reduction::sum);
    }
  }];
}

def SPMD_CommunicatorOp : OpInterface<"CommunicatorOp"> {
  let cppNamespace = "::partita::spmd";
  let description = [{
    A scheduled operation that may involve a communicator: the ranks over
    `axes`, followed by `servers` server ranks.
  }];
  let methods = [
    InterfaceMethod<"The grid axes, or null.",
                    "::mlir::ArrayAttr", "getAxesAttr">,
    InterfaceMethod<"The elements that each member owns, or null.",
                    "::mlir::DenseI64ArrayAttr", "getPartsAttr">,
    InterfaceMethod<"The number of servers.", "int64_t", "getServers">,
    InterfaceMethod<"Which of its groups a server works for, from 0.",
                    "int64_t", "getGroup">,
    InterfaceMethod<"The reshard that this is a step of, or null.",
                    "::partita::spmd::ReshardAttr", "getReshardAttr">];
}

class SPMD_Op<string mnemonic, list<Trait> traits = []>
    : Op<SPMD_Dialect, mnemonic, traits>;

//===----------------------------------------------------------------------===//
// Rank classes
//===----------------------------------------------------------------------===//

def SPMD_ClassOp : SPMD_Op<"class", [Symbol]> {
  let summary = "the ranks that run one static program";
  let description = [{
    After scheduling, `arena_bytes` is the size of the arena of these ranks
    and `persistent_bytes` the part of it that outlives a step.

        spmd.class @c0 ranks [0, 1] {arena_bytes = 8192 : i64,
                                     persistent_bytes = 4096 : i64}

    With offloading, `host_bytes` and `host_persistent_bytes` say the same of a
    second arena in host memory.

    The attribute `servers` marks ranks that own parameters and do nothing
    else; they come after all ranks of the grid. Their functions are made by the
    schedule phase.

    Constraints: (C1) ranks are not negative and increase; (C2) the
    persistent part is not larger than the arena; (C3) the ranks of servers are
    behind those of the grid.
  }];
  let arguments = (ins SymbolNameAttr:$sym_name, DenseI64ArrayAttr:$ranks,
                       OptionalAttr<I64Attr>:$arena_bytes,
                       OptionalAttr<I64Attr>:$persistent_bytes,
                       UnitAttr:$servers, SPMD_Count:$host_bytes,
                       SPMD_Count:$host_persistent_bytes);
  let extraClassDeclaration = [{
    /// The functions of this class; that of one phase, or null.
    ::llvm::SmallVector<::mlir::func::FuncOp> getFunctions();
    ::mlir::func::FuncOp getFunction(Phase phase);
    /// The schedule of this class's step, or null.
    ScheduleOp getSchedule();
    /// The pipeline rank of these ranks; 0 without stages.
    int64_t getPipeRank();
  }];
  let assemblyFormat = "$sym_name `ranks` $ranks attr-dict";
  let hasVerifier = 1;
}

//===----------------------------------------------------------------------===//
// The structure of a step
//===----------------------------------------------------------------------===//

def SPMD_ScheduleOp : SPMD_Op<"schedule", [NoTerminator, SingleBlock,
                                           HasParent<"::mlir::ModuleOp">]> {
  let summary = "the order in which a class runs the fragments of a step";
  let description = [{
    This schedule accumulates gradients over four micro-batches:

        spmd.schedule @c0 {
          spmd.repeat 3 {
            spmd.call forward batch 0
            spmd.call backward batch 0
          }
          spmd.call last forward batch 3
          spmd.call last backward batch 3
          spmd.call update
        }

    Until the module is scheduled, a fragment is the set of operations of one
    pass in `@accumulate` or, for `last` and `update`, in `@step`. A class
    without `@accumulate` has one micro-batch and no `last` calls. Scheduling
    outlines each fragment into an `spmd.fragment` of `@step`, and adds the
    call of a `prologue` if there is one.

    In a pipeline each call names its stage, and `spmd.transfer`s stand between
    the calls. The classes of a pipeline rank have equal schedules.

    Streams do not wait for each other between calls. A function without a
    schedule runs once from top to bottom.

    Constraints: (C1) the class exists and has no other schedule; (C2) the calls
    of each kind and stage take the micro-batches 0, 1, 2, ... in this order;
    (C3) a slot holds a micro-batch from its forward call to its backward call,
    and no other meanwhile; (C4) `last` calls are the final ones of their kind
    and stage; (C5) a `prologue` is the first call, and the one `update` is the
    final call; (C6) once the class is scheduled, each called fragment exists;
    (C7) in a pipeline a micro-batch passes the stages forward in increasing
    order, then backward in decreasing order, and reaches `weights` after the
    backward call of that stage. Its weights calls go in decreasing order too,
    those of the last micro-batch after all its backward calls; (C8) only
    pipelines have stages, weights calls and transfers, and they have no slots;
    (C9) the messages of a channel have one direction and consecutive
    micro-batches.
  }];
  let arguments = (ins FlatSymbolRefAttr:$rank_class);
  let regions = (region SizedRegion<1>:$calls);
  let assemblyFormat = "$rank_class attr-dict-with-keyword $calls";
  let extraClassDeclaration = [{
    /// The number of slots that the calls use, at least 1.
    int64_t getNumSlots();
    /// The number of micro-batches in a step.
    int64_t getNumMicroBatches();
  }];
  let hasRegionVerifier = 1;
}

def SPMD_RepeatOp : SPMD_Op<"repeat", [NoTerminator, SingleBlock,
                                       HasParent<"ScheduleOp">]> {
  let summary = "a group of calls that runs several times";
  let description = [{
    The calls and transfers name the micro-batches of the first trip. Each
    further trip adds the stride to them: the number of the group's calls of one
    kind and stage or, without calls, of its messages on one channel. Slots stay
    the same.

    Constraints: (C1) `trips` lies in [0, 2^31], and in a pipeline in [0, 4096];
    (C2) the group has transfers and calls that take a micro-batch, no `last`
    call, and equally many calls of each kind and stage that it has; without
    stages it has forward and backward calls.
  }];
  let arguments = (ins I64Attr:$trips);
  let regions = (region SizedRegion<1>:$calls);
  let assemblyFormat = "$trips attr-dict-with-keyword $calls";
  let extraClassDeclaration = [{
    /// What each trip adds to the micro-batch of a call.
    int64_t getStride();
  }];
  let hasRegionVerifier = 1;
}

def SPMD_CallOp : SPMD_Op<"call", [ParentOneOf<["ScheduleOp", "RepeatOp"]>]> {
  let summary = "run a fragment on a micro-batch";
  let description = [{
    A forward call begins by loading the inputs of micro-batch `batch`, in the
    order of the compute stream. It leaves the values that the backward pass
    needs in `slot`, where the backward call of that micro-batch finds them.

        spmd.call forward batch 1 slot 1

    In a pipeline, only the first stage of a rank loads inputs, and saved values
    lie in rings (see `spmd.buffer`) instead of slots. A `weights` call computes
    the weight gradients that the backward call of its stage has left out.

        spmd.call last weights stage 2 batch 7

    Constraints: (C1) forward, backward and weights calls have a `batch`, and
    only they have `batch`, `stage`, `slot` or `last`; (C2) the slot lies in
    [0, 4096).
  }];
  let arguments = (ins SPMD_FragmentKindAttr:$kind, UnitAttr:$last,
                       OptionalAttr<I64Attr>:$batch, SPMD_Count:$slot,
                       SPMD_Count:$stage);
  let assemblyFormat = [{
    (`last` $last^)? `` $kind (`stage` $stage^)? (`batch` $batch^)?
    (`slot` $slot^)? attr-dict
  }];
  let hasVerifier = 1;
}

def SPMD_FragmentOp : SPMD_Op<"fragment", [NoTerminator, SingleBlock,
                                           HasParent<"::mlir::func::FuncOp">]> {
  let summary = "a part of a scheduled step that the schedule calls";
  let description = [{
    The fragments of a step share its buffers and events. The `prologue` starts
    communication that precedes all micro-batches. With several micro-batches,
    the `last` fragments are those of the final one, which may be smaller and
    also reduces the gradients.

        spmd.fragment last backward {
          spmd.launch ...
        }

    Constraints: (C1) a function has each fragment at most once, and beside
    fragments only buffers.
  }];
  let arguments = (ins SPMD_FragmentKindAttr:$kind, UnitAttr:$last,
                       SPMD_Count:$stage);
  let regions = (region SizedRegion<1>:$actions);
  let assemblyFormat = [{
    (`last` $last^)? `` $kind (`stage` $stage^)? attr-dict-with-keyword $actions
  }];
  let hasVerifier = 1;
}

def SPMD_BeginOp : SPMD_Op<"begin", [MemoryEffects<[MemWrite]>,
                                     HasParent<"::mlir::func::FuncOp">]> {
  let summary = "where a fragment begins in a function on tensors";
  let description = [{
    The operations up to the next `spmd.begin` become one fragment. All stages
    of a pipeline rank share a block, so that values pass between them like any
    others. Its forward fragments come first, then the backward ones in reverse
    order, those of deferred weight gradients, and the update.

        spmd.begin backward stage 1
  }];
  let arguments = (ins SPMD_FragmentKindAttr:$kind, SPMD_Count:$stage);
  let assemblyFormat = "`` $kind (`stage` $stage^)? attr-dict";
}

include "dialects/SPMD/IR/SPMDMessageOps.td"

//===----------------------------------------------------------------------===//
// Collectives on tensors
//===----------------------------------------------------------------------===//

// Other ranks take part in collectives: one whose result a rank does not need,
// because its part is empty, must neither vanish nor become one with another.
// Hence their memory effects.
defvar SPMD_CollectiveEffects = MemoryEffects<[MemRead, MemWrite]>;

def SPMD_AllReduceOp : SPMD_Op<"all_reduce", [SPMD_CollectiveEffects,
                                              SameOperandsAndResultType]> {
  let summary = "combine a partial value over grid axes, result on all";
  let description = [{
        before   rank 0: [1 2]   rank 1: [3 4]
        after    rank 0: [4 6]   rank 1: [4 6]     (sum over the axis)

    Constraints: (C1) at least one axis; (C2) every axis is one of the
    module's grid, none twice.
  }];
  let arguments = (ins SPMD_ReductionAttr:$reduction, AnyRankedTensor:$x,
                       StrArrayAttr:$axes);
  let results = (outs AnyRankedTensor:$y);
  let assemblyFormat = "$reduction $x `over` $axes attr-dict `:` type($x)";
  let hasVerifier = 1;
}

// Moves change where the elements of a value live. `from` and `to` say it for
// the whole tensor `global`; types are this rank's parts.
def SPMD_Layout
    : Attr<CPred<"::llvm::isa<::partita::dist::LayoutAttr>($_self)">,
           "a #dist.layout"> {
  let storageType = "::partita::dist::LayoutAttr";
  let returnType = "::partita::dist::LayoutAttr";
  let convertFromStorage = "$_self";
}
class SPMD_MoveOp<string mnemonic, Trait effects = SPMD_CollectiveEffects>
    : SPMD_Op<mnemonic, [effects, SPMD_ReshardOp]> {
  let arguments = (ins AnyRankedTensor:$x, SPMD_Layout:$from,
                       SPMD_Layout:$to, TypeAttr:$global,
                       DefaultValuedAttr<StrArrayAttr, "{}">:$axes);
  let results = (outs AnyRankedTensor:$y);
  let assemblyFormat = [{
    $x (`over` $axes^)? `from` $from `to` $to `of` $global attr-dict
    `:` type($x) `->` type($y)
  }];
  let hasVerifier = 1;
}

def SPMD_SliceOp : SPMD_MoveOp<"slice", Pure> {
  let summary = "keep a part of what the rank has; no communication";
  let description = [{
        from [[]]            rank 0: [1 2 3]   rank 1: [1 2 3]
        to   [[row]]         rank 0: [1 2]     rank 1: [3]

    Constraints: (C1) both layouts have the rank of `global`, and the types are
    parts of it; (C2) no axes, for nothing is sent; (C3) on every rank the new
    part lies in the old one.
  }];
}

def SPMD_AllGatherOp : SPMD_MoveOp<"all_gather"> {
  let summary = "undo the cut of one dimension over some axes";
  let description = [{
        from [[row]]         rank 0: [1 2]     rank 1: [3]
        to   [[]]            rank 0: [1 2 3]   rank 1: [1 2 3]

    Constraints: (C1) as spmd.slice; (C2) at least one axis, each of the
    module's grid, none twice; (C3) one dimension changes, and the axes are the
    last ones of its cut.
  }];
}

def SPMD_ReduceScatterOp : SPMD_MoveOp<"reduce_scatter"> {
  let summary = "combine a partial value, each rank keeping a part";
  let description = [{
        from [[]] partial    rank 0: [1 2 3]   rank 1: [4 5 6]
        to   [[row]]         rank 0: [5 7]     rank 1: [9]

    `from` is partial over the axes, by the kind it names.

    Constraints: (C1), (C2) as spmd.all_gather; (C3) `from` is partial over
    the axes, which `to` has as the last ones of one dimension's cut.
  }];
}

def SPMD_AllToAllOp : SPMD_MoveOp<"all_to_all"> {
  let summary = "move axes from the cut of one dimension to another's";
  let description = [{
        from [[row], []]     rank 0: [1 2]     rank 1: [3 4]
        to   [[], [row]]     rank 0: [1; 3]    rank 1: [2; 4]

    Constraints: (C1), (C2) as spmd.all_gather; (C3) one dimension's cut loses
    the axes, another's gains them.
  }];
}

def SPMD_HaloExchangeOp : SPMD_MoveOp<"halo_exchange"> {
  let summary = "get the neighbours' rows that a window reaches";
  let description = [{
        from [[row]]                rank 0: [1 2]     rank 1: [3 4]
        to   [[row] at [0:3, 1:4]]  rank 0: [1 2 3]   rank 1: [2 3 4]

    Widths come from the ranges: they may differ between sides and ranks, and
    reach further than the neighbour.

    Constraints: (C1), (C2) as spmd.all_gather; (C3) every dimension keeps its
    axes.
  }];
}

def SPMD_ExchangeOp : SPMD_MoveOp<"exchange"> {
  let summary = "any other change: each rank gets the elements it lacks";
  let description = [{
    Each rank receives each element that it lacks from one rank that has it,
    all at once.

    Constraints: (C1), (C2) as spmd.all_gather; (C3) no partial axes change.
  }];
}

include "dialects/SPMD/IR/SPMDDirectionOps.td"
include "dialects/SPMD/IR/SPMDScheduledOps.td"

#endif // PARTITA_DIALECTS_SPMD_IR_SPMDOPS_TD
