#!/bin/sh
# Lets the next ovs-ovn pod use the certificate that all nodes shared, until kube-ovn-daemon replaces the link with the
# node's own. It runs before an upgrade or a migration, in a pod that has the Secret.
set -eu
[ -e /var/run/tls/key ] && [ ! -e /run/ovn/chassis.pem ] || exit 0
umask 077
cd /run/ovn
{ cat /var/run/tls/cert; echo; cat /var/run/tls/key; } > shared.pem
cp /var/run/tls/cacert chassis-ca.pem
ln -s shared.pem chassis.pem
