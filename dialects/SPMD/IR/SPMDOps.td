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
  Discardable<"trips", IntegerKind, "function",
      "In stored IR without a schedule, how often `@accumulate` runs.">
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
def SPMD_Collective : SPMD_Enum<"Collective", "the kind of a collective",
    ["all_reduce", "broadcast", "reduce_scatter", "all_gather", "all_to_all",
     "halo_exchange", "exchange", "mix"]>;
def SPMD_Section : SPMD_Enum<"Section", "a section of a training step",
    ["forward", "loss", "backward", "update"]>;
def SPMD_Phase : SPMD_Enum<"Phase", "what a function of a class does",
    ["step", "eval", "predict", "accumulate", "refresh"]>;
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
    bucket, and has the same owner as these.

    Constraints: (C1) axes are strings; (C2) `at` lies in [0, elements];
    (C3) `block` lies in [1, 4096].
  }];
  let parameters = (ins "::mlir::ArrayAttr":$axes, "int64_t":$elements,
    DefaultValuedParameter<"int64_t", "0">:$at,
    DefaultValuedParameter<"int64_t", "1">:$block);
  let assemblyFormat = "`<` struct(params) `>`";
  let genVerifyDecl = 1;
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

//===----------------------------------------------------------------------===//
// The scheduled form
//===----------------------------------------------------------------------===//

def SPMD_BufferOp : SPMD_Op<"buffer", []> {
  let summary = "a part of the arena at a fixed offset";
  let description = [{
    `purpose` tells input, variable, gradient, bucket, result and temporary
    apart; `name` is the input's, variable's or result's name, or what the
    buffer holds. `global` and `layout` say of which whole tensor the buffer is
    this rank's part (inputs, variables and results).

        %x = spmd.buffer input "x" at 0 of tensor<64x784xf32>
            {layout = #dist.layout<[[data], []]>} : memref<16x784xf32>

    On servers a variable is the part of the workers of a `group`, and `axes`
    are those over which they share it. An input may be a `label`; its values
    lie below a positive `limit`, or are the `ignore_index`.

    A bucket with `shard` holds only the rank's own shard, from its first
    element on. A variable or gradient with `shard` has no elements: it says
    that the tensor lies in the sharded bucket at this offset.

        %m = spmd.buffer bucket "m of bucket 0" at 4096
            {shard = #spmd.shard<axes = ["data"], elements = 850>}
            : memref<432xf32>

    Sharded tensors are complete for a part of a function only, among the
    temporaries: a `gathered` parameter while layers read it, and an `unreduced`
    gradient until it is reduce-scattered.

    A `downcast` buffer is the 16-bit copy of a parameter. It lasts from step to
    step like a variable, but is neither loaded nor saved.

    With `stride` the buffer exists once in each slot of the schedule: a call on
    slot k uses the bytes from offset + k * stride on. Where a schedule has one
    slot, no buffer has a stride. With `depth` too it is a ring of so many
    copies, of which micro-batch b uses number b mod depth.

    A buffer `at host` lies in the host arena, and `offloaded` names its kind.
    Kernels use a copy of it on the device; see `spmd.copy`. A `saved` temporary
    shares its bytes with no other value of its micro-batch, so it can move there.

    A `mailbox` is a flat view of a value that the ranks of the class send to or
    receive from their `peers` on a `channel`. Between two ranks, the nth mailbox
    of a channel meets the nth. `carries` is the purpose of the message.

        %m = spmd.buffer mailbox "fc1" at 4096 {channel = 0, depth = 2,
            peers = array<i64: 2, 3>, stride = 1024} : memref<256xf32>

    Constraints: (C1) offset and stride are multiples of 64 and not negative;
    (C2) the type is a static memref with identity layout; (C3) inputs,
    variables and results have `global` and `layout`; (C4) with `shard` it is a
    flat bucket, or an empty variable, gradient or copy; (C5) `depth` lies in
    [0, 4096]; (C6) mailboxes, and only they, have `channel` and `peers`.
  }];
  let arguments = (ins SPMD_PurposeAttr:$purpose, StrAttr:$name,
    I64Attr:$offset, OptionalAttr<TypeAttrOf<AnyRankedTensor>>:$global,
    OptionalAttr<SPMD_Layout>:$layout, OptionalAttr<StrArrayAttr>:$axes,
    SPMD_Count:$group, UnitAttr:$label, SPMD_Count:$limit,
    OptionalAttr<I64Attr>:$ignore_index, OptionalAttr<SPMD_ShardAttr>:$shard,
    SPMD_Count:$stride, SPMD_Count:$depth, OptionalAttr<I64Attr>:$channel,
    OptionalAttr<DenseI64ArrayAttr>:$peers,
    DefaultValuedOptionalAttr<SPMD_PayloadAttr, "Payload::values">:$carries,
    UnitAttr:$saved, OptionalAttr<StrAttr>:$offloaded);
  let results = (outs AnyMemRef:$buffer);
  let builders = [OpBuilder<(ins "::mlir::Type":$type, "Purpose":$purpose,
    "::llvm::StringRef":$name, "int64_t":$offset)>];
  let assemblyFormat = [{
    $purpose $name `at` custom<Address>($offset) (`of` $global^)? attr-dict
    `:` type($buffer)
  }];
  let hasVerifier = 1;
}

def SPMD_LaunchOp : SPMD_Op<"launch", [AttrSizedOperandSegments,
                                       NoTerminator, SPMD_CommunicatorOp]> {
  let summary = "one kernel on a stream";
  let description = [{
    `kernel` is the nn operation's name (or "copy"); `params` are that
    operation's attributes. A fused kernel carries its scalar body, whose block arguments
    are the elements of `inputs`. Outputs may alias inputs only where the
    kernel works element by element.

        spmd.launch "nn.relu" on compute (%x) -> (%y)
            : (memref<8x4xf32>) -> memref<8x4xf32>

    With `parts` and `axes` a rank works on its own part only of each operand,
    all of which are flat or scalars: the update of what it owns. The comm
    stream runs such updates between the calls that bring gradients and take
    parameters. An operand with `shard` is that part alone.

    An update may have a last output of 16 bits, to which it rounds the new
    parameters. The kernel "downcast" does only that rounding.

    The kernel "sum_of_squares" adds the squares of a bucket's gradients, divided
    by the parameter `copies`, to an f64 scalar.

    The kernels "spmd.pack", "spmd.unpack" and "spmd.slice" have a `reshard`.
    A `finite` launch is only asked whether its result is a finite number, so it
    may read what a reduce_scatter has left of the shards of other ranks. Only
    stored schedules have such launches.

    Constraints: (C1) the kernel's name is not empty; (C2) there is at least
    one output; (C3) `parts` has an entry for each rank of the communicator over
    `axes`, and for each of its `servers`, which add up to the elements of each
    flat operand, or of the bucket that it is a shard of.
  }];
  let arguments = (ins StrAttr:$kernel, SPMD_StreamAttr:$stream,
    Variadic<AnyMemRef>:$inputs, Variadic<AnyMemRef>:$outputs,
    OptionalAttr<DictionaryAttr>:$params,
    DefaultValuedOptionalAttr<SPMD_SectionAttr, "Section::forward">:$section,
    OptionalAttr<SPMD_ReshardAttr>:$reshard, OptionalAttr<StrArrayAttr>:$axes,
    OptionalAttr<DenseI64ArrayAttr>:$parts, SPMD_Count:$servers,
    SPMD_Count:$group, UnitAttr:$finite,
    OptionalAttr<DenseI64ArrayAttr>:$staged);
  let builders = [OpBuilder<(ins "::llvm::StringRef":$kernel, "Stream":$stream,
    "::mlir::ValueRange":$inputs, "::mlir::ValueRange":$outputs)>];
  let extraClassDeclaration = [{
    static constexpr ::llvm::StringLiteral kPack = "spmd.pack",
        kUnpack = "spmd.unpack", kSlice = "spmd.slice";
    bool isPack() { return getKernel() == kPack; }
    bool isUnpack() { return getKernel() == kUnpack; }
    bool isSlice() { return getKernel() == kSlice; }
  }];
  let regions = (region AnyRegion:$body);
  let assemblyFormat = [{
    $kernel `on` $stream `(` $inputs `)` `->` `(` $outputs `)`
    `` custom<LaunchAttributes>(ref($kernel), attr-dict)
    `:` functional-type($inputs, $outputs) ($body^)?
  }];
  let hasVerifier = 1;
}

def SPMD_CommunicateOp : SPMD_Op<"communicate", [SPMD_CommunicatorOp]> {
  let summary = "a collective in place on a buffer";
  let description = [{
    Every rank of the communicator over `axes` issues the same communications
    in the same order. `label` is for readers only. The purpose after `for` is
    for tools: `gradients` or `parameters` of a bucket, a `result` that is only
    returned, the squares of the gradient `norm`, or the `factor` made from it.
    Without it, the collective carries the `values` of a layer.

        spmd.communicate all_reduce sum %b on comm over ["data"]
            label "bucket 0: fc3.weight" : memref<850xf32> for gradients

    The buffer of a move is its staging buffer, which launches of "spmd.pack"
    fill and "spmd.unpack" empty. These three carry the same `reshard`.

        spmd.communicate halo_exchange sum %s on comm over ["row"]
            label "conv1 reads x" {reshard = #spmd.reshard<...>}
            : memref<1024xf32>

    With `parts` a reduce_scatter leaves each rank the sum of its part of a flat
    buffer, and an all_gather takes each rank's part to all: gradients go to
    the ranks that own shares of the parameters, and parameters come back.

        spmd.communicate reduce_scatter sum %b on comm over ["data"]
            label "push bucket 0: fc3.weight" {parts = array<i64: 432, 418>}
            : memref<850xf32>

    With `servers` these are a push and a fetch: the communicator has so many
    server ranks behind the ranks over the axes, and the parts of the latter are
    empty. A server that serves several groups says by `group` for which one it
    is.

        spmd.communicate reduce_scatter sum %b on comm over ["data"]
            label "push bucket 0: fc3.weight"
            {parts = array<i64: 0, 0, 850>, servers = 1} : memref<850xf32>

    A broadcast takes what the first rank of the communicator has to all others.
    With `servers` it tells these what all ranks over the axes know.

        spmd.communicate broadcast sum %b on comm over ["data"]
            label "tell servers by how much to unscale" {servers = 1}
            : memref<f32>

    A mix sums over a group of the replicas along its axes, which depends on the
    step as the module's `dist.gossip` says. Outside its `mix_phase` the group is
    the rank alone. The kernel "scale_mixed" divides by the group's size.

        spmd.communicate mix sum %m on comm over ["data"]
            label "mix bucket 0: fc3.weight" : memref<850xf32>

    Constraints: (C1) the kind is mix, all_reduce, broadcast, reduce_scatter,
    all_gather, all_to_all, halo_exchange or exchange; (C2) at least one axis,
    each one of the module's grid, none twice; (C3) all kinds but mix, all_reduce and
    broadcast have a `reshard` or `parts`; (C4)
    only an all_reduce has an `algorithm`: direct, ring, tree or hierarchical;
    (C5) `parts` has an entry for each rank of the communicator, which add up to
    the buffer's elements; (C6) `servers` is positive and stands at a broadcast,
    at the all_reduce of a scalar, or beside `parts`, which are 0 for all ranks
    but the servers; (C7) a mix has the axes and a phase of `dist.gossip`.
  }];
  let arguments = (ins SPMD_CollectiveAttr:$kind, SPMD_ReductionAttr:$reduction,
    AnyMemRef:$buffer, SPMD_StreamAttr:$stream, StrArrayAttr:$axes,
    StrAttr:$label, OptionalAttr<SPMD_ReshardAttr>:$reshard,
    OptionalAttr<SPMD_AlgorithmAttr>:$algorithm,
    OptionalAttr<DenseI64ArrayAttr>:$parts, SPMD_Count:$servers,
    SPMD_Count:$group, SPMD_Count:$mix_phase,
    DefaultValuedOptionalAttr<SPMD_PayloadAttr, "Payload::values">:$purpose,
    OptionalAttr<DenseI64ArrayAttr>:$staged);
  let builders = [OpBuilder<(ins "Collective":$kind, "Reduction":$reduction,
    "::mlir::Value":$buffer, "Stream":$stream, "::mlir::ArrayAttr":$axes,
    "const ::llvm::Twine &":$label)>];
  let assemblyFormat = [{
    custom<Collective>($kind) `` $reduction $buffer `on` $stream `over` $axes
    `label` $label `` custom<CommunicateAttributes>(attr-dict)
    `:` type($buffer) (`for` `` $purpose^)?
  }];
  let hasVerifier = 1;
}

def SPMD_CopyOp : SPMD_Op<"copy", []> {
  let summary = "copy a buffer of the host arena to the device, or back";
  let description = [{
    The device's side is a range of its arena, from the offset after `at` on.
    Each direction has a stream, and events order it with the others.

    A launch or a collective with operands on the host lists in `staged` where
    the device has each operand, with -1 for those that live there. It still
    names the buffers, so that what it computes does not depend on offloading.

        %w = spmd.buffer temporary "w" at host 0 : memref<8x4xf32>
        spmd.copy upload %w at 4096 : memref<8x4xf32>
        spmd.record 0 on upload
        spmd.wait 0 on compute
        spmd.launch "nn.relu" on compute (%w) -> (%y)
            attributes {staged = array<i64: 4096, -1>}
            : (memref<8x4xf32>) -> memref<8x4xf32>

    Constraints: (C1) copies, and neither launches nor collectives, run on the
    streams upload and download; (C2) the operands on the host, and only they,
    are staged; (C3) that of a copy is on the host.
  }];
  let arguments = (ins SPMD_StreamAttr:$stream, AnyMemRef:$buffer,
                       I64Attr:$staged);
  let assemblyFormat = "`` $stream $buffer `at` $staged attr-dict `:` type($buffer)";
  let hasVerifier = 1;
}

def SPMD_RecordOp : SPMD_Op<"record", []> {
  let summary = "mark the point a stream has reached";
  let description = [{
    Constraints: (C1) the event is not negative; (C2) each event of a function
    is recorded once.
  }];
  let arguments = (ins I64Attr:$event, SPMD_StreamAttr:$stream);
  let assemblyFormat = "$event `on` $stream attr-dict";
  let hasVerifier = 1;
}

def SPMD_WaitOp : SPMD_Op<"wait", []> {
  let summary = "let a stream wait until an event has been reached";
  let description = [{
    The stream waits for the latest record of the event that was issued before
    the wait, and for nothing if there is none. With `previous` that record
    belongs to an earlier call or an earlier step, so that what one has sent may
    arrive while the next one computes. Between runs of different functions
    everything ends.

    Constraints: (C1) the record stands earlier in the function; (C2) with
    `previous` it stands later.
  }];
  let arguments = (ins I64Attr:$event, SPMD_StreamAttr:$stream,
                       UnitAttr:$previous);
  let assemblyFormat = "$event `on` $stream attr-dict";
  let hasVerifier = 1;
}

def SPMD_YieldOp : SPMD_Op<"yield", [Pure, Terminator,
                                     ParentOneOf<["LaunchOp"]>]> {
  let summary = "the elements a fused launch stores";
  let arguments = (ins Variadic<AnyType>:$values);
  let assemblyFormat = "($values^ `:` type($values))? attr-dict";
}

#endif // PARTITA_DIALECTS_SPMD_IR_SPMDOPS_TD
