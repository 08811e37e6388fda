//===- DistDialect.td - Grids, splits and layouts ---------*- tablegen -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
// Attributes that say how a program is distributed. They annotate nn
// operations and variables; the dialect has no operations.
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_DIST_IR_DISTDIALECT_TD
#define PARTITA_DIALECTS_DIST_IR_DISTDIALECT_TD

include "dialects/Partita/Discardables.td"
include "mlir/IR/AttrTypeBase.td"
include "mlir/IR/EnumAttr.td"
include "mlir/IR/OpBase.td"

class Dist_Kind<string cpp, string mnemonic>
    : AttrKind<"::partita::dist::" # cpp # "Attr", "a #dist." # mnemonic>;

def Dist_Dialect : DialectWith<"dist", [
  Discardable<"layout", Dist_Kind<"Layout", "layout">, "argument, result, variable",
      "Where its elements are.">,
  Discardable<"split", Dist_Kind<"Split", "split">, "operation",
      "How its iteration space is sharded.">,
  Discardable<"sync", Dist_Kind<"Sync", "sync">, "parameter",
      "How its gradient is reduced.">,
  Discardable<"grid", Dist_Kind<"Grid", "grid">, "module",
      "The ranks that train.">,
  Discardable<"machine", Dist_Kind<"Machine", "machine">, "module",
      "The cluster. Without it, passes that need speeds take their own "
      "defaults.">,
  Discardable<"calibrations", DictionaryKind, "module",
      "The texts of the calibrations that the machine names, as resources.">,
  Discardable<"devices", IntegersKind, "module",
      "The device of the machine that each rank has; by default rank i has "
      "device i.">,
  Discardable<"servers", IntegerKind, "module",
      "The number of ranks beside the grid that own the parameters of "
      "`parameter_server`.">,
  Discardable<"bucket_bytes", IntegerKind, "module",
      "The size from which a bucket of gradients is closed.">,
  Discardable<"micro_batch", IntegersKind, "module",
      "The samples of a micro-batch: one size, or one for each batch shard.">,
  Discardable<"zero_group", IntegerKind, "module",
      "The number of consecutive ranks that shard state among themselves; by "
      "default all that sync a parameter do.">,
  Discardable<"state_shares", IntegersKind, "module",
      "For each rank, a number to which its shards of the state are "
      "proportional.">,
  Discardable<"recompute", ListKind, "module", "The patterns of `--recompute`.">,
  Discardable<"offload", ListKind, "module",
      "The kinds of data that live in host memory, or `auto` for as little as "
      "lets each arena fit its budget.">,
  Discardable<"device_budgets", IntegersKind, "module",
      "The bytes that offloading may leave on a device: one number, or one for "
      "each rank.">,
  Discardable<"row_slice", IntegerKind, "module",
      "The most tokens that token-wise layers work on at once.">,
  Discardable<"downcast", UnitKind, "module, collective",
      "Gradients and activations are sent in bf16.">,
  Discardable<"mix_phase", IntegerKind, "parameter",
      "The step of a gossip period in which it is mixed; by default the "
      "first.">,
  Discardable<"held_by", IntegersKind, "variable",
      "The pipeline ranks that hold it, in increasing order; by default all "
      "do.">,
  Discardable<"pipe_rank", IntegerKind, "function",
      "The pipeline rank whose stages it has.">,
  Discardable<"stage", IntegerKind, "operation",
      "Its stage. Without one, each stage that uses it computes it.">,
  Discardable<"factors", UnitKind, "operation",
      "It is or follows a gradient's matmul under `factor_broadcast`. The "
      "operands are gathered as soon as they are ready, and the matmul runs "
      "last.">,
  Discardable<"on_partials", UnitKind, "operation",
      "It works on the partial sums of its operand.">
]> {
  let cppNamespace = "::partita::dist";
  let summary = "process grids, splits of layers, layouts of tensors";
  let description = [{
    P processes form a grid with named axes. A layer's split assigns axes to
    its iteration dimensions; a tensor's layout follows from it.

    Place in the lowering: `plan` adds `dist.grid` to the module, `dist.split`
    to every operation and `dist.sync` to every parameter; `partition` turns
    them into local shapes and collectives, and keeps `#dist.layout` on what
    the program exchanges with its surroundings (inputs, outputs, variables).

        data = 4, rows of a [64, 10] tensor:     rank 0  rows  0..15
          #dist.layout<[[data], []]>             rank 1  rows 16..31  ...
  }] # attributeTable;
  let useDefaultAttributePrinterParser = 1;
}

class Dist_Attr<string name, string attrMnemonic>
    : AttrDef<Dist_Dialect, name> {
  let mnemonic = attrMnemonic;
  let hasCustomAssemblyFormat = 1;
  let genVerifyDecl = 1;
}

def Dist_GridAttr : Dist_Attr<"Grid", "grid"> {
  let summary = "the process grid: named axes and their sizes";
  let description = [{
    Ranks are numbered row-major: the last axis varies fastest.

        #dist.grid<node = 2, data = 4>

    The first axis of a model that was cut into stages is `pipe`. If pipeline
    ranks differ in size, the grid is ragged: an axis exists only `on` some of
    them, and the ranks of the others have the coordinate 0 on it. This grid has
    six ranks, of which four are in the first pipeline rank:

        #dist.grid<pipe = 2, data = 2 on [0], model = 2>

    Constraints: (C1) axis names are identifiers and distinct; (C2) sizes are
    positive; (C3) `on` lists increasing coordinates of the first axis, which
    has no such list itself.
  }];
  let parameters = (ins ArrayRefParameter<"::mlir::StringAttr">:$axes,
                        ArrayRefParameter<"int64_t">:$sizes,
                        ArrayRefParameter<"::mlir::DenseI64ArrayAttr">:$on);
  let builders = [AttrBuilder<(ins "::llvm::ArrayRef<::mlir::StringAttr>":$axes,
                                   "::llvm::ArrayRef<int64_t>":$sizes), [{
    return $_get($_ctxt, axes, sizes,
                 ::llvm::ArrayRef<::mlir::DenseI64ArrayAttr>());
  }]>];
  let extraClassDeclaration = [{
    /// Number of ranks: the product of the sizes, unless the grid is ragged.
    int64_t getNumRanks() const;
    bool isRagged() const { return !getOn().empty(); }
    /// Whether the ranks with the first coordinate `pipeRank` span an axis.
    bool hasAxisOn(int axis, int64_t pipeRank) const;
    /// The regular grid of those ranks, and the number of the first of them.
    GridAttr getSubGrid(int64_t pipeRank) const;
    int64_t getFirstRank(int64_t pipeRank) const;
    /// Index of `axis`, or -1.
    int findAxis(::llvm::StringRef axis) const;
    /// Size of `axis`; 1 for an axis the grid does not have.
    int64_t getAxisSize(::llvm::StringRef axis) const;
    /// Coordinate of `rank` on the axis number `axis`.
    int64_t getCoordinate(int64_t rank, int axis) const;
    /// Returns the numbers of those of `names` that the grid has.
    std::vector<int> findAxes(::llvm::ArrayRef<::mlir::Attribute> names) const;
    /// Returns the number of ranks that differ along these axes only.
    int64_t getSizeAlong(::llvm::ArrayRef<::mlir::Attribute> names) const;
    // Without these, an ArrayAttr would become a list of one element.
    std::vector<int> findAxes(::mlir::ArrayAttr names) const {
      return findAxes(names.getValue());
    }
    int64_t getSizeAlong(::mlir::ArrayAttr names) const {
      return getSizeAlong(names.getValue());
    }
    /// Returns the place of `rank` along some axes; the last one is fastest.
    int64_t getPlaceAlong(::llvm::ArrayRef<int> axes, int64_t rank) const;
  }];
}

def Dist_SplitAttr : Dist_Attr<"Split", "split"> {
  let summary = "grid axes for the iteration dimensions of a layer";
  let description = [{
    Dimensions not named stay whole. Axes on one dimension split it in order,
    the first coarsest. Parts are dealt out as in #dist.layout: balanced, in
    blocks, or by a table.

        dist.split = #dist.split<n = [data], co = [model]>
        dist.split = #dist.split<m = [data] by 16>
        dist.split = #dist.split<n = [data] at [0:3, 3:6, 6:9, 9:10]>

    Constraints: (C1) dimension names are distinct; (C2) no axis is used
    twice; (C3) no list of axes is empty; (C4) one positive block size per
    dimension; (C5) a table holds pairs.
  }];
  let parameters = (ins ArrayRefParameter<"::mlir::StringAttr">:$dims,
                        ArrayRefParameter<"::mlir::ArrayAttr">:$axes,
                        ArrayRefParameter<"int64_t">:$blocks,
                        ArrayRefParameter<"::mlir::DenseI64ArrayAttr">:$ranges);
  let extraClassDeclaration = [{
    /// A split into balanced parts.
    static SplitAttr getBalanced(::mlir::MLIRContext *context,
                                 ::llvm::ArrayRef<::mlir::StringAttr> dims,
                                 ::llvm::ArrayRef<::mlir::ArrayAttr> axes);
    /// Index of `dim` in the lists, or -1.
    int find(::llvm::StringRef dim) const;
    /// The axes that split `dim`; empty when it stays whole.
    ::llvm::ArrayRef<::mlir::Attribute> getAxesOf(::llvm::StringRef dim) const;
  }];
}

def Dist_LayoutAttr : Dist_Attr<"Layout", "layout"> {
  let summary = "where the elements of a tensor live";
  let description = [{
    One list of axes per dimension. An axis that splits no dimension either
    replicates the tensor (not mentioned), or holds a `partial` value that
    combines by sum, max, min or prod, or a value of its own (`varying`).

        #dist.layout<[[data], []]>              rows split, columns whole
        #dist.layout<[[]], partial sum [data]>  a gradient before reduction

    Parts are balanced in blocks of `by` elements (1 unless said): the first
    `blocks mod parts` parts hold one block more.

        #dist.layout<[[data] by 16, []]>        samples of 16 rows each

    Other parts are given by a table of ranges, one per part. Ranges that
    overlap say that ranks hold their neighbours' rows too (a halo).

        #dist.layout<[[data] at [0:3, 3:6, 6:9, 9:10], []]>
        #dist.layout<[[], [], [rows] at [0:5, 3:8], []]>

    Constraints: (C1) no axis is used twice; (C2) the partial kind is sum,
    max, min or prod and given exactly when there are partial axes; (C3) one
    positive block size per dimension; (C4) a table holds pairs and belongs to
    a dimension with axes.
  }];
  let parameters = (ins ArrayRefParameter<"::mlir::ArrayAttr">:$dims,
                        ArrayRefParameter<"int64_t">:$blocks,
                        ArrayRefParameter<"::mlir::DenseI64ArrayAttr">:$ranges,
                        "::partita::dist::Combine":$partialKind,
                        ArrayRefParameter<"::mlir::StringAttr">:$partial,
                        ArrayRefParameter<"::mlir::StringAttr">:$varying);
  let extraClassDeclaration = [{
    /// Every dimension whole, every axis replicating.
    static LayoutAttr getReplicated(::mlir::MLIRContext *context,
                                    unsigned rank);
    bool isReplicated() const;
    /// Whether dimension `dim` is split.
    bool isSplit(unsigned dim) const { return !getDims()[dim].empty(); }
    bool isPartial() const { return !getPartial().empty(); }
    /// The axes of dimension `dim`.
    ::llvm::ArrayRef<::mlir::Attribute> getAxesOf(unsigned dim) const {
      return getDims()[dim].getValue();
    }
  }];
}

def Dist_SyncMethod : I32EnumAttr<"SyncMethod", "how a gradient is combined", [
    I32EnumAttrCase<"all_reduce", 0>, I32EnumAttrCase<"parameter_server", 1>,
    I32EnumAttrCase<"factor_broadcast", 2>, I32EnumAttrCase<"zero1", 3>,
    I32EnumAttrCase<"zero2", 4>, I32EnumAttrCase<"zero3", 5>]> {
  let cppNamespace = "::partita::dist";
}

def Dist_Algorithm : I32EnumAttr<"Algorithm", "how an all_reduce travels", [
    I32EnumAttrCase<"automatic", 0>, I32EnumAttrCase<"direct", 1>,
    I32EnumAttrCase<"ring", 2>, I32EnumAttrCase<"tree", 3>,
    I32EnumAttrCase<"hierarchical", 4>]> {
  let cppNamespace = "::partita::dist";
}

def Dist_SyncAttr : Dist_Attr<"Sync", "sync"> {
  let summary = "how the gradient of a parameter is combined over ranks";
  let description = [{
        dist.sync = #dist.sync<all_reduce [data]>
        dist.sync = #dist.sync<all_reduce [node, data] by hierarchical>
        dist.sync = #dist.sync<parameter_server [data]>
        dist.sync = #dist.sync<factor_broadcast [data]>

    The axes are those over which each rank's gradient is a partial sum.

    - all_reduce: every rank gets the sum and makes the update.
    - parameter_server: each rank of the group owns an equal share of the
      parameters: it gets the sum for its share, updates it, and the others
      fetch it (Li et al., OSDI'14; shares of all layers as in Poseidon, Zhang
      et al., ATC'17, section 4).
    - factor_broadcast: the gradient is a product of two matrices, one row of
      each per sample; ranks gather the rows and multiply (Xie et al., UAI'16;
      Poseidon, section 3.2). No axes are left to sum over.
    - zero1, zero2, zero3: the ranks shard the optimizer state; the gradient
      too; the value too (Rajbhandari et al., SC'20). A frozen parameter may
      have zero3, with the axes over which its value is sharded.

    Constraints: (C1) axes are distinct; (C2) only an all_reduce has an
    algorithm.
  }];
  let parameters = (ins "::partita::dist::SyncMethod":$method,
                        ArrayRefParameter<"::mlir::StringAttr">:$axes,
                        "::partita::dist::Algorithm":$algorithm);
}

def Dist_MicroStepsAttr : Dist_Attr<"MicroSteps", "micro_steps"> {
  let summary = "how the shards of the batch fall into micro-batches";
  let description = [{
    The module attribute `dist.micro_steps`. The batch is sharded over `axes`.
    Shard i runs `trips[i]` micro-batches of `sizes[i]` samples, then one of
    `last[i]` samples. `batchNorm`: statistics are taken per micro-batch.

        #dist.micro_steps<axes = ["data"], sizes = [4, 4], trips = [3, 3],
                          last = [2, 1]>

    Constraints: (C1) one entry per shard in each list; (C2) entries lie in
    [0, 2^24], and no last micro-batch is larger than the others; (C3) both
    functions have samples.
  }];
  let parameters = (ins "::mlir::ArrayAttr":$axes,
    "::mlir::DenseI64ArrayAttr":$sizes, "::mlir::DenseI64ArrayAttr":$trips,
    "::mlir::DenseI64ArrayAttr":$last,
    DefaultValuedParameter<"bool", "false">:$batchNorm);
  let hasCustomAssemblyFormat = 0;
  let assemblyFormat = "`<` struct(params) `>`";
  let genVerifyDecl = 1;
  let extraClassDeclaration = [{
    static constexpr ::llvm::StringLiteral kKey = "dist.micro_steps";
    /// Positions in the batch are exact in f32 up to here.
    static constexpr int64_t kMostSamples = 1 << 24;
    /// That of the module that is or holds `op`; null without accumulation.
    static MicroStepsAttr of(::mlir::Operation *op);
    /// Samples over all shards: of @step or of the other functions; of a step.
    int64_t getSamples(bool ofStep) const;
    int64_t getBatch() const;
    int64_t getTripsOf(GridAttr grid, int64_t rank) const;
  }];
}

def Dist_PipelineOrder : I32EnumAttr<"PipelineOrder",
    "the order of a pipeline's passes", [
    I32EnumAttrCase<"gpipe", 0>, I32EnumAttrCase<"one_f_one_b", 1>,
    I32EnumAttrCase<"zero_bubble", 2>]> {
  let cppNamespace = "::partita::dist";
}

def Dist_PipelineAttr : Dist_Attr<"Pipeline", "pipeline"> {
  let summary = "stages of consecutive layers on separate ranks";
  let description = [{
    The module attribute `dist.pipeline`. Stage s consists of the operations
    with `dist.stage = s`, and runs on the pipeline rank `placement[s]`. A
    pipeline rank is a group of ranks with the grid of the plan. With `widths`,
    the first axis of that grid has so many ranks in each. `partita-cut-stages`
    puts the axis `pipe` in front of the grid.

        #dist.pipeline<placement = [0, 1, 2, 0], order = one_f_one_b>
        #dist.pipeline<placement = [0, 1], order = gpipe, widths = [2, 1]>

    - gpipe: all forward passes, then all backward passes.
    - one_f_one_b: a stage runs `warmup` forward passes for each later stage,
      then forward and backward passes in turn.
    - zero_bubble: the same, and weight gradients wait for idle time.

    Constraints: (C1) there are 2 to 1024 stages; (C2) they use the pipeline
    ranks from 0 on without a gap, at least two of them; (C3) `widths` has a
    positive entry for each pipeline rank; (C4) `warmup` lies in [1, 4096].
  }];
  let parameters = (ins "::mlir::DenseI64ArrayAttr":$placement,
    EnumParameter<Dist_PipelineOrder>:$order,
    DefaultValuedParameter<"int64_t", "1">:$warmup,
    OptionalParameter<"::mlir::DenseI64ArrayAttr">:$widths);
  let hasCustomAssemblyFormat = 0;
  let assemblyFormat = "`<` struct(params) `>`";
  let extraClassDeclaration = [{
    static constexpr ::llvm::StringLiteral kKey = "dist.pipeline";
    static constexpr ::llvm::StringLiteral kAxis = "pipe";
    static constexpr int64_t kMostStages = 1024;
    /// Tools follow each micro-batch of a pipeline, so their number is limited.
    static constexpr int64_t kMostMicroBatches = 4096;
    /// That of the module that is or holds `op`; null without stages.
    static PipelineAttr of(::mlir::Operation *op);
    int64_t getNumStages() const { return getPlacement().size(); }
    int64_t getNumPipeRanks() const;
    /// The stages of a pipeline rank, in increasing order.
    ::llvm::SmallVector<int64_t> getStagesOf(int64_t pipeRank) const;
    /// The grid of all ranks, given that of the plan.
    GridAttr getFullGrid(GridAttr planned) const;
  }];
}

def Dist_Topology : I32EnumAttr<"Topology", "who averages with whom", [
    I32EnumAttrCase<"complete", 0>, I32EnumAttrCase<"ring", 1>,
    I32EnumAttrCase<"exp", 2>, I32EnumAttrCase<"aer", 3>]> {
  let cppNamespace = "::partita::dist";
}

def Dist_OuterStepAttr : Dist_Attr<"OuterStep", "outer_step"> {
  let summary = "the outer optimizer of DiLoCo";
  let description = [{
    The `outer` of a `#dist.gossip`. Replicas keep shared parameters, and mix
    their differences from these, in `bits` bits for an element. The mean
    difference is the gradient of a step of SGD with Nesterov momentum, whose
    result a replica takes `delay` steps after it has sent its difference
    (Douillard et al., "Streaming DiLoCo", 2025). The mean is weighted by the
    `samples` that each replica has in a step, once these are known. Without a
    `momentum`, the program chooses it from the length of its run.

        #dist.outer_step<lr = 0.7, momentum = 0.9, delay = 1, bits = 4>

    Constraints: (C1) `lr` is positive and `momentum` lies in [0, 1); (C2)
    `delay` is not negative; (C3) `bits` is 4, 8, 16 or 32.
  }];
  let parameters = (ins "::mlir::FloatAttr":$lr,
    OptionalParameter<"::mlir::FloatAttr">:$momentum,
    "int64_t":$delay, "int64_t":$bits,
    OptionalParameter<"::mlir::DenseI64ArrayAttr">:$samples);
  let hasCustomAssemblyFormat = 0;
  let assemblyFormat = "`<` struct(params) `>`";
}

def Dist_GossipAttr : Dist_Attr<"Gossip", "gossip"> {
  let summary = "replicas that average their parameters instead of gradients";
  let description = [{
    The module attribute `dist.gossip`. The ranks with the same coordinates on
    `axes` are a replica, which trains on its own samples. In each step it
    averages its parameters with the replicas that `topology` gives it (Wang et
    al., ICLR'25). `nodes` counts the replicas of each node, in order. A
    parameter mixes in one of `every` steps, which its `dist.mix_phase` names.

        #dist.gossip<topology = aer, axes = ["data"], nodes = [4, 4], every = 2>

    With `outer`, the phases are equal fragments of the model, and the mix is no
    part of `@step`: it runs on the hosts, beside the steps that follow.

    Constraints: (C1) the axes are strings, and only a single replica with
    `outer` has none; (C2) there are
    nodes, each with a replica; (C3) `every` lies in [1, 1024]; (C4) with
    `outer`, the topology is complete, the delay is at most `every`, and any
    `samples` have a number for each replica.
  }];
  let parameters = (ins EnumParameter<Dist_Topology>:$topology,
    "::mlir::ArrayAttr":$axes, "::mlir::DenseI64ArrayAttr":$nodes,
    DefaultValuedParameter<"int64_t", "1">:$every,
    OptionalParameter<"OuterStepAttr">:$outer);
  let hasCustomAssemblyFormat = 0;
  let assemblyFormat = "`<` struct(params) `>`";
  let extraClassDeclaration = [{
    static constexpr ::llvm::StringLiteral kKey = "dist.gossip";
    static constexpr int64_t kMostPhases = 1024;
    /// That of the module that is or holds `op`; null without gossip.
    static GossipAttr of(::mlir::Operation *op);
    int64_t getNumReplicas() const;
    bool hasAxis(::mlir::Attribute axis) const {
      return ::llvm::is_contained(getAxes(), axis);
    }
  }];
}

def Dist_Sharing : I32EnumAttr<"Sharing", "who has a port of a link alone", [
    I32EnumAttrCase<"device", 0>, I32EnumAttrCase<"node", 1>]> {
  let cppNamespace = "::partita::dist";
}

class Dist_Figure<string unit, string default = ""> : APFloatParameter<unit> {
  let parser = "parseFigure($_parser)";
  let printer = "$_printer.printFloat($_self)";
  let defaultValue =
      !if(!empty(default), "", "::llvm::APFloat(" # default # ")");
}
class Dist_Count<string default> : DefaultValuedParameter<"int64_t", default>;
def Dist_Text : DefaultValuedParameter<"::mlir::StringAttr",
                                       "::mlir::StringAttr::get($_ctxt)">;
def Dist_OptionalLink : OptionalParameter<"::partita::dist::LinkAttr"> {
  let printer = "$_printer << $_self";
}
class Dist_List<string element> : OptionalArrayRefParameter<element> {
  let parser = "parseList<" # element # ">($_parser)";
  let printer = "printList($_printer, $_self)";
}

def Dist_DeviceGroupAttr : Dist_Attr<"DeviceGroup", "devices"> {
  let summary = "nodes of a machine that are alike";
  let description = [{
        #dist.devices<"a100-80", nodes = 4, devices = 2, memory = 8.0e+10,
                      flops = 1.95e+13, bandwidth = 2.039e+12, price = 3.2>

    `nodes` nodes with `devices` devices each (1 where not said). `memory` in
    bytes, `flops` operations per second in single precision, `tf32_flops` and
    `half_flops` those of tensor cores, if there are any, `bandwidth` of the
    memory in bytes per second; `price` of a device and `node_price` of a node
    without its devices for an hour. Where devices are CPUs, `cores` is how many
    the ranks of a machine share, `threads` how many a rank takes (0, as programs
    choose them, where not said) and `containers` how many of the nodes are on
    one machine (1 where not said); `cores` is 0 for other devices. `source` says where the figures come from,
    `calibration` which of the module's `dist.calibrations` has measured times.
    `profile` lists pairs of a micro-batch size and the seconds that a device
    took for its forward and backward pass, with the model `profile_model`.
    `site` names the place of the nodes, for the `pairs` of the machine.
    `host_memory` is a node's main memory in bytes, `host_bandwidth` the bytes
    per second of that memory, and `host_link` those between it and one device
    in each direction. Groups with the same `host` are one node.

    Constraints: (C1) the kind has a name; (C2) nodes and devices are from 1 to
    1048576; (C3) memory, flops and bandwidth are positive and finite, as are
    the rates of tensor cores and the figures of the host where given; (C4)
    prices are finite and not negative; (C5) cores and threads are from 0 to
    1048576, containers a divisor of the nodes, and without cores there are
    neither; (C6) the sizes of a profile are whole, positive and increasing, and
    its times positive and finite; (C7) a group with a `host` has one node.
  }];
  let parameters = (ins
    "::mlir::StringAttr":$kind, Dist_Count<"1">:$nodes,
    Dist_Count<"1">:$devices, Dist_Figure<"bytes">:$memory,
    Dist_Figure<"per second">:$flops,
    Dist_Figure<"per second", "0.0">:$tf32_flops,
    Dist_Figure<"per second", "0.0">:$half_flops,
    Dist_Figure<"bytes per second">:$bandwidth,
    Dist_Figure<"per hour", "0.0">:$price,
    Dist_Figure<"per hour", "0.0">:$node_price,
    Dist_Count<"0">:$cores, Dist_Count<"0">:$threads,
    Dist_Count<"1">:$containers, Dist_Text:$source, Dist_Text:$calibration,
    DefaultValuedParameter<"::mlir::DenseF64ArrayAttr",
        "::mlir::DenseF64ArrayAttr::get($_ctxt, {})">:$profile,
    Dist_Text:$profile_model, Dist_Text:$site,
    Dist_Figure<"bytes", "0.0">:$host_memory,
    Dist_Figure<"bytes per second", "0.0">:$host_link,
    Dist_Figure<"bytes per second", "0.0">:$host_bandwidth, Dist_Text:$host);
  let hasCustomAssemblyFormat = 0;
  let assemblyFormat = [{
    `<` $kind `,` struct($nodes, $devices, $memory, $flops, $bandwidth,
        $tf32_flops, $half_flops, $price, $node_price, $cores, $threads,
        $containers, $source, $calibration, $profile, $profile_model, $site,
        $host, $host_memory, $host_link, $host_bandwidth) `>`
  }];
}

def Dist_LinkAttr : Dist_Attr<"Link", "link"> {
  let summary = "what joins the devices of a node, or nodes";
  let description = [{
        #dist.link<"ethernet-25", bandwidth = 3.125e+9, latency = 3.0e-5,
                   sharing = node, oversubscription = 3.0>

    `bandwidth` of one direction of a port in bytes per second, `latency` in
    seconds. `sharing`: the devices of a node share a port, or each has its own
    (device, where not said). `oversubscription`: what all ports together could
    send over what the switch can pass on (1 where not said). `burst`: bytes
    that may pass at once after a pause (0 where not said). With a
    `calibration`, the name is the level that was measured. `from` and `to` are
    the two sites that a link among the `pairs` of a machine joins.

    Constraints: (C1) the link has a name; (C2) the bandwidth is positive (it is
    infinite where no cost of bytes was measured), the latency finite and not
    negative; (C3) the oversubscription is finite and at least 1; (C4) the burst
    is finite and not negative.
  }];
  let parameters = (ins
    "::mlir::StringAttr":$name, Dist_Figure<"bytes per second">:$bandwidth,
    Dist_Figure<"seconds">:$latency,
    DefaultValuedParameter<"::partita::dist::Sharing",
                           "::partita::dist::Sharing::device">:$sharing,
    Dist_Figure<"ratio", "1.0">:$oversubscription,
    Dist_Figure<"bytes", "0.0">:$burst, Dist_Text:$source,
    Dist_Text:$calibration, Dist_Text:$from, Dist_Text:$to);
  let hasCustomAssemblyFormat = 0;
  let assemblyFormat = [{
    `<` $name `,` struct($bandwidth, $latency, $sharing, $oversubscription,
        $burst, $source, $calibration, $from, $to) `>`
  }];
}

def Dist_MachineAttr : Dist_Attr<"Machine", "machine"> {
  let summary = "the cluster a program is planned for";
  let description = [{
    Groups of nodes and the links between devices, as a machine file describes
    them (dialects/Dist/Machine/Machine.h), on the module as `dist.machine`.

        dist.machine = #dist.machine<"home",
          groups = [#dist.devices<"cpu-core", nodes = 4, ...>],
          between = #dist.link<"ethernet-1", ...>>

    `pairs` lists links that take the place of `between` for the nodes of two
    sites.

    Measured times stand beside it, as the text of the calibration files
    (passes/Analysis/Calibration/Calibration.h):

        dist.calibrations = {"host.json" = dense_resource<...> : tensor<...xi8>}

    Constraints: (C1) there is a group; (C2) nodes with several devices have a
    link `inside`; (C3) several nodes have a link `between`; (C4) the groups of
    a `host` follow each other, and agree in `site`, `node_price`, `host_memory`
    and `host_bandwidth`.
  }];
  let parameters = (ins
    "::mlir::StringAttr":$name,
    Dist_List<"::partita::dist::DeviceGroupAttr">:$groups,
    Dist_OptionalLink:$inside, Dist_OptionalLink:$between,
    Dist_List<"::partita::dist::LinkAttr">:$pairs);
  let hasCustomAssemblyFormat = 0;
  let assemblyFormat =
      "`<` $name `,` struct($groups, $inside, $between, $pairs) `>`";
}

#endif // PARTITA_DIALECTS_DIST_IR_DISTDIALECT_TD
