#!/bin/sh
# The pod ovn-ic-server: the two databases that interconnected clusters share.
#
#   POD_IPS          the addresses to listen on, separated by commas
#   ENABLE_SSL       true: mutual TLS with the files in /var/run/ic-tls
#   TRANSIT_SUBNET   the CIDRs of the transit switch, if it has to be created
set -eu
cd "$(dirname "$0")"
# shellcheck source=/dev/null
. ./supervise.sh

scheme=tcp
if [ "${ENABLE_SSL:-}" = true ]; then
    scheme=ssl
    set -- --private-key=/var/run/ic-tls/key --certificate=/var/run/ic-tls/cert --ca-cert=/var/run/ic-tls/cacert
fi

for database in nb sb; do
    path=/etc/ovn/ovn_ic_${database}_db.db
    # Kube-OVN leaves the file of a Raft member.
    if [ -s "$path" ] && ovsdb-tool db-is-clustered "$path"; then
        ovsdb-tool cluster-to-standalone "$path.new" "$path"
        mv --backup=numbered "$path.new" "$path"
    fi
    prepare_database "$path" "/usr/share/ovn/ovn-ic-$database.ovsschema"
    run "ovn-ic-$database" ovsdb-server -vconsole:info -vsyslog:off -vfile:off "$@" "$path" \
        --remote="punix:/run/ovn/ovn_ic_${database}_db.sock" --unixctl="/run/ovn/ovn_ic_${database}_db.ctl"
    await "/run/ovn/ovn_ic_${database}_db.sock"
    "ovn-ic-${database}ctl" init
done
if [ -z "$(ovn-ic-nbctl ts-list)" ]; then
    ovn-ic-nbctl ts-add ts -- set Transit_Switch ts external_ids:subnet="\"$TRANSIT_SUBNET\""
fi

# Not before the switch exists, or the clusters would delete their copies. A restarted server needs it again.
periodically() {
    for address in $(echo "$POD_IPS" | sed -E 's/[^,]*:[^,]*/[&]/g; s/,/ /g'); do
        ovs-appctl -t /run/ovn/ovn_ic_nb_db.ctl ovsdb-server/add-remote "p$scheme:6645:$address"
        ovs-appctl -t /run/ovn/ovn_ic_sb_db.ctl ovsdb-server/add-remote "p$scheme:6646:$address"
    done
}
set -f
periodically
supervise true
