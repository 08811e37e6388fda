// RUN: partita-opt %s -split-input-file -verify-diagnostics

// A pipeline's order: two forward calls ahead, and slots that take turns.
spmd.class @c0 ranks [0]
spmd.schedule @c0 {
  spmd.call forward batch 0
  spmd.repeat 1000000 {
    spmd.call forward batch 1 slot 1
    spmd.call backward batch 0
    spmd.call forward batch 2
    spmd.call backward batch 1 slot 1
  }
  spmd.call last forward batch 2000001 slot 1
  spmd.call backward batch 2000000
  spmd.call last backward batch 2000001 slot 1
  spmd.call update
}

// -----

// expected-error @+1 {{must be the only schedule of a class, found @c0}}
spmd.schedule @c0 {
  spmd.call update
}

// -----

spmd.class @c0 ranks [0]
spmd.schedule @c0 {
  spmd.call forward batch 0
  // expected-error @+1 {{overwrites slot 0 before the backward call of micro-batch 0; give it another slot}}
  spmd.call last forward batch 1
  spmd.call backward batch 0
  spmd.call last backward batch 1
  spmd.call update
}

// -----

spmd.class @c0 ranks [0]
spmd.schedule @c0 {
  spmd.call forward batch 0
  spmd.call last forward batch 1 slot 1
  // expected-error @+1 {{does not find micro-batch 0 in slot 1}}
  spmd.call backward batch 0 slot 1
  spmd.call last backward batch 1
  spmd.call update
}

// -----

spmd.class @c0 ranks [0]
spmd.schedule @c0 {
  spmd.repeat 5 {
    spmd.call forward batch 0
    spmd.call backward batch 0
  }
  // expected-error @+1 {{takes micro-batch 6, expected 5}}
  spmd.call last forward batch 6
  spmd.call last backward batch 6
  spmd.call update
}

// -----

spmd.class @c0 ranks [0]
spmd.schedule @c0 {
  spmd.call last forward batch 0
  // expected-error @+1 {{follows the last call of its kind}}
  spmd.call forward batch 1 slot 1
  spmd.call update
}

// -----

spmd.class @c0 ranks [0]
// expected-error @+1 {{has 1 forward and 0 backward calls}}
spmd.schedule @c0 {
  spmd.call forward batch 0
  spmd.call update
}

// -----

spmd.class @c0 ranks [0]
// expected-error @+1 {{must end with a call of the update}}
spmd.schedule @c0 {
  spmd.call forward batch 0
  spmd.call backward batch 0
}

// -----

spmd.class @c0 ranks [0]
spmd.schedule @c0 {
  spmd.call forward batch 0
  // expected-error @+1 {{must not stand between other calls}}
  spmd.call update
  spmd.call backward batch 0
  spmd.call update
}

// -----

spmd.class @c0 ranks [0]
spmd.schedule @c0 {
  // expected-error @+1 {{needs as many backward calls as forward calls}}
  spmd.repeat 2 {
    spmd.call forward batch 0
  }
  spmd.call update
}

// -----

spmd.class @c0 ranks [0]
spmd.schedule @c0 {
  // expected-error @+1 {{must name a micro-batch if it is a forward or backward call}}
  spmd.call forward
}

// -----

spmd.class @c0 ranks [0] {arena_bytes = 0 : i64, persistent_bytes = 0 : i64}
spmd.schedule @c0 {
  spmd.call forward batch 0
  // expected-error @+1 {{has no fragment in the step of its class}}
  spmd.call backward batch 0
  spmd.call update
}
func.func @step_c0() attributes {spmd.class = @c0, spmd.phase = #spmd.phase<step>} {
  spmd.fragment forward {
  }
  spmd.fragment update {
  }
  return
}

// -----

func.func @step() {
  spmd.fragment forward {
    spmd.record 0 on comm
  }
  spmd.fragment backward {
    // expected-error @+1 {{event 0 is recorded twice}}
    spmd.record 0 on comm
  }
  return
}

// -----

func.func @step() {
  spmd.fragment forward {
  }
  // expected-error @+1 {{must stand in one of the function's fragments}}
  spmd.record 0 on comm
  return
}
