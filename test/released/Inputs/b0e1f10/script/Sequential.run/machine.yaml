# Detected by Partita.
# this host: 2 cores, 25.3 GB of memory, 71.4 GB of free disk
name: "this host"
groups:
  - kind: host-core
    nodes: 1
    devices: 1
    memory: 25.2725 GB
    flops: 78.253 G
    bandwidth: 10 GB/s
    cores: 2
    threads: 1
links: {}
