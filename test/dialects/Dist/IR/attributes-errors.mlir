// One refused attribute per constraint, named after its label.
// RUN: partita-opt %s -split-input-file -verify-diagnostics

// expected-error @+1 {{grid axis '2d' is no identifier}}
func.func private @grid_c1_identifier() attributes {a = #dist.grid<"2d" = 2>}

// -----

// expected-error @+1 {{grid axis 'data' is named twice}}
func.func private @grid_c1_twice() attributes {a = #dist.grid<data = 2, data = 4>}

// -----

// expected-error @+1 {{grid axis 'data' has size 0, expected a positive one}}
func.func private @grid_c2_size() attributes {a = #dist.grid<data = 0>}

// -----

// expected-error @+1 {{expected '='}}
func.func private @grid_text() attributes {a = #dist.grid<data>}

// -----

// expected-error @+1 {{split dimension 'n' is named twice}}
func.func private @split_c1_twice() attributes {a = #dist.split<n = [data], n = [model]>}

// -----

// expected-error @+1 {{split axis 'data' is named twice}}
func.func private @split_c2_axis_twice() attributes {a = #dist.split<n = [data], co = [data]>}

// -----

// expected-error @+1 {{split dimension 'n' has no axes; leave it out}}
func.func private @split_c3_empty() attributes {a = #dist.split<n = []>}

// -----

// expected-error @+1 {{split needs a positive block size per dimension}}
func.func private @split_c4_block() attributes {a = #dist.split<n = [data] by 0>}

// -----

// expected-error @+1 {{split needs a positive block size per dimension}}
func.func private @split_c4_negative_block() attributes {a = #dist.split<n = [data] by -2>}

// -----

// expected-error @+1 {{expected ':'}}
func.func private @split_c5_half_a_pair() attributes {a = #dist.split<n = [data] at [0:3, 3]>}

// -----

// expected-error @+1 {{expected integer value}}
func.func private @split_c5_no_end() attributes {a = #dist.split<n = [data] at [0:3, 3:]>}

// -----

// expected-error @+1 {{layout axis 'data' is named twice}}
func.func private @layout_c1_dimensions() attributes {a = #dist.layout<[[data], [data]]>}

// -----

// expected-error @+1 {{layout axis 'data' is named twice}}
func.func private @layout_c1_partial() attributes {a = #dist.layout<[[data]], partial sum [data]>}

// -----

// expected-error @+1 {{layout axis 'data' is named twice}}
func.func private @layout_c1_varying() attributes {a = #dist.layout<[[data]], varying [data]>}

// -----

// expected-error @+1 {{layout is partial by 'mean', expected sum, max, min or prod}}
func.func private @layout_c2_kind() attributes {a = #dist.layout<[[]], partial mean [data]>}

// -----

// expected-error @+1 {{layout is partial by 'sum' over 0 axes; expected a kind and at least one axis, or neither}}
func.func private @layout_c2_no_axis() attributes {a = #dist.layout<[[]], partial sum []>}

// -----

// expected-error @+1 {{layout needs a positive block size per dimension}}
func.func private @layout_c3_block() attributes {a = #dist.layout<[[data] by 0]>}

// -----

// expected-error @+1 {{layout has a table of 4 numbers over 0 axes; expected a begin and an end per part}}
func.func private @layout_c4_no_axes() attributes {a = #dist.layout<[[] at [0:5, 3:8]]>}

// -----

// expected-error @+1 {{expected ':'}}
func.func private @layout_c4_half_a_pair() attributes {a = #dist.layout<[[data] at [0]]>}

// -----

// Parts are balanced or given: not both.
// expected-error @+1 {{expected ']'}}
func.func private @layout_block_and_table() attributes {a = #dist.layout<[[data] by 2 at [0:4, 4:8]]>}

// -----

// expected-error @+1 {{expected 'partial'}}
func.func private @layout_text() attributes {a = #dist.layout<[[data]], replicated [model]>}

// -----

// expected-error @+1 {{synchronisation axis 'data' is named twice}}
func.func private @sync_c1_twice() attributes {a = #dist.sync<all_reduce [data, data]>}

// -----

// expected-error @+1 {{unknown synchronisation 'gossip'}}
func.func private @sync_method() attributes {a = #dist.sync<gossip [data]>}

// -----

// expected-error @+1 {{unknown algorithm 'star'}}
func.func private @sync_algorithm() attributes {a = #dist.sync<all_reduce [data] by star>}

// -----

// expected-error @+1 {{a synchronisation by parameter_server has no algorithm, found 'ring'}}
func.func private @sync_c2_server() attributes {a = #dist.sync<parameter_server [data] by ring>}

// -----

// expected-error @+1 {{a synchronisation by factor_broadcast has no algorithm, found 'tree'}}
func.func private @sync_c2_factors() attributes {a = #dist.sync<factor_broadcast [data] by tree>}

// -----

// expected-error @+1 {{a group of devices has no name for their kind}}
func.func private @devices_c1_name() attributes {a = #dist.devices<"", memory = 8.0e+10, flops = 2.0e+13, bandwidth = 2.0e+12>}

// -----

// expected-error @+1 {{a group of devices has 0 nodes, expected a number from 1 to 1048576}}
func.func private @devices_c2_nodes() attributes {a = #dist.devices<"a", nodes = 0, memory = 8.0e+10, flops = 2.0e+13, bandwidth = 2.0e+12>}

// -----

// expected-error @+1 {{a group of devices has -2 devices, expected a number from 1 to 1048576}}
func.func private @devices_c2_devices() attributes {a = #dist.devices<"a", devices = -2, memory = 8.0e+10, flops = 2.0e+13, bandwidth = 2.0e+12>}

// -----

// expected-error @+1 {{a group of devices has memory 0.000000e+00, expected a positive, finite number}}
func.func private @devices_c3_memory() attributes {a = #dist.devices<"a", memory = 0.0, flops = 2.0e+13, bandwidth = 2.0e+12>}

// -----

// expected-error @+1 {{a group of devices has flops -1.000000e+00, expected a positive, finite number}}
func.func private @devices_c3_flops() attributes {a = #dist.devices<"a", memory = 1.0, flops = -1.0, bandwidth = 2.0e+12>}

// -----

// expected-error @+1 {{a group of devices has bandwidth INF, expected a positive, finite number}}
func.func private @devices_c3_bandwidth() attributes {a = #dist.devices<"a", memory = 1.0, flops = 1.0, bandwidth = 1.0e+999>}

// -----

// expected-error @+1 {{a group of devices has the price -1.000000e+00, expected a finite number that is not negative}}
func.func private @devices_c4_price() attributes {a = #dist.devices<"a", memory = 8.0e+10, flops = 2.0e+13, bandwidth = 2.0e+12, price = -1.0>}

// -----

// expected-error @+1 {{a group of devices has the price -2.000000e+00, expected a finite number that is not negative}}
func.func private @devices_c4_node_price() attributes {a = #dist.devices<"a", memory = 8.0e+10, flops = 2.0e+13, bandwidth = 2.0e+12, node_price = -2.0>}

// -----

// expected-error @+1 {{a group of devices has -1 cores, expected a number from 0 to 1048576}}
func.func private @devices_c5_cores() attributes {a = #dist.devices<"a", memory = 8.0e+10, flops = 2.0e+13, bandwidth = 2.0e+12, cores = -1>}

// -----

// expected-error @+1 {{a group of devices has 3 nodes, 2 of them on each machine; expected whole machines}}
func.func private @devices_c5_containers() attributes {a = #dist.devices<"a", nodes = 3, memory = 8.0e+10, flops = 2.0e+13, bandwidth = 2.0e+12, cores = 4, containers = 2>}

// -----

// expected-error @+1 {{a group of devices has threads or containers and no cores; expected how many cores a machine has}}
func.func private @devices_c5_threads() attributes {a = #dist.devices<"a", memory = 8.0e+10, flops = 2.0e+13, bandwidth = 2.0e+12, threads = 4>}

// -----

// expected-error @+1 {{struct is missing required parameter: flops}}
func.func private @devices_text_missing() attributes {a = #dist.devices<"a", memory = 1.0, bandwidth = 2.0e+12>}

// -----

// expected-error @+1 {{duplicate or unknown struct parameter name: memory}}
func.func private @devices_text_twice() attributes {a = #dist.devices<"a", memory = 1.0, memory = 2.0e+12>}

// -----

// expected-error @+1 {{duplicate or unknown struct parameter name: colour}}
func.func private @devices_text_unknown() attributes {a = #dist.devices<"a", colour = 1.0>}

// -----

// expected-error @+1 {{a link has no name}}
func.func private @link_c1_name() attributes {a = #dist.link<"", bandwidth = 1.0e+9, latency = 1.0e-5>}

// -----

// expected-error @+1 {{a link has bandwidth 0.000000e+00, expected a positive number}}
func.func private @link_c2_bandwidth() attributes {a = #dist.link<"a", bandwidth = 0.0, latency = 1.0>}

// -----

// expected-error @+1 {{a link has latency -1.000000e+00, expected a finite number that is not negative}}
func.func private @link_c2_latency() attributes {a = #dist.link<"a", bandwidth = 1.0, latency = -1.0>}

// -----

// expected-error @+1 {{a link has burst -1.000000e+00, expected a finite number that is not negative}}
func.func private @link_c4() attributes {a = #dist.link<"a", bandwidth = 1.0, latency = 1.0, burst = -1.0>}

// -----

// expected-error @+1 {{a link has oversubscription 5.000000e-01, expected a finite number of at least 1}}
func.func private @link_c3_oversubscription() attributes {a = #dist.link<"a", bandwidth = 1.0e+9, latency = 1.0e-5, oversubscription = 0.5>}

// -----

// expected-error @+2 {{failed to parse Dist_LinkAttr parameter 'sharing'}}
// expected-error @+1 {{specification: rack}}
func.func private @link_text_sharing() attributes {a = #dist.link<"a", bandwidth = 1.0e+9, latency = 1.0e-5, sharing = rack>}

// -----

// expected-error @+1 {{a group of devices has the host "pc" and 2 nodes, expected one node}}
func.func private @devices_c7_host() attributes {a = #dist.devices<"a", memory = 8.0e+10, flops = 2.0e+13, bandwidth = 2.0e+12, nodes = 2, host = "pc">}

// -----

// expected-error @+1 {{a machine has no groups of devices, expected at least one}}
func.func private @machine_c1_groups() attributes {a = #dist.machine<"a", groups = []>}

// -----

// expected-error @+1 {{a machine has nodes with several devices and no link 'inside' them}}
func.func private @machine_c2_inside() attributes {a = #dist.machine<"a", groups = [#dist.devices<"a", devices = 2, memory = 8.0e+10, flops = 2.0e+13, bandwidth = 2.0e+12>]>}

// -----

// expected-error @+1 {{a machine has 2 nodes and no link 'between' them}}
func.func private @machine_c3_between() attributes {a = #dist.machine<"a", groups = [#dist.devices<"a", nodes = 2, memory = 8.0e+10, flops = 2.0e+13, bandwidth = 2.0e+12>], inside = #dist.link<"b", bandwidth = 1.0e+9, latency = 1.0e-5>>}

// -----

// expected-error @+1 {{a machine has nodes with several devices and no link 'inside' them}}
func.func private @machine_c2_host() attributes {a = #dist.machine<"a", groups = [#dist.devices<"a", memory = 8.0e+10, flops = 2.0e+13, bandwidth = 2.0e+12, host = "pc">, #dist.devices<"a", memory = 8.0e+10, flops = 2.0e+13, bandwidth = 2.0e+12, host = "pc">]>}

// -----

// expected-error @+1 {{a machine has other groups between those of the host "pc"}}
func.func private @machine_c4_apart() attributes {a = #dist.machine<"a", groups = [#dist.devices<"a", memory = 8.0e+10, flops = 2.0e+13, bandwidth = 2.0e+12, host = "pc">, #dist.devices<"a", memory = 8.0e+10, flops = 2.0e+13, bandwidth = 2.0e+12>, #dist.devices<"a", memory = 8.0e+10, flops = 2.0e+13, bandwidth = 2.0e+12, host = "pc">], between = #dist.link<"b", bandwidth = 1.0e+9, latency = 1.0e-5>>}

// -----

// expected-error @+1 {{the groups of the host "pc" differ in site, node_price, host_memory or host_bandwidth}}
func.func private @machine_c4_figures() attributes {a = #dist.machine<"a", groups = [#dist.devices<"a", memory = 8.0e+10, flops = 2.0e+13, bandwidth = 2.0e+12, host = "pc">, #dist.devices<"a", memory = 8.0e+10, flops = 2.0e+13, bandwidth = 2.0e+12, host = "pc", host_memory = 1.0>], inside = #dist.link<"b", bandwidth = 1.0e+9, latency = 1.0e-5>>}

// -----

// expected-error @+1 {{'dist.machine' is 7 : i64, expected a #dist.machine}}
module @machine_kind attributes {dist.machine = 7} {}

// -----

// expected-error @+1 {{'dist.machine' stands on func.func, expected it on the module}}
func.func private @machine_place() attributes {dist.machine = #dist.machine<"a", groups = [#dist.devices<"a", memory = 8.0e+10, flops = 2.0e+13, bandwidth = 2.0e+12>]>}

// -----

// expected-error @+1 {{'dist.machine' names the calibration 'host.json', which 'dist.calibrations' does not have}}
module @machine_calibration attributes {dist.machine = #dist.machine<"a", groups = [#dist.devices<"a", memory = 8.0e+10, flops = 2.0e+13, bandwidth = 2.0e+12, calibration = "host.json">]>} {}

// -----

// expected-error @+1 {{'dist.calibrations' is {a = 1 : i64}, expected a dictionary of resources of i8}}
module @calibrations_kind attributes {dist.calibrations = {a = 1}} {}

// -----

// expected-error @+2 {{failed to parse Dist_GossipAttr parameter 'outer'}}
// expected-error @+1 {{bits is 5, expected 4, 8, 16 or 32}}
func.func private @outer_bits() attributes {a = #dist.gossip<topology = complete, axes = ["data"], nodes = [1, 1], every = 2, outer = <lr = 0.7, momentum = 0.9, delay = 1, bits = 5>>}

// -----

// expected-error @+2 {{failed to parse Dist_GossipAttr parameter 'outer'}}
// expected-error @+1 {{needs a positive lr and a momentum in [0, 1)}}
func.func private @outer_momentum() attributes {a = #dist.gossip<topology = complete, axes = ["data"], nodes = [1, 1], every = 2, outer = <lr = 0.7, momentum = 1.0, delay = 1, bits = 4>>}

// -----

// expected-error @+1 {{a delay of at most 2}}
func.func private @outer_delay() attributes {a = #dist.gossip<topology = complete, axes = ["data"], nodes = [1, 1], every = 2, outer = <lr = 0.7, momentum = 0.9, delay = 3, bits = 4>>}

// -----

// expected-error @+1 {{expected a count for each of the 2 replicas}}
func.func private @outer_samples() attributes {a = #dist.gossip<topology = complete, axes = ["data"], nodes = [1, 1], every = 2, outer = <lr = 0.7, momentum = 0.9, delay = 1, bits = 4, samples = [1, 2, 3]>>}
