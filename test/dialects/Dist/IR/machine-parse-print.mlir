// The machine of a module, printed and read back.
// RUN: partita-opt %s | partita-opt | FileCheck %s

// CHECK: dist.machine = #dist.machine<"two kinds", groups = [
// CHECK-SAME: #dist.devices<"h100", nodes = 2, devices = 4, memory = 8.000000e+10,
// CHECK-SAME: #dist.devices<"toaster", memory = 1.500000e+09,
// CHECK-SAME: ], inside = #dist.link<"nvlink-4", bandwidth = 4.500000e+11,
// CHECK-SAME: between = #dist.link<"ethernet-25", bandwidth = 3.125000e+09, {{.*}}sharing = node>
module attributes {dist.machine = #dist.machine<"two kinds",
    groups = [#dist.devices<"h100", nodes = 2, devices = 4, memory = 8.0e10, flops = 6.7e13, bandwidth = 3.35e12>,
              #dist.devices<"toaster", memory = 1.5e9, flops = 2.0e10, bandwidth = 3.2e9>],
    between = #dist.link<"ethernet-25", bandwidth = 3.125e9, latency = 3.0e-5, sharing = node>,
    inside = #dist.link<"nvlink-4", bandwidth = 4.5e11, latency = 3.0e-6>>} {
}
