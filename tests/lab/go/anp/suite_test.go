// Package anp runs the last conformance suite of network-policy-api for AdminNetworkPolicy and
// BaselineAdminNetworkPolicy, with all features.
// Versions must equal those of ../helm, so that both share Go's build cache.
package anp

import (
	"context"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/network-policy-api/apis/v1alpha1"
	"sigs.k8s.io/network-policy-api/conformance/tests"
	"sigs.k8s.io/network-policy-api/conformance/utils/config"
	"sigs.k8s.io/network-policy-api/conformance/utils/suite"
)

// settling waits after each write. This version of the suite probes at once and never retries, although
// the API does not say when a policy takes effect.
type settling struct{ client.Client }

const settle = 2 * time.Second

func (s settling) Create(ctx context.Context, object client.Object, options ...client.CreateOption) error {
	defer time.Sleep(settle)
	return s.Client.Create(ctx, object, options...)
}

func (s settling) Patch(ctx context.Context, object client.Object, patch client.Patch, options ...client.PatchOption) error {
	defer time.Sleep(settle)
	return s.Client.Patch(ctx, object, patch, options...)
}

func (s settling) Delete(ctx context.Context, object client.Object, options ...client.DeleteOption) error {
	defer time.Sleep(settle)
	return s.Client.Delete(ctx, object, options...)
}

func TestConformance(t *testing.T) {
	cluster, err := clientcmd.BuildConfigFromFlags("", os.Getenv("KUBECONFIG"))
	require.NoError(t, err)
	objects, err := client.New(cluster, client.Options{})
	require.NoError(t, err)
	require.NoError(t, v1alpha1.Install(objects.Scheme()))

	conformance := suite.New(suite.Options{
		Client:                     settling{objects},
		ClientSet:                  kubernetes.NewForConfigOrDie(cluster),
		KubeConfig:                 *cluster,
		EnableAllSupportedFeatures: true,
		// Every denied probe waits this long.
		TimeoutConfig: config.TimeoutConfig{RequestTimeout: time.Second},
	})
	conformance.Setup(t)
	conformance.Run(t, tests.ConformanceTests)
}
