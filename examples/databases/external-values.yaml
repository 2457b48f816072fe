# Chart values for databases and an ovn-northd that run outside the cluster.
ovn:
  members: []
  external:
    # Adapt: their servers.
    hosts: [192.0.2.21, 192.0.2.22, 192.0.2.23]
