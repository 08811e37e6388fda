# A machine file: four hosts with two gaming GPUs each, on ordinary Ethernet.
groups:
  - {nodes: 4, devices: 2, kind: rtx-4090}
links: {inside: pcie-4, between: 10GbE}
