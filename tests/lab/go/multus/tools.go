//go:build tools

// Package multus pins Multus, whose thin plugin gives the lab's pods their secondary networks.
package multus

import _ "gopkg.in/k8snetworkplumbingwg/multus-cni.v4/cmd/multus"
