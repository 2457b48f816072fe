apiVersion: v1
kind: ConfigMap
metadata: {name: cilium-chain, namespace: kube-system}
data:
  cni-config: |
    {
      "name": "generic-veth",
      "cniVersion": "0.3.1",
      "plugins": [
        {
          "type": "kube-ovn",
          "server_socket": "/run/openvswitch/kube-ovn-daemon.sock",
          "ipam": {"type": "kube-ovn", "server_socket": "/run/openvswitch/kube-ovn-daemon.sock"}
        },
        {"type": "portmap", "capabilities": {"portMappings": true}},
        {"type": "cilium-cni"}
      ]
    }
