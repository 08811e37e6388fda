//===- SPMDMessageOps.td - Messages between stages ---------*- tablegen -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// SPMDOps.td includes this file behind the definitions that it needs.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_SPMD_IR_SPMDMESSAGEOPS_TD
#define PARTITA_DIALECTS_SPMD_IR_SPMDMESSAGEOPS_TD

// The attributes of both ends of a message.
defvar SPMD_MessageEnd = (ins I64Attr:$channel, I64Attr:$pipe_rank,
    DefaultValuedOptionalAttr<SPMD_PayloadAttr, "Payload::values">:$purpose,
    OptionalAttr<SPMD_ReshardAttr>:$reshard, UnitAttr:$downcast,
    OptionalAttr<DenseI64ArrayAttr>:$peers);

def SPMD_SendOp : SPMD_Op<"send", [MemoryEffects<[MemRead, MemWrite]>]> {
  let summary = "give a value to another pipeline rank";
  let description = [{
    A channel holds all values that one fragment computes for one fragment of
    the pipeline rank `pipe_rank`. Its nth send meets its nth receive. The
    message leaves after the fragment has ended.

        spmd.send %x on 0 to 1 {reshard = #spmd.reshard<...>} : tensor<8x4xf32>

    `reshard` has the layouts on both sides, and `downcast` asks for bf16.
    `partita-lower-transfers` replaces both by `peers`: each rank of the class
    then sends all of the operand to the rank that this list gives it. The
    purpose is `gradients` for the sums of a parameter that stages share, and
    `result` for the loss.

    Constraints: (C1) the channel is not negative; (C2) there is either a
    `reshard` or `peers`.
  }];
  let arguments = !con((ins AnyRankedTensor:$x), SPMD_MessageEnd);
  let assemblyFormat = [{
    $x `on` $channel `to` $pipe_rank (`for` `` $purpose^)? attr-dict `:` type($x)
  }];
  let hasVerifier = 1;
}

def SPMD_ReceiveOp : SPMD_Op<"receive", [MemoryEffects<[MemRead, MemWrite]>]> {
  let summary = "take a value from another pipeline rank";
  let description = [{
    The other end of an `spmd.send`, with the same attributes and constraints.
    The message has arrived before the fragment begins.

        %x = spmd.receive on 0 from 0 {peers = array<i64: 0>} : tensor<8x4xf32>
  }];
  let arguments = SPMD_MessageEnd;
  let results = (outs AnyRankedTensor:$y);
  let assemblyFormat = [{
    `on` $channel `from` $pipe_rank (`for` `` $purpose^)? attr-dict `:` type($y)
  }];
  let hasVerifier = 1;
}

def SPMD_TransferOp : SPMD_Op<"transfer", []> {
  let summary = "send and receive messages that progress together";
  let description = [{
    It stands between the calls of a schedule, or among the actions of a
    function without one. It runs on the comm stream, once the compute stream
    has come this far. A message is the content of the channel's mailboxes (see
    `spmd.buffer`) for a micro-batch, and may block until the peer has reached
    the transfer with its other end. The transfer ends when all messages have.

        spmd.transfer send 0 batch 3, receive 1 batch 1

    Constraints: (C1) there is a message, and no channel has two; (C2) channels
    and micro-batches are not negative.
  }];
  let arguments =
      (ins TypedArrayAttrBase<SPMD_MessageAttr, "messages">:$messages);
  let assemblyFormat = "custom<Messages>($messages) attr-dict";
  let hasVerifier = 1;
}

def SPMD_AwaitOp : SPMD_Op<"await", []> {
  let summary = "let the compute stream wait for a transfer";
  let description = [{
    It waits for the latest transfer of this step that uses the same bytes of
    the channel's mailboxes as the current micro-batch, and for nothing if there
    is none. A fragment does so before it reads what it receives or overwrites
    what was sent. Without a channel it waits for all transfers.
  }];
  let arguments = (ins OptionalAttr<I64Attr>:$channel);
  let assemblyFormat = "`` custom<OptionalChannel>($channel) attr-dict";
}

#endif // PARTITA_DIALECTS_SPMD_IR_SPMDMESSAGEOPS_TD
