//go:build tools

// Package metallb pins MetalLB, which tests run beside Weir's own load balancers.
package metallb

import (
	_ "go.universe.tf/metallb/controller"
	_ "go.universe.tf/metallb/speaker"
)
