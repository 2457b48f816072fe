# Chart values that keep the databases in the volume of claim.yaml.
ovn:
  volume:
    claimName: ovn-databases
