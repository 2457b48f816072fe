#!/usr/bin/env bash
# Creates or deletes a kind cluster with Weir and the README's example. A repeated `up` continues where the last one ended.
# usage: kind.sh up IMAGE | kind.sh down
#
#   KIND_CLUSTER      the name of the cluster and of its Docker network; weir by default
#   KIND_NODE_IMAGE   kind's node image, which selects the Kubernetes version
#
# It must also run in the bash 3.2 of macOS.
set -euo pipefail
cd "$(dirname "$0")/../.."

name=${KIND_CLUSTER:-weir}
nodes=("$name-control-plane" "$name-worker")
folder=target/kind
weir=$folder/weir

say() { echo "== $*"; }

check_tools() {
  for tool in docker kind kubectl helm; do
    command -v "$tool" >/dev/null || { echo "make kind needs $tool on the PATH" >&2; exit 1; }
  done
  docker info >/dev/null
}

build_image() {
  if docker image inspect "$image" >/dev/null 2>&1; then
    say "using the image $image; \`make image CONTAINER_TOOL=docker\` builds it again"
  else
    say "building the image $image"
    make image CONTAINER_TOOL=docker IMAGE="$image"
  fi
}

# Docker gives fixed addresses only in a subnet that was named explicitly, so it first chooses a free one.
create_network() {
  if docker network inspect "$name" >/dev/null 2>&1; then return; fi

  docker network create "$name" >/dev/null
  subnet=$(docker network inspect "$name" --format '{{(index .IPAM.Config 0).Subnet}}')
  docker network rm "$name" >/dev/null

  option=com.docker.network.driver.mtu
  mtu=$(docker network inspect bridge --format "{{index .Options \"$option\"}}")
  docker network create "$name" --subnet "$subnet" --opt "$option=${mtu:-1500}" >/dev/null
}

create_cluster() {
  say "creating the cluster $name"
  create_network
  KIND_EXPERIMENTAL_DOCKER_NETWORK=$name kind create cluster --name "$name" ${KIND_NODE_IMAGE:+--image "$KIND_NODE_IMAGE"} --config - <<END
kind: Cluster
apiVersion: kind.x-k8s.io/v1alpha4
networking:
  disableDefaultCNI: true
  podSubnet: 10.16.0.0/16
nodes:
- role: control-plane
  labels: {kube-ovn/role: master}
- role: worker
END
}

# OVN's databases are reached by their node's address, which would depend on the order in which Docker starts the nodes.
fix_addresses() {
  for node in "${nodes[@]}"; do
    settings="(index .NetworkSettings.Networks \"$name\")"
    if [ -n "$(docker inspect "$node" --format "{{with $settings.IPAMConfig}}{{.IPv4Address}}{{end}}")" ]; then continue; fi

    say "fixing the address of $node"
    address=$(docker inspect "$node" --format "{{$settings.IPAddress}}")
    docker stop "$node" >/dev/null
    docker network disconnect "$name" "$node"
    docker network connect --ip "$address" "$name" "$node"
    docker start "$node" >/dev/null
  done
}

retry() {
  deadline=$((SECONDS + 180))
  until "$@" >/dev/null 2>&1; do
    [ $SECONDS -lt $deadline ] || { "$@"; return; }
    sleep 2
  done
}

# The image's `weir` is a Linux program. On other systems, it runs in a node.
extract_cli() {
  mkdir -p $folder
  rm -f $weir
  container=$(docker create "$image")
  docker cp "$container:/kube-ovn/weir" $weir >/dev/null
  docker rm "$container" >/dev/null
  if $weir --version >/dev/null 2>&1; then return; fi

  docker cp $weir "${nodes[0]}:/usr/local/bin/weir" >/dev/null
  printf '#!/bin/sh\nexec docker exec --interactive %s weir "$@"\n' "${nodes[0]}" >$weir
}

install_weir() {
  if ! helm status weir --namespace kube-system >/dev/null 2>&1; then
    say "installing Weir"
    $weir install --dry-run --image "$image" </dev/null | tee $folder/values.yaml
    helm install weir deploy/chart --namespace kube-system --values $folder/values.yaml >/dev/null
  fi
  $weir status --wait --timeout 600 </dev/null
  kubectl wait --for=condition=Ready nodes --all --timeout=5m
  kubectl --namespace kube-system rollout status deployment/coredns --timeout=5m
}

run_example() {
  say "two isolated tenants"
  kubectl apply -f examples/routed/administrator.yaml
  for tenant in team-a team-b; do
    kubectl --namespace $tenant apply -f examples/routed/app.yaml
    kubectl --namespace $tenant rollout status deployment/web --timeout=5m
  done

  for tenant in team-a team-b; do
    fetch=(kubectl --namespace infra exec deployment/client -- timeout 5 wget -qO- "web.$tenant")
    retry "${fetch[@]}"
    echo "http://web.$tenant answers: $("${fetch[@]}")"
  done
}

up() {
  check_tools
  build_image

  if kind get clusters 2>/dev/null | grep -qxF "$name"; then
    docker start "${nodes[@]}" >/dev/null
    retry kind export kubeconfig --name "$name"
  else
    create_cluster
  fi
  fix_addresses

  say "loading the image"
  for node in "${nodes[@]}"; do retry docker exec "$node" ctr version; done
  kind load docker-image --name "$name" "$image"
  retry kubectl --namespace kube-system get serviceaccount default

  extract_cli
  install_weir
  run_example
  say "done: kubectl uses the context kind-$name, $weir is the command, and \`make kind-down\` deletes the cluster"
}

down() {
  kind delete cluster --name "$name"
  if docker network inspect "$name" >/dev/null 2>&1; then docker network rm "$name" >/dev/null; fi
}

case ${1:-} in
up)
  image=${2:?the image is missing}
  up
  ;;
down) down ;;
*)
  echo "usage: $0 up IMAGE | $0 down" >&2
  exit 2
  ;;
esac
