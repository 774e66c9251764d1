#!/bin/bash
# testimage.sh FILE VERSION: runs an OCI archive with runc, in a network namespace that has only a loopback
# interface. Like a server of the Helm chart, it has three capabilities and a read-only root. Run by test.sh.
set -Eeuo pipefail
trap 'echo "FAIL: line $LINENO: $BASH_COMMAND" >&2; tail -n 20 "$work/log" >&2' ERR

file=$1 version=$2 name=hawser-test-$$
work=$(mktemp -d)
runc() { command runc --root "$work/state" "$@"; }
trap 'runc delete --force $name; rm -rf "$work"' EXIT
mkdir "$work"/{oci,data,etc}
touch "$work/log"
tar -C "$work/oci" -xf "$file"
umoci unpack --image "$work/oci:$version" "$work/bundle"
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
