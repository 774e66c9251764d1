//go:build kubernetes

package systest

import (
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/kclient"
)

const serverPodValues = `
resources: {requests: {cpu: 10m, memory: 64Mi}}
config:
  store: {segment_size: 16MiB, reserve: 16MiB}
  cache: {data: 16MiB, metadata: 16MiB, dirty: 16MiB}
  raft: {reserve: 0}
`

// TestServerPod installs the whole chart on one node, and makes its one running server a cluster
// by hand. TestChart covers the forming of a cluster of three. The snapshot CRDs are not installed.
func TestServerPod(t *testing.T) {
	testtier.MayRepeat(t)
	k := startKubernetes(&csiCluster{testCluster: startNodes(t, 0, 1, "")}, 1)
	k.api.must("POST", kubeVolumes, `{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], capacity: {storage: 100Gi},
  hostPath: {path: /var/lib/server, type: DirectoryOrCreate}, claimRef: {namespace: default, name: data-hawser-0}}}`)
	k.writeFile(k.file("server.yaml"), serverPodValues)
	k.install("hawser", "-f", k.file("server.yaml"))

	t.Log("the server runs under the chart's security settings")
	k.await(kubeCore+"pods/hawser-0", `.status.containerStatuses[]? | select(.name == "server") | .started`)
	k.await(chartSecret, `.data["empty.hawser-0"]`)
	k.wantIn(k.mustShell("hawser-0", `hawser cluster init --secure --copies 1
hawser address add `+kclient.Subnet+`.60/24
grep -E 'CapEff|Seccomp:|NoNewPrivs' /proc/self/status; grep ' / ' /proc/mounts`), "CapEff:\t0000000000003400", "Seccomp:\t2", "NoNewPrivs:\t1", "overlay ro,")
	k.await(kubeCore+"pods/hawser-0", `.status.conditions[] | select(.type == "Ready") | .status == "True"`)

	t.Log("the controller uses the token that the server issues, and the chart's certificate")
	k.createClaim("local", "ReadWriteMany", "8Mi", "storageClassName: hawser-csi")
	dir := k.volumeOf("local").dir()

	t.Log("a pod uses a claim that its own node serves")
	k.createPod("a", workload{node: "client1", mounts: []claimMount{{claim: "local"}}})
	k.awaitAttached("local", "client1")
	k.awaitPod("a")
	k.wantIn(k.mustShell("a", "echo hello >/local/greeting; cat /local/greeting; grep /local /proc/mounts"), "hello", kclient.Subnet+".60:"+dir+"/data")

	t.Log("the mount survives a restart of the driver, which then unmounts it")
	k.deleteObjects("pods", "--selector", "app.kubernetes.io/name=hawser-csi-node")
	k.mustShell("a", "dd if=/dev/zero of=/local/file bs=1M count=1 conv=fsync")
	k.deleteObjects("pods", "a")
	k.awaitDetached("local", "client1")
	k.deleteClaims("local")
	k.wantIn(k.mustShell("hawser-0", "hawser rm list; hawser audit"), dir, "token chart-csi-")
	k.checkPermissions("provisioner", "attacher", "resizer")
}
