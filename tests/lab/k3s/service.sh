#!/bin/sh
# The service of a lab's node that runs k3s, with the arguments in the file beside it.
set -eu

if ! mountpoint -q /var/lib/rancher; then
    # containerd stacks its own overlays there.
    mkdir -p /var/lib/containerd/rancher /var/lib/rancher
    mount --bind /var/lib/containerd/rancher /var/lib/rancher
fi

# What k3s's own archive would unpack.
for name in containerd ctr crictl; do
    ln -sf k3s /usr/local/bin/$name
done

# Without CAP_SYS_RESOURCE, nobody may lower an oom_score_adj.
cat >/usr/local/bin/runc <<'END'
#!/bin/sh
for argument; do
    [ ! -f "$argument/config.json" ] || sed -i 's/"oomScoreAdj":-[0-9]*/"oomScoreAdj":0/' "$argument/config.json"
done
exec /usr/sbin/runc "$@"
END
chmod 755 /usr/local/bin/runc

# The machine may have cgroups of version 1, and a full disk. Images cannot be pulled again.
settings=/var/lib/rancher/k3s/agent/etc/kubelet.conf.d
mkdir -p $settings
cat >$settings/50-lab.conf <<'END'
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
failCgroupV1: false
imageGCHighThresholdPercent: 100
evictionHard: {imagefs.available: 1%, nodefs.available: 1%}
END

echo $$ >/run/k3s.pid
# shellcheck disable=SC2046 # Several arguments.
exec k3s $(cat "${0%/*}/arguments")
