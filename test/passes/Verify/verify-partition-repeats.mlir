// The verifier checks equal operations once. One that differs from a correct
// one in any respect is checked for itself.
// RUN: partita-opt %s -split-input-file -verify-diagnostics -partita-verify-partition

#rows = #dist.layout<[[data], []]>
#columns = #dist.layout<[[], [data]]>
#byRows = #dist.split<d0 = [data]>
module attributes {dist.grid = #dist.grid<data = 2>} {
  spmd.class @c0 ranks [0, 1]
  func.func @step_c0(%x: tensor<2x2xf32> {dist.layout = #rows, spmd.global = tensor<4x2xf32>},
                     %y: tensor<2x2xf32> {dist.layout = #columns, spmd.global = tensor<2x4xf32>})
      attributes {spmd.class = @c0, spmd.phase = #spmd.phase<step>} {
    %0 = nn.relu %x {spmd.split = #byRows} : tensor<2x2xf32>
    %1 = nn.relu %0 {spmd.split = #byRows} : tensor<2x2xf32>
    // The text is the same, but the operand lies elsewhere.
    // expected-error @+1 {{needs [0, 1) of dimension 0 of operand 0 on rank 0}}
    %2 = nn.relu %y {spmd.split = #byRows} : tensor<2x2xf32>
    // A fault that is repeated is reported again.
    // expected-error @+1 {{needs [0, 1) of dimension 0 of operand 0 on rank 0}}
    %3 = nn.relu %y {spmd.split = #byRows} : tensor<2x2xf32>
    // The result of a repetition has its placement, which this split does not fit.
    // expected-error @+1 {{needs [0, 4) of dimension 0 of operand 0 on rank 0}}
    %4 = nn.relu %1 {spmd.split = #dist.split<d1 = [data]>} : tensor<2x2xf32>

    // These differ in an attribute that the operation stores as a property.
    %5 = nn.transpose %x {permutation = array<i64: 0, 1>, spmd.split = #byRows} : tensor<2x2xf32>
    %6 = nn.transpose %x {permutation = array<i64: 1, 0>, spmd.split = #byRows} : tensor<2x2xf32>
    %same = nn.relu %5 {spmd.split = #byRows} : tensor<2x2xf32>
    // expected-error @+1 {{needs [0, 1) of dimension 0 of operand 0 on rank 0}}
    %other = nn.relu %6 {spmd.split = #byRows} : tensor<2x2xf32>

    // These differ in the type of their result.
    %7 = spmd.all_gather %x over ["data"] from #rows to <[[], []]> of tensor<4x2xf32> : tensor<2x2xf32> -> tensor<4x2xf32>
    // expected-error @+1 {{a value has type tensor<3x2xf32>, but rank 0 holds tensor<4x2xf32>}}
    %8 = spmd.all_gather %x over ["data"] from #rows to <[[], []]> of tensor<4x2xf32> : tensor<2x2xf32> -> tensor<3x2xf32>
    return
  }
}

// -----

// Repetitions count when the classes are compared.
#rows = #dist.layout<[[data]]>
module attributes {dist.grid = #dist.grid<data = 2>} {
  spmd.class @c0 ranks [0]
  spmd.class @c1 ranks [1]
  func.func @step_c0(%x: tensor<2xf32> {dist.layout = #rows, spmd.global = tensor<4xf32>})
      attributes {spmd.class = @c0, spmd.phase = #spmd.phase<step>} {
    %0 = spmd.all_gather %x over ["data"] from #rows to <[[]]> of tensor<4xf32> : tensor<2xf32> -> tensor<4xf32>
    %1 = spmd.all_gather %x over ["data"] from #rows to <[[]]> of tensor<4xf32> : tensor<2xf32> -> tensor<4xf32>
    return
  }
  // expected-error @+1 {{the class issues 1 collectives over ["data"], but @step_c0 issues 2}}
  func.func @step_c1(%x: tensor<2xf32> {dist.layout = #rows, spmd.global = tensor<4xf32>})
      attributes {spmd.class = @c1, spmd.phase = #spmd.phase<step>} {
    %0 = spmd.all_gather %x over ["data"] from #rows to <[[]]> of tensor<4xf32> : tensor<2xf32> -> tensor<4xf32>
    return
  }
  func.func @eval_c0(%x: tensor<2xf32> {dist.layout = #rows, spmd.global = tensor<4xf32>})
      attributes {spmd.class = @c0, spmd.phase = #spmd.phase<eval>} {
    %0 = nn.relu %x {spmd.split = #dist.split<d0 = [data]>} : tensor<2xf32>
    %1 = nn.relu %x {spmd.split = #dist.split<d0 = [data]>} : tensor<2xf32>
    return
  }
  // expected-error @+1 {{the class runs 1 operations, but @eval_c0 runs 2}}
  func.func @eval_c1(%x: tensor<2xf32> {dist.layout = #rows, spmd.global = tensor<4xf32>})
      attributes {spmd.class = @c1, spmd.phase = #spmd.phase<eval>} {
    %0 = nn.relu %x {spmd.split = #dist.split<d0 = [data]>} : tensor<2xf32>
    return
  }
}
