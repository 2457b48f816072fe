//go:build tools

// Package tools pins Helm, which installs the chart in the lab.
package tools

import _ "helm.sh/helm/v4/cmd/helm"
