// RUN: partita-opt %s -split-input-file -verify-diagnostics -o /dev/null

// A loop may have calls of one kind, or only transfers.
module attributes {dist.grid = #dist.grid<pipe = 2>,
    dist.pipeline = #dist.pipeline<placement = [0, 1, 0], order = zero_bubble>} {
  spmd.class @c0 ranks [0]
  spmd.schedule @c0 {
    spmd.repeat 2 {
      spmd.call forward batch 0
      spmd.transfer send 0 batch 0
    }
    spmd.repeat 2 {
      spmd.transfer receive 1 batch 0
    }
    spmd.repeat 2 {
      spmd.call forward stage 2 batch 0
      spmd.call backward stage 2 batch 0
      spmd.call weights stage 2 batch 0
      spmd.call backward batch 0
      spmd.call weights batch 0
    }
    spmd.call last forward batch 2
    spmd.call last forward stage 2 batch 2
    spmd.call last backward stage 2 batch 2
    spmd.call last backward batch 2
    spmd.call last weights stage 2 batch 2
    spmd.call last weights batch 2
    spmd.call update
  }
}

// -----

module attributes {dist.grid = #dist.grid<pipe = 2>,
    dist.pipeline = #dist.pipeline<placement = [0, 1, 0], order = zero_bubble>} {
  spmd.class @c0 ranks [0]
  spmd.schedule @c0 {
    // expected-error @+1 {{runs stage 1, which is on another pipeline rank}}
    spmd.call forward stage 1 batch 0
    spmd.call update
  }
}

// -----

module attributes {dist.grid = #dist.grid<pipe = 2>,
    dist.pipeline = #dist.pipeline<placement = [0, 1, 0], order = zero_bubble>} {
  spmd.class @c0 ranks [0]
  spmd.schedule @c0 {
    // expected-error @+1 {{takes micro-batch 1, expected 0}}
    spmd.call forward batch 1
    spmd.call update
  }
}

// -----

module attributes {dist.grid = #dist.grid<pipe = 2>,
    dist.pipeline = #dist.pipeline<placement = [0, 1, 0], order = zero_bubble>} {
  spmd.class @c0 ranks [0]
  spmd.schedule @c0 {
    // expected-error @+1 {{names a slot}}
    spmd.call forward batch 0 slot 1
    spmd.call update
  }
}

// -----

module attributes {dist.grid = #dist.grid<pipe = 2>,
    dist.pipeline = #dist.pipeline<placement = [0, 1, 0], order = zero_bubble>} {
  spmd.class @c0 ranks [0]
  spmd.schedule @c0 {
    // expected-error @+1 {{must follow the forward call of stage 0 for micro-batch 0}}
    spmd.call forward stage 2 batch 0
    spmd.call update
  }
}

// -----

module attributes {dist.grid = #dist.grid<pipe = 2>,
    dist.pipeline = #dist.pipeline<placement = [0, 1, 0], order = zero_bubble>} {
  spmd.class @c0 ranks [0]
  spmd.schedule @c0 {
    spmd.call forward batch 0
    spmd.call forward stage 2 batch 0
    // expected-error @+1 {{must follow the backward call of stage 2}}
    spmd.call backward batch 0
    spmd.call update
  }
}

// -----

module attributes {dist.grid = #dist.grid<pipe = 2>,
    dist.pipeline = #dist.pipeline<placement = [0, 1, 0], order = zero_bubble>} {
  spmd.class @c0 ranks [0]
  spmd.schedule @c0 {
    spmd.call forward batch 0
    spmd.call forward stage 2 batch 0
    // expected-error @+1 {{must follow the backward call of stage 2}}
    spmd.call weights stage 2 batch 0
    spmd.call update
  }
}

// -----

module attributes {dist.grid = #dist.grid<pipe = 2>,
    dist.pipeline = #dist.pipeline<placement = [0, 1, 0], order = zero_bubble>} {
  spmd.class @c0 ranks [0]
  spmd.schedule @c0 {
    spmd.call forward batch 0
    spmd.call forward stage 2 batch 0
    spmd.call backward stage 2 batch 0
    spmd.call backward batch 0
    // expected-error @+1 {{must follow the weights call of stage 2}}
    spmd.call weights batch 0
    spmd.call update
  }
}

// -----

// The last micro-batch runs in the order of the text.
module attributes {dist.grid = #dist.grid<pipe = 2>,
    dist.pipeline = #dist.pipeline<placement = [0, 1, 0], order = zero_bubble>} {
  spmd.class @c0 ranks [0]
  spmd.schedule @c0 {
    spmd.call forward batch 0
    spmd.call forward stage 2 batch 0
    spmd.call backward stage 2 batch 0
    // expected-error @+1 {{must follow the backward call of stage 0}}
    spmd.call weights stage 2 batch 0
    spmd.call update
  }
}

// -----

module attributes {dist.grid = #dist.grid<pipe = 2>,
    dist.pipeline = #dist.pipeline<placement = [0, 1, 0], order = zero_bubble>} {
  spmd.class @c0 ranks [0]
  spmd.schedule @c0 {
    spmd.call last forward batch 0
    // expected-error @+1 {{follows the last call of its kind and stage}}
    spmd.call forward batch 1
    spmd.call update
  }
}

// -----

module attributes {dist.grid = #dist.grid<pipe = 2>,
    dist.pipeline = #dist.pipeline<placement = [0, 1, 0], order = zero_bubble>} {
  spmd.class @c0 ranks [0]
  // expected-error @+1 {{has 0 backward calls of stage 0, expected one for every micro-batch}}
  spmd.schedule @c0 {
    spmd.call forward batch 0
    spmd.call forward stage 2 batch 0
    spmd.call backward stage 2 batch 0
    spmd.call update
  }
}

// -----

module attributes {dist.grid = #dist.grid<pipe = 2>,
    dist.pipeline = #dist.pipeline<placement = [0, 1, 0], order = zero_bubble>} {
  spmd.class @c0 ranks [0]
  // expected-error @+1 {{needs a last call of each kind and stage, or none}}
  spmd.schedule @c0 {
    spmd.call forward batch 0
    spmd.call forward stage 2 batch 0
    spmd.call backward stage 2 batch 0
    spmd.call last backward batch 0
    spmd.call update
  }
}

// -----

module attributes {dist.grid = #dist.grid<pipe = 2>,
    dist.pipeline = #dist.pipeline<placement = [0, 1, 0], order = zero_bubble>} {
  spmd.class @c0 ranks [0]
  spmd.schedule @c0 {
    spmd.transfer send 0 batch 0
    // expected-error @+1 {{has micro-batch 2 on channel 0, expected 1}}
    spmd.transfer send 0 batch 2
    spmd.call update
  }
}

// -----

module attributes {dist.grid = #dist.grid<pipe = 2>,
    dist.pipeline = #dist.pipeline<placement = [0, 1, 0], order = zero_bubble>} {
  spmd.class @c0 ranks [0]
  spmd.schedule @c0 {
    spmd.transfer send 0 batch 0
    // expected-error @+1 {{uses channel 0 in the other direction}}
    spmd.transfer receive 0 batch 1
    spmd.call update
  }
}

// -----

module attributes {dist.grid = #dist.grid<pipe = 2>,
    dist.pipeline = #dist.pipeline<placement = [0, 1, 0], order = zero_bubble>} {
  spmd.class @c0 ranks [0]
  spmd.schedule @c0 {
    // expected-error @+1 {{needs equally many calls of each kind and stage}}
    spmd.repeat 2 {
      spmd.call forward batch 0
      spmd.call forward batch 1
      spmd.call forward stage 2 batch 0
    }
    spmd.call update
  }
}

// -----

module attributes {dist.grid = #dist.grid<pipe = 2>,
    dist.pipeline = #dist.pipeline<placement = [0, 1, 0], order = zero_bubble>} {
  spmd.class @c0 ranks [0]
  spmd.schedule @c0 {
    // expected-error @+1 {{trips must lie in [0, 4096]}}
    spmd.repeat 4097 {
      spmd.call forward batch 0
    }
    spmd.call update
  }
}

// -----

module {
  spmd.class @c0 ranks [0]
  spmd.schedule @c0 {
    // expected-error @+1 {{needs a module with stages}}
    spmd.call forward stage 1 batch 0
    spmd.call update
  }
}

// -----

module {
  spmd.class @c0 ranks [0]
  spmd.schedule @c0 {
    // expected-error @+1 {{needs a module with stages}}
    spmd.transfer send 0 batch 0
    spmd.call update
  }
}
