// Text with strings and dictionaries is read as the typed attributes.
// RUN: split-file %s %t
// RUN: partita-opt %t/custom.mlir | FileCheck %s
// RUN: partita-opt %t/generic.mlir | FileCheck %s
// RUN: partita-opt %t/no-properties.mlir | FileCheck %s
// RUN: partita-opt %t/custom.mlir -mlir-print-op-generic | partita-opt | partita-opt | FileCheck %s

// CHECK: spmd.launch "spmd.pack" on compute(%arg0) -> (%arg0) attributes {reshard = [[R:#spmd.reshard<.*, global = tensor<4xf32>, kind = all_gather, axes = ."data".>]], section = #spmd.section<backward>}
// CHECK: spmd.communicate all_gather sum {{.*}} label "b" {reshard = [[R]]}
// CHECK: spmd.communicate all_reduce sum {{.*}} label "b" {algorithm = #spmd.algorithm<ring>}
// CHECK: spmd.communicate broadcast sum {{.*}} label "b" {group = 1 : i64, servers = 2 : i64}

//--- custom.mlir
func.func @f(%b: memref<4xf32>) {
  spmd.launch "spmd.pack" on compute(%b) -> (%b) {axes = ["data"], from = #dist.layout<[[data]]>, global = tensor<4xf32>, kind = "all_gather", to = #dist.layout<[[]]>} attributes {section = "backward"} : (memref<4xf32>) -> memref<4xf32>
  spmd.communicate "all_gather" sum %b on comm over ["data"] label "b" {move = {axes = ["data"], from = #dist.layout<[[data]]>, global = tensor<4xf32>, kind = "all_gather", to = #dist.layout<[[]]>}} : memref<4xf32>
  spmd.communicate "all_reduce" sum %b on comm over ["data"] label "b" {algorithm = "ring"} : memref<4xf32>
  spmd.communicate "broadcast" sum %b on comm over ["data"] label "b" {group = 1, servers = 2} : memref<4xf32>
  return
}
//--- generic.mlir
func.func @f(%b: memref<4xf32>) {
  "spmd.launch"(%b, %b) <{kernel = "spmd.pack", operandSegmentSizes = array<i32: 1, 1>, params = {axes = ["data"], from = #dist.layout<[[data]]>, global = tensor<4xf32>, kind = "all_gather", to = #dist.layout<[[]]>}, stream = #spmd<stream compute>}> ({}) {section = "backward"} : (memref<4xf32>, memref<4xf32>) -> ()
  "spmd.communicate"(%b) <{axes = ["data"], label = "b", reduction = #spmd<reduction sum>, stream = #spmd<stream comm>, kind = "all_gather", move = {axes = ["data"], from = #dist.layout<[[data]]>, global = tensor<4xf32>, kind = "all_gather", to = #dist.layout<[[]]>}}> : (memref<4xf32>) -> ()
  "spmd.communicate"(%b) <{axes = ["data"], label = "b", reduction = #spmd<reduction sum>, stream = #spmd<stream comm>, kind = "all_reduce"}> {algorithm = "ring"} : (memref<4xf32>) -> ()
  "spmd.communicate"(%b) <{axes = ["data"], label = "b", reduction = #spmd<reduction sum>, stream = #spmd<stream comm>, kind = "broadcast"}> {group = 1, servers = 2} : (memref<4xf32>) -> ()
  return
}
//--- no-properties.mlir
func.func @f(%b: memref<4xf32>) {
  "spmd.launch"(%b, %b) ({}) {kernel = "spmd.pack", operandSegmentSizes = array<i32: 1, 1>, params = {axes = ["data"], from = #dist.layout<[[data]]>, global = tensor<4xf32>, kind = "all_gather", to = #dist.layout<[[]]>}, stream = #spmd<stream compute>, section = "backward"} : (memref<4xf32>, memref<4xf32>) -> ()
  "spmd.communicate"(%b) {axes = ["data"], label = "b", reduction = #spmd<reduction sum>, stream = #spmd<stream comm>, kind = "all_gather", move = {axes = ["data"], from = #dist.layout<[[data]]>, global = tensor<4xf32>, kind = "all_gather", to = #dist.layout<[[]]>}} : (memref<4xf32>) -> ()
  "spmd.communicate"(%b) {axes = ["data"], label = "b", reduction = #spmd<reduction sum>, stream = #spmd<stream comm>, kind = "all_reduce", algorithm = "ring"} : (memref<4xf32>) -> ()
  "spmd.communicate"(%b) {axes = ["data"], label = "b", reduction = #spmd<reduction sum>, stream = #spmd<stream comm>, kind = "broadcast", group = 1, servers = 2} : (memref<4xf32>) -> ()
  return
}
