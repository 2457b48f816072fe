apiVersion: v2
name: weir
description: A Kubernetes network on OVN, compatible with Kube-OVN
type: application
version: 0.5.0
appVersion: v0.5.0
kubeVersion: ">=1.29.0-0"
keywords: [cni, network, ovn, kube-ovn]
