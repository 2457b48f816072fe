//go:build tools

// Package flannel pins Flannel's CNI executable, in the last release of the standard plugins that has it.
// The newer CNI library lets it accept the version 1.0.0 of k3s's configuration.
package flannel

import _ "github.com/containernetworking/plugins/plugins/meta/flannel"
