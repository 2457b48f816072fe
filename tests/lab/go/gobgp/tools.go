//go:build tools

// Package gobgp pins the BGP daemon that our image carries, and its client.
package gobgp

import (
	_ "github.com/osrg/gobgp/v4/cmd/gobgp"
	_ "github.com/osrg/gobgp/v4/cmd/gobgpd"
)
