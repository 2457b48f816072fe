// Command agnhost stands in for Kubernetes' test server in the network policy suites. It has only the
// subcommands that they use, so it starts quickly, and it probes SCTP without SCTP sockets.
// Versions must equal those of ../e2e, so that both share Go's build cache.
package main

import (
	"os"

	"github.com/spf13/cobra"
	"k8s.io/kubernetes/test/images/agnhost/connect"
	"k8s.io/kubernetes/test/images/agnhost/netexec"
	"k8s.io/kubernetes/test/images/agnhost/pause"
	servehostname "k8s.io/kubernetes/test/images/agnhost/serve-hostname"
)

func main() {
	upstream := connect.CmdConnect.Run
	connect.CmdConnect.Run = func(cmd *cobra.Command, args []string) {
		if protocol, _ := cmd.Flags().GetString("protocol"); protocol != "sctp" {
			upstream(cmd, args)
			return
		}
		timeout, _ := cmd.Flags().GetDuration("timeout")
		exitOn(connectSCTP(args[0], timeout))
	}
	porter := &cobra.Command{Use: "porter", Run: func(*cobra.Command, []string) { exitOn(serveSCTP()) }}

	root := &cobra.Command{Use: "agnhost"}
	root.AddCommand(connect.CmdConnect, netexec.CmdNetexec, pause.CmdPause, servehostname.CmdServeHostname, porter)
	exitOn(root.Execute())
}

// exitOn reports an error with the prefixes of `agnhost connect`, which the suites check.
func exitOn(err error) {
	switch {
	case err == nil:
		return
	case os.IsTimeout(err):
		os.Stderr.WriteString("TIMEOUT\n")
	default:
		os.Stderr.WriteString("OTHER: " + err.Error() + "\n")
	}
	os.Exit(1)
}
