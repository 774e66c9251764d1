#!/bin/bash
# testimage.sh FILE VERSION: runs an OCI archive with runc, in a network namespace that has only a loopback
# interface. Like a server of the Helm chart, it has three capabilities and a read-only root.
# It then runs the manual's line for podman, in such a namespace too. Run by test.sh.
set -Eeuo pipefail
trap 'echo "FAIL: line $LINENO: $BASH_COMMAND" >&2; tail -n 20 "$work/log" >&2' ERR

file=$1 version=$2 name=hawser-test-$$
work=$(mktemp -d)
runc() { command runc --root "$work/state" "$@"; }
trap 'runc delete --force $name; rm -rf "$work"' EXIT
mkdir "$work"/{oci,data,etc}
touch "$work/log"
tar -C "$work/oci" -xf "$file"
umoci unpack --image "$work/oci:localhost/hawser:$version" "$work/bundle"
[[ $(find "$work/bundle/rootfs" -type f -perm /6000) == '' ]]

cp conf/kubernetes/chart/files/ready.sh "$work/etc"
echo '{node: {name: n1}, listen: {peer: 127.0.0.1, nfs: [127.0.0.1], metrics: 127.0.0.1}}' >"$work/etc/hawser.yaml"
jq --arg work "$work" '
	.process.terminal = false | .root.readonly = true
	| .process.capabilities = (["CAP_NET_ADMIN", "CAP_NET_RAW", "CAP_NET_BIND_SERVICE"] | {bounding: ., effective: ., permitted: .})
	| .mounts += [
		{destination: "/etc/hawser", source: "\($work)/etc", options: ["bind", "ro"]},
		{destination: "/var/lib/hawser", source: "\($work)/data", options: ["bind"]}]
	| select(any(.linux.namespaces[]; . == {type: "network"}))' "$work/bundle/config.json" >"$work/config.json"
mv "$work/config.json" "$work/bundle"

runc run --bundle "$work/bundle" $name </dev/null &>"$work/log" &
server=$!
inside() { runc exec $name "$@"; }
await() {
	for _ in {1..240}; do
		if "$@" &>/dev/null; then return; fi
		sleep 0.5
	done
	"$@"
}
health_status() { inside curl --silent --output /dev/null --write-out '%{http_code}' http://127.0.0.1:9742/healthz; }

await inside hawser status
[[ $(inside hawser version) == *" $version "* ]]
[[ $(inside ls /sys/class/net) == lo ]]
await inside curl --silent --fail http://127.0.0.1:9742/metrics
[[ $(health_status) == 503 ]]
inside hawser cluster init --secure --copies 1 >/dev/null
await inside bash /etc/hawser/ready.sh
await inside curl --silent --fail http://127.0.0.1:9742/healthz

# These are the other programs and files that the server, the chart and the example pods use.
[[ $(inside getent passwd nobody) == nobody:*:65534:* ]]
[[ $(inside id -G -- nobody) == 65534 ]]
inside sh -ec 'mountpoint -q /var/lib/hawser; umount --version; sleep 0; sha256sum /etc/passwd' >/dev/null
inside openssl storeutl -noout -certs /etc/ssl/certs/ca-certificates.crt | tail -n 1 | grep -Eqx 'Total found: [0-9]{3}'

runc kill $name TERM
wait $server

# Podman gets a store of its own, and "host" is the new network namespace.
export CONTAINERS_STORAGE_CONF=$work/storage.conf CONTAINERS_CONF=$work/containers.conf
cat >"$CONTAINERS_STORAGE_CONF" <<END
[storage]
driver = "vfs"
graphroot = "$work/podman/images"
runroot = "$work/podman/run"
END
cat >"$CONTAINERS_CONF" <<END
[containers]
default_ulimits = []
[engine]
cgroup_manager = "cgroupfs"
events_logger = "none"
runtime = "runc"
tmp_dir = "$work/podman/tmp"
END
line=$(grep '^    podman ' docs/install.md)
trap 'podman rm --all --force --time 0 >/dev/null; rm -rf "$work"' EXIT
(cd "$(dirname "$file")" && exec unshare --net bash -ec "ip link set lo up; ${line/amd64/$(dpkg --print-architecture)}") </dev/null &>"$work/log" &
server=$!
await grep -q 'Ctrl-C stops it' "$work/log"
nsenter --net --target $server bash -ec "$(grep '^    nfs-c' "$work/log")" | grep -x ID=debian >/dev/null
podman stop --all >/dev/null
wait $server
