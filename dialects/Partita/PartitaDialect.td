//===- PartitaDialect.td - Attributes of a whole program ---*- tablegen -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_PARTITA_PARTITADIALECT_TD
#define PARTITA_DIALECTS_PARTITA_PARTITADIALECT_TD

include "dialects/Partita/Discardables.td"
include "mlir/IR/OpBase.td"

def Partita_Dialect : DialectWith<"partita", [
  Discardable<"version", StringKind, "module",
      "The version of Partita that has written the module.">,
  Discardable<"request", DictionaryKind, "module",
      "The options of the compilation that has made the module, by flag.">,
  Discardable<"batch", IntegerKind, "module",
      "The samples of a step, on all ranks together.">,
  Discardable<"function", DictionaryKind, "module",
      "The step is a function without loss, optimizer or state. `weights` and "
      "`data` say how the caller's tensors lie: `first`, `replicated` or "
      "`rows`.">,
  Discardable<"gradient_of", StringKind, "argument, result",
      "In a function, this is the gradient of the output, input or weight of "
      "that name, and belongs to the backward pass.">,
  Discardable<"saved_bytes", IntegerKind, "`spmd.class`",
      "In a function, the size of the block in which a forward call leaves "
      "values for its backward call. It follows the arena's persistent part.">,
  Discardable<"loss", StringKind, "module", "The name of the loss.">,
  Discardable<"class_weights", FloatsKind, "module",
      "The weight of each class in the loss.">,
  Discardable<"token_input", StringKind, "module",
      "The input whose next tokens are the labels.">,
  Discardable<"optimizer", StringKind, "module", "The name of the optimizer.">,
  Discardable<"lr", FloatKind, "module",
      "The default learning rate of the program.">,
  Discardable<"clip_norm", FloatKind, "module",
      "The global norm to which gradients are clipped.">,
  Discardable<"precision", StringKind, "module",
      "The mixed precision that has been applied.">,
  Discardable<"small_state", StringKind, "module",
      "The options that store trained tensors or their moments in fewer bits, "
      "as messages name them.">,
  Discardable<"shard_multiple", IntegerKind, "module",
      "The shards of buckets begin at multiples of so many elements; 16 where "
      "it is absent.">,
  Discardable<"directed", ListKind, "module",
      "The names of the parameters whose updates read a direction, as those of "
      "Muon do.">,
  Discardable<"hidden_matrices", IntegerKind, "variable",
      "The weight belongs to a hidden layer, and consists of so many matrices.">,
  Discardable<"direction_state", UnitKind, "variable",
      "A direction keeps this optimizer state, which lies in no bucket.">,
  Discardable<"loss_scale", SymbolKind, "module",
      "The variable by which the loss is scaled.">,
  Discardable<"unscale", SymbolKind, "module",
      "The variable by which updates multiply the gradients of a scaled loss.">,
  Discardable<"good_steps", SymbolKind, "module",
      "The variable that counts the steps since the scale last changed.">,
  Discardable<"settings", DictionaryKind, "module",
      "The choices that change what is trained, as strings under the names of "
      "their flags. A resumed run reports those that differ.">,
  Discardable<"rewrites", StringKind, "module",
      "The rewrites that have changed the form of the graph, separated by "
      "commas. `defaults` says that no option has turned one off.">,
  Discardable<"kept_layers", ListKind, "module",
      "The layers that rewrites leave as they are, because a pin names them.">,
  Discardable<"dropped_layers", ListKind, "module",
      "The layers of metrics that micro-batches have left out. A plan may "
      "still name them.">,
  Discardable<"image_options", StringKind, "module",
      "The flags with which the program prepares images by default.">,
  Discardable<"semantics", StringKind, "module",
      "How a step differs from that of one rank on the whole batch.">,
  Discardable<"sample_flops", FloatKind, "module",
      "The FLOPs of one sample in the matmuls and convolutions of the "
      "unsharded step. They relate a profile of the machine to this model.">,
  Discardable<"open_micro_batch", UnitKind, "module",
      "The step can be accumulated, and its `dist.micro_batch` is still to be "
      "chosen.">,
  Discardable<"first_layers", ListKind, "module",
      "The layer with which each stage after the first begins.">,
  Discardable<"stage_rules", ListKind, "module",
      "The rules of `--stage`, if stages are not runs of layers in the order "
      "of the model.">,
  Discardable<"inputs", ListKind, "module",
      "The names of all inputs of a pipeline, in the order that the program "
      "would give them without stages.">,
  Discardable<"flops", FloatKind, "`spmd.class`",
      "The FLOPs of one of its ranks in a step.">,
  Discardable<"model_hash", StringKind, "module",
      "What identifies the model in the weights files that the program "
      "writes.">,
  Discardable<"schedule_hash", StringKind, "module",
      "The hash of the certificate, which ties traces to their program.">
]> {
  let cppNamespace = "::partita";
  let summary = "what one phase records about the whole program for later ones";
  let description = [{
    This dialect has no operations. Its attributes outlive the operations of
    `nn`, and most of them end in the emitted program or its certificate. It is
    loaded with `nn`.
  }] # attributeTable;
}

#endif // PARTITA_DIALECTS_PARTITA_PARTITADIALECT_TD
