// Package cnp runs network-policy-api's conformance suite for ClusterNetworkPolicy, with all features.
// Versions must equal those of ../helm, so that both share Go's build cache.
package cnp

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/network-policy-api/apis/v1beta1"
	"sigs.k8s.io/network-policy-api/conformance/tests"
	"sigs.k8s.io/network-policy-api/conformance/utils/config"
	"sigs.k8s.io/network-policy-api/conformance/utils/suite"
)

func TestConformance(t *testing.T) {
	cluster, err := clientcmd.BuildConfigFromFlags("", os.Getenv("KUBECONFIG"))
	require.NoError(t, err)
	objects, err := client.New(cluster, client.Options{})
	require.NoError(t, err)
	require.NoError(t, v1beta1.Install(objects.Scheme()))

	conformance := suite.New(suite.Options{
		Client:                     objects,
		ClientSet:                  kubernetes.NewForConfigOrDie(cluster),
		KubeConfig:                 *cluster,
		EnableAllSupportedFeatures: true,
		// Every denied probe waits this long, twice.
		TimeoutConfig: config.TimeoutConfig{RequestTimeout: time.Second},
	})
	conformance.Setup(t)
	conformance.Run(t, tests.ConformanceTests)
}
