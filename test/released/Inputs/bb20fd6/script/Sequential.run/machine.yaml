# Detected by Partita.
# this host: 2 cores, 25.3 GB of memory, 73.1 GB of free disk
name: "this host"
groups:
  - kind: host-core
    nodes: 1
    devices: 1
    memory: 25.2735 GB
    flops: 166.15 G
    bandwidth: 10 GB/s
    cores: 2
    threads: 1
links: {}
