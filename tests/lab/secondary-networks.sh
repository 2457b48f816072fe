#!/bin/bash
# A chained CNI plugin that stands in for Multus: it runs the plugins of each NetworkAttachmentDefinition that the pod's
# annotation k8s.v1.cni.cncf.io/networks names. ADD records every call before making it, so DEL needs no API server.
set -euo pipefail
export PATH=/usr/sbin:/usr/bin:/sbin:/bin

if [ "$CNI_COMMAND" = VERSION ]; then
    echo '{"cniVersion": "1.0.0", "supportedVersions": ["0.3.0", "0.3.1", "0.4.0", "1.0.0"]}'
    exit
fi
config=$(cat)
calls=/var/lib/cni/secondary-networks/$CNI_CONTAINERID

fail() {
    jq --arg message "$1" '{cniVersion, code: 999, msg: $message}' <<<"$config"
    exit 1
}

# The value of a key in CNI_ARGS.
argument() { tr ';' '\n' <<<"$CNI_ARGS" | sed -n "s/^$1=//p"; }

get() {
    local pki=/opt/weir-lab/etc
    curl --silent --show-error --fail --max-time 10 --noproxy '*' --globoff --cacert $pki/ca.crt \
        --cert $pki/kubelet.crt --key $pki/kubelet.key "$(jq -r .server <<<"$config")$1" 2>&1
}

# Runs the plugin of the configuration $2 for the interface $1.
delegate() { CNI_IFNAME=$1 "$CNI_PATH/$(jq -r .type <<<"$2")" <<<"$2"; }

# Prints the namespace, name, interface and JSON element of each network of a pod.
networks() {
    jq -r '.metadata.namespace as $namespace
        | .metadata.annotations["k8s.v1.cni.cncf.io/networks"] // ""
        | if test("^\\s*\\[") then fromjson else
            split(",") | map(gsub("\\s"; "") | select(. != "")
                | capture("^((?<namespace>[^/@]+)/)?(?<name>[^/@]+)(@(?<interface>[^/@]+))?$")
                    // error("\(.) is not [NAMESPACE/]NAME[@INTERFACE]"))
          end
        | to_entries[] | (.key + 1) as $number | .value | with_entries(select(.value != null and .value != ""))
        | (keys - ["name", "namespace", "interface", "ips", "mac"]) as $unknown
        | if $unknown != [] then error("the lab does not support \($unknown | join(", "))") else . end
        | [.namespace // $namespace, .name, .interface // "net\($number)"] as $names
        | if $names | all(type == "string" and test("^[\\w.-]+$")) then . else error("invalid name in \(tojson)") end
        | $names + [tojson] | join(" ")' 2>&1
}

# Prints the configuration of each plugin of a definition, given the pod's element.
plugins() {
    jq -c --argjson element "$1" '.metadata.name as $name | .spec.config | fromjson
        | {cniVersion, name: (.name // $name)} as $list | (.plugins // [.])[] | . + $list
        | (.capabilities // {}) as $capabilities
        | .runtimeConfig = ($element | with_entries(select($capabilities[.key])))' 2>&1
}

add() {
    local pod networks namespace name interface element definition plugins plugin result
    pod=$(get "/api/v1/namespaces/$(argument K8S_POD_NAMESPACE)/pods/$(argument K8S_POD_NAME)") ||
        fail "cannot read the pod: $pod"
    networks=$(networks <<<"$pod") || fail "annotation k8s.v1.cni.cncf.io/networks: $networks"
    mkdir -p "${calls%/*}"
    while read -r namespace name interface element && [ -n "$name" ]; do
        definition=$(get "/apis/k8s.cni.cncf.io/v1/namespaces/$namespace/network-attachment-definitions/$name") ||
            fail "cannot read NetworkAttachmentDefinition $namespace/$name: $definition"
        plugins=$(plugins "$element" <<<"$definition") || fail "spec.config of $namespace/$name: $plugins"
        result=
        while read -r plugin; do
            [ -z "$result" ] || plugin=$(jq -c --argjson result "$result" '.prevResult = $result' <<<"$plugin")
            [ -x "$CNI_PATH/$(jq -r .type <<<"$plugin")" ] || fail "$namespace/$name: its plugin is not in $CNI_PATH"
            echo "$interface $plugin" >>"$calls"
            result=$(delegate "$interface" "$plugin") || fail "$namespace/$name: $result"
        done <<<"$plugins"
    done <<<"$networks"
    jq '.prevResult + {cniVersion}' <<<"$config"
}

delete() {
    local interface plugin result
    [ -e "$calls" ] || return 0
    while read -r interface plugin; do
        result=$(delegate "$interface" "$plugin") || fail "$interface: $result"
    done < <(tac "$calls")
    rm "$calls"
}

case $CNI_COMMAND in
ADD) add ;;
DEL) delete ;;
esac
