// Package cyclonus runs the default cases of `cyclonus generate --server-protocol=TCP,UDP --ignore-loopback`
// as subtests. Unlike that command, it can batch each pod's probes in one exec, select single cases, and fail.
// Versions must equal those of ../e2e, so that both share Go's build cache.
package cyclonus

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mattfenwick/cyclonus/pkg/cli"
	"github.com/mattfenwick/cyclonus/pkg/connectivity"
	"github.com/mattfenwick/cyclonus/pkg/connectivity/probe"
	"github.com/mattfenwick/cyclonus/pkg/generator"
	"github.com/mattfenwick/cyclonus/pkg/kube"
	"github.com/sirupsen/logrus"
	"github.com/stretchr/testify/require"
	v1 "k8s.io/api/core/v1"
)

func TestConformance(t *testing.T) {
	logrus.SetLevel(logrus.WarnLevel)
	cluster, err := kube.NewKubernetesForContext("")
	require.NoError(t, err)
	namespaces, pods := []string{"x", "y", "z"}, []string{"a", "b", "c"}
	ports, protocols := []int{80, 81}, []v1.Protocol{v1.ProtocolTCP, v1.ProtocolUDP}
	const startSeconds, batchJobs, allowDNS, ignoreLoopback = 300, true, true, true
	resources, err := probe.NewDefaultResources(cluster, namespaces, pods, ports, protocols, nil, startSeconds, batchJobs, "")
	require.NoError(t, err)
	zc, err := resources.GetPod("z", "c")
	require.NoError(t, err)

	interpreter := connectivity.NewInterpreter(cluster, resources, &connectivity.InterpreterConfig{
		ResetClusterBeforeTestCase:       true,
		VerifyClusterStateBeforeTestCase: true,
		KubeProbeRetries:                 1,
		PerturbationWaitSeconds:          5,
		BatchJobs:                        batchJobs,
		IgnoreLoopback:                   ignoreLoopback,
	})
	printer := connectivity.Printer{IgnoreLoopback: ignoreLoopback}
	cases := generator.NewTestCaseGenerator(allowDNS, zc.IP, namespaces, nil, cli.DefaultExcludeTags)
	for i, test := range cases.GenerateTestCases() {
		// A slash would start another level of subtests.
		t.Run(fmt.Sprintf("%03d %s", i+1, strings.ReplaceAll(test.Description, "/", "-")), func(t *testing.T) {
			// By default a probe resolves a Service's name within its timeout, which overloads a small machine.
			var mode generator.ProbeMode = generator.ProbeModeServiceIP
			if test.Tags.ContainsAny([]string{generator.TagCreatePod, generator.TagCreateNamespace, generator.TagSetPodLabels}) {
				// Cyclonus does not know the ClusterIP of a pod that it creates or relabels.
				mode = generator.ProbeModePodIP
			}
			for _, step := range test.Steps {
				step.Probe.Mode = mode
			}
			result := interpreter.ExecuteTestCase(test)
			require.NoError(t, result.Err)
			printer.PrintTestCaseResult(result)
			require.True(t, result.Passed(ignoreLoopback), "the probes differ from the expected connectivity")
		})
	}
}
