// RUN: partita-opt %s -split-input-file -verify-diagnostics

func.func @f() {
  %host = spmd.buffer temporary "h" at host 64 : memref<4xf32>
  %device = spmd.buffer temporary "d" at 0 : memref<4xf32>
  // expected-error @+1 {{must stage operand 0 exactly if it lies on the host}}
  spmd.launch "nn.relu" on compute(%host) -> (%device) : (memref<4xf32>) -> (memref<4xf32>)
  return
}

// -----

func.func @f() {
  %host = spmd.buffer temporary "h" at host 64 : memref<4xf32>
  %device = spmd.buffer temporary "d" at 0 : memref<4xf32>
  // expected-error @+1 {{needs an entry of 'staged' for each operand}}
  spmd.launch "nn.relu" on compute(%host) -> (%device) attributes {staged = array<i64: 64>} : (memref<4xf32>) -> (memref<4xf32>)
  return
}

// -----

func.func @f() {
  %host = spmd.buffer temporary "h" at host 64 : memref<4xf32>
  %device = spmd.buffer temporary "d" at 0 : memref<4xf32>
  // expected-error @+1 {{stages operand 1 at two offsets}}
  spmd.launch "nn.relu" on compute(%host) -> (%host) attributes {staged = array<i64: 64, 128>} : (memref<4xf32>) -> (memref<4xf32>)
  return
}

// -----

func.func @f() {
  %host = spmd.buffer temporary "h" at host 64 : memref<4xf32>
  %device = spmd.buffer temporary "d" at 0 : memref<4xf32>
  // expected-error @+1 {{cannot run on the stream upload}}
  spmd.launch "nn.relu" on upload(%device) -> (%device) : (memref<4xf32>) -> (memref<4xf32>)
  return
}

// -----

func.func @f() {
  %host = spmd.buffer temporary "h" at host 64 : memref<4xf32>
  %device = spmd.buffer temporary "d" at 0 : memref<4xf32>
  // expected-error @+1 {{must be an upload or a download}}
  spmd.copy comm %host at 64 : memref<4xf32>
  return
}

// -----

func.func @f() {
  %host = spmd.buffer temporary "h" at host 64 : memref<4xf32>
  %device = spmd.buffer temporary "d" at 0 : memref<4xf32>
  // expected-error @+1 {{needs a buffer that lies on the host}}
  spmd.copy upload %device at 64 : memref<4xf32>
  return
}
