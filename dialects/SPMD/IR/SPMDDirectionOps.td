//===- SPMDDirectionOps.td - Ends of a direction -----------*- tablegen -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// These operations join a function of the phase `directions` to the buckets of
// its step. SPMDOps.td includes this file.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_SPMD_IR_SPMDDIRECTIONOPS_TD
#define PARTITA_DIALECTS_SPMD_IR_SPMDDIRECTIONOPS_TD

def SPMD_LoadShardOp : SPMD_Op<"load_shard", [MemoryEffects<[MemRead]>]> {
  let summary = "the part of a parameter or gradient that a rank updates";
  let description = [{
    The result is the reduced `gradient` of the parameter, or else its value.
    Under ZeRO, its layout also shards the rows as their bucket does.

        %g = spmd.load_shard gradient @w {layout = #dist.layout<[[data], []]>}
            : tensor<8x16xf32>

    Constraints: (C1) the function has the phase `directions`.
  }];
  let arguments = (ins UnitAttr:$gradient, FlatSymbolRefAttr:$variable,
                       SPMD_Layout:$layout);
  let results = (outs AnyRankedTensor:$y);
  let assemblyFormat = "(`gradient` $gradient^)? $variable attr-dict `:` type($y)";
  let hasVerifier = 1;
}

def SPMD_StoreDirectionOp : SPMD_Op<"store_direction",
                                    [MemoryEffects<[MemWrite]>]> {
  let summary = "give an update a direction in place of its gradient";
  let description = [{
    The operand overwrites the gradient that `spmd.load_shard` has read, and has
    the same layout.

        spmd.store_direction @w, %d {layout = #dist.layout<[[data], []]>}
            : tensor<8x16xf32>

    Constraints: (C1) the function has the phase `directions`.
  }];
  let arguments = (ins FlatSymbolRefAttr:$variable, AnyRankedTensor:$x,
                       SPMD_Layout:$layout);
  let assemblyFormat = "$variable `,` $x attr-dict `:` type($x)";
  let hasVerifier = 1;
}

def SPMD_StepScalarOp : SPMD_Op<"step_scalar", [Pure]> {
  let summary = "a number that is known when the update begins";
  let description = [{
    "gradient_factor" clips gradients and undoes their loss scale; it is not
    positive in a step that is skipped. "update_count" counts the updates from 1.
    "momentum" is `value`. A group with a `schedule` takes its prior updates and
    its momentum from `--schedule-table`.

        %m = spmd.step_scalar "momentum" {schedule = 1, value = 0.95} : tensor<f32>

    Constraints: (C1) the function has the phase `directions`; (C2) the kind is
    one of these three.
  }];
  let arguments = (ins StrAttr:$kind, SPMD_Count:$schedule,
                       OptionalAttr<F64Attr>:$value);
  let results = (outs 0DTensorOf<[F32]>:$y);
  let assemblyFormat = "$kind attr-dict `:` type($y)";
  let extraClassDeclaration = [{
    static constexpr ::llvm::StringLiteral kFactor = "gradient_factor",
        kCount = "update_count", kMomentum = "momentum";
  }];
  let hasVerifier = 1;
}

#endif // PARTITA_DIALECTS_SPMD_IR_SPMDDIRECTIONOPS_TD
