#!/usr/bin/env bash
# Makes the root of a stand-in for kind's node image, from Debian 12 and kind's own files.
# usage: node-root.sh ROOT KIND-SOURCE KUBERNETES-VERSION PAUSE-IMAGE PROGRAM...
set -euo pipefail
root=$1 kind=$2 version=$3 pause=$4
shift 4

# Debian 13's systemd does not start with cgroups of version 1.
mmdebstrap --mode=root --variant=minbase --aptopt='Acquire::Languages "none"' \
  --dpkgopt='path-exclude=/usr/share/doc/*' --dpkgopt='path-exclude=/usr/share/locale/*' \
  --include=systemd,containerd,runc,conntrack,iptables,nftables,iproute2,kmod,procps bookworm "$root"
cp -r --no-preserve=mode "$kind/images/base/files/." "$root"
cp "$@" "$root/usr/bin/"
cd "$root"

chmod 755 usr/local/bin/* kind/bin/*
mkdir -p etc/kubernetes/manifests kind/images opt/cni/bin
echo "v$version" >kind/version
ln -s /usr/bin/containerd usr/local/bin/
ln -s /lib/systemd/systemd sbin/init
rm -f etc/systemd/system/*.wants/* lib/systemd/system/{multi-user,local-fs,basic}.target.wants/* \
  lib/systemd/system/sysinit.target.wants/systemd-tmpfiles-setup.service usr/lib/sysctl.d/*
echo ReadKMsg=no >>etc/systemd/journald.conf
systemctl --root=. enable kubelet containerd undo-mount-hacks
systemctl --root=. mask systemd-binfmt getty.target

# The machine may lack CAP_SYS_RESOURCE, DMI, and the unified hierarchy that systemd's cgroup driver expects.
sed -i -e '/base_runtime_spec/d' -e 's/SystemdCgroup = true/SystemdCgroup = false/' \
  -e 's/restrict_oom_score_adj = false/restrict_oom_score_adj = true/' \
  -e "s|sandbox_image = .*|sandbox_image = \"$pause\"|" etc/containerd/config.toml
sed -i 's/^KUBELET_EXTRA_ARGS=/&--cgroup-driver=cgroupfs /' etc/default/kubelet

cat >etc/systemd/system/kubelet.service.d/20-images.conf <<'END'
[Service]
TimeoutStartSec=10min
ExecStartPre=/bin/sh -ec 'for file in /kind/images/*.tar; do [ ! -e $$file ] || { ctr -n k8s.io images import $$file && rm $$file; }; done'
END

# The kubelet changes settings that the whole machine shares, so it gets copies of them.
cat >usr/local/bin/lab-entrypoint <<'END'
#!/bin/sh
set -eu
mount --bind /proc/sys/net /proc/sys/net
mount --rbind /proc/sys /proc/sys
mount -o remount,bind,ro /proc/sys
for setting in kernel/panic kernel/panic_on_oops vm/overcommit_memory vm/panic_on_oom kernel/keys/root_maxkeys kernel/keys/root_maxbytes; do
    cat /proc/sys/$setting >"/kind/${setting##*/}"
    mount --bind "/kind/${setting##*/}" /proc/sys/$setting
done
exec /usr/local/bin/entrypoint /sbin/init
END
chmod 755 usr/local/bin/lab-entrypoint
