module weir.invalid/lab/metallb

go 1.25.0

require go.universe.tf/metallb v0.16.2
