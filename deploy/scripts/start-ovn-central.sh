#!/bin/sh
# The command of ovn-central in manifests from before weir-central.
exec /kube-ovn/weir-central run
