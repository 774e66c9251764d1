//go:build kubernetes

package systest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/kclient"
)

const kubeletValues = `
image: localhost/hawser:test
csi:
  enabled: true
  registry: localhost
  storageClasses:
    - name: hawser-csi
      parameters: {path: /main/claims}
      mountOptions: ` + mountProgramOptions + `
    - name: team
      parameters: {path: /main/claims, mode: "2770", gid: "2000"}
`

// mountProgramOptions are options that only mount(8) understands.
const mountProgramOptions = "[nfsvers=4, nofail, exec, atime]"

// teamGroup is the only group that may use the claims of the class team.
const teamGroup = 2000

// TestKubelet installs the chart with its sidecars under real kubelets, and uses claims from pods on two nodes.
func TestKubelet(t *testing.T) {
	testtier.MayRepeat(t)
	k := startKubernetes(startCSICluster(t, 2), 2)
	k.api.must("POST", kubeCore+"secrets", fmt.Sprintf("{metadata: {name: credentials}, stringData: {token: %q, ca.crt: %q}}",
		k.readFile(k.file("token")), k.readFile(k.file("ca.crt"))))
	k.startSnapshotController()
	k.install("driver", "--set", "servers=false,csi.secret=credentials,csi.snapshots=true", "--set-literal", "csi.server="+k.urls)

	t.Log("the driver registers")
	for i, node := range []string{"client1", "client2"} {
		if id := k.nodeID(node); id != "::ffff:"+kclient.GuestAddr(i+1)+"%"+node {
			t.Fatalf("%s has the id %s", node, id)
		}
	}
	k.packImages()
	k.addDataset()
	k.readImages()
	server := k.shareClaim()
	k.useSubPathAndGroup()
	k.fillAndExpand()
	if size := k.takeSnapshot("monday", "driver", "shared"); size != "64Mi" {
		t.Errorf("the snapshot's size is %s, want the claim's 64Mi", size)
	}
	k.mustShell("a", "echo changed >/shared/greeting")
	k.writeThroughFailures(server)
	k.restoreAndRead()
	k.checkPermissions("provisioner", "attacher", "resizer", "snapshotter")
	k.stopPods()
	k.drainNode()
	k.deleteAllClaims()
	k.checkPermissions("provisioner", "attacher", "resizer", "snapshotter")
}

func (k *kubeCluster) install(release string, flags ...string) {
	k.writeFile(k.file("values.yaml"), kubeletValues)
	_, err := k.api.helm(append([]string{"install", release, chartDir, "-f", k.file("values.yaml")}, flags...)...)
	k.noError(err)
}

func (k *kubeCluster) wantIn(got string, wants ...string) {
	k.t.Helper()
	for _, want := range wants {
		if !strings.Contains(got, want) {
			k.t.Errorf("got %q, want %q in it", got, want)
		}
	}
}

// shareClaim starts the pods a and b. It returns the address that a has mounted.
func (k *kubeCluster) shareClaim() (server string) {
	k.t.Log("two pods share a claim")
	k.createClaim("shared", "ReadWriteMany", "8Mi", "storageClassName: hawser-csi")
	k.createClaim("team", "ReadWriteOnce", "8Mi", "storageClassName: team")
	k.createPod("a", workload{node: "client1", mounts: []claimMount{{claim: "shared"}, {claim: "team"}}})
	k.createPod("b", workload{node: "client2", mounts: []claimMount{{claim: "shared"}}})
	server = k.awaitAttached("shared", "client1")
	k.awaitAttached("team", "client1")
	k.awaitAttached("shared", "client2")
	k.awaitPod("a")
	k.awaitPod("b")
	k.wantIn(k.mustShell("a", "echo hello >/shared/greeting; grep /shared /proc/mounts"),
		server+":"+k.volumeOf("shared").dir()+"/data", "vers=4.2", "nconnect=8", "lookupcache=pos")
	k.wantIn(k.mustShell("b", "cat /shared/greeting"), "hello")
	k.wantIn(k.guests[0].run(kubeLimit, "cat /sys/class/bdi/0:*/read_ahead_kb"), "16384")
	return server
}

// useSubPathAndGroup starts the pod member, which has an fsGroup and a subPath that does not exist yet.
func (k *kubeCluster) useSubPathAndGroup() {
	k.t.Log("a pod with a subPath sees only that directory")
	k.createPod("member", workload{node: "client1", fsGroup: new(teamGroup), mounts: []claimMount{{claim: "shared", subPath: "runs/1"}, {claim: "team"}}})
	k.awaitPod("member")
	k.mustShell("member", `[ -z "$(ls -A /shared)" ]; echo first >/shared/result`)
	k.wantIn(k.mustShell("b", "cat /shared/runs/1/result"), "first")

	k.t.Log("fsGroup gives a pod that group's access, and changes no files")
	k.wantIn(k.mustShell("member", "touch /team/file; stat -c '%n %u:%g' /team/file"), "/team/file 1000:2000\n")
	_, err := k.shell("a", "ls /team")
	k.wantError(err, "Permission denied")
	k.wantIn(k.mustShell("b", "stat --cached=never -c '%n %u:%g %a' /shared /shared/greeting"), "/shared 0:0 777\n", "/shared/greeting 1000:1000 644\n")
}

func (k *kubeCluster) fillAndExpand() {
	k.t.Log("the quota holds, and is expanded")
	const fill = "dd if=/dev/zero of=/shared/large bs=1M count=12 conv=fsync"
	_, err := k.shell("a", fill)
	k.wantError(err, "Disk quota exceeded")
	k.expandClaim("shared", "64Mi")
	k.wantIn(k.mustShell("a", "rm /shared/large; "+fill+"; df -h /shared"), " 64M ")
}

// writeThroughFailures kills the server that pod a uses, restarts the driver and replaces all
// exports, while both pods write.
func (k *kubeCluster) writeThroughFailures(server string) {
	k.t.Log("pods write through the death of a server and a restart of the driver")
	results := map[string]chan error{"a": make(chan error, 1), "b": make(chan error, 1)}
	for pod, result := range results {
		go func() {
			_, err := k.shell(pod, strings.ReplaceAll(writeLoop, "POD", pod))
			result <- err
		}()
	}
	progress := func() {
		k.mustShell("b", `for log in /shared/{a,b}.log; do
  until before=$(cat $log); do sleep 1; done
  while [ "$(cat $log)" = "$before" ]; do sleep 1; done
done`)
	}
	progress()
	var victim int
	for _, a := range decodeYAML[[]struct{ Address, Node string }](k.testCluster, k.remote("address", "list", "-o", "json")) {
		if a.Address == server+"/24" {
			_, err := fmt.Sscanf(a.Node, "n%d", &victim)
			k.noError(err)
		}
	}
	k.kill(victim)
	progress()
	k.deleteObjects("pods", "--selector", "app.kubernetes.io/name=hawser-csi-node")
	k.writeFile(k.file("cluster.yaml"), strings.Replace(csiClusterFile, "(rw,", "(rw,insecure,", 1))
	k.wantIn(k.remote("apply", "--allow-reduced-protection", "-f", k.file("cluster.yaml")), "/main/datasets")
	progress()
	k.mustShell("b", "touch /shared/stop")
	for _, result := range results {
		k.noError(<-result)
	}
	k.mustShell("b", `for pod in a b; do for ((i = 1; i <= $(</shared/$pod.count); i++)); do echo $i; done | cmp - /shared/$pod.log; done`)
	k.mustShell("member", "echo second >>/shared/result")
	k.wantIn(k.mustShell("b", "cat /shared/runs/1/result"), "first\nsecond\n")
}

// writeLoop appends numbered lines until it is told to stop. Any error ends it.
const writeLoop = `for ((i = 1; ; i++)); do
  echo $i | dd of=/shared/POD.log oflag=append conv=notrunc,fsync status=none
  [ ! -e /shared/stop ] || break
  sleep 1
done
echo $i >/shared/POD.count`

const datasetServer = kclient.Subnet + ".50"

// addDataset seals a directory, and makes it a static volume.
func (k *kubeCluster) addDataset() {
	k.guests[0].run(kubeLimit, "mount -t nfs4 "+datasetServer+":/main/datasets /mnt/nfs; echo sample >/mnt/nfs/file; umount /mnt/nfs")
	k.remote("dataset", "seal", "/main/datasets")
	k.api.must("POST", kubeVolumes, fmt.Sprintf(`{metadata: {name: dataset}, spec: {accessModes: [ReadOnlyMany], capacity: {storage: 1},
  mountOptions: %s, csi: {driver: %s, volumeHandle: /main/datasets}, claimRef: {namespace: default, name: dataset}}}`, mountProgramOptions, driverName))
	k.createClaim("dataset", "ReadOnlyMany", "1", `storageClassName: "", volumeName: dataset`)
}

// restoreAndRead runs while a server is down, and uses the restarted driver.
func (k *kubeCluster) restoreAndRead() {
	k.t.Log("a snapshot is restored, a claim is cloned, and a sealed dataset is mounted")
	k.createClaim("restored", "ReadWriteMany", "64Mi",
		"storageClassName: hawser-csi, dataSource: {apiGroup: snapshot.storage.k8s.io, kind: VolumeSnapshot, name: monday}")
	k.createClaim("clone", "ReadWriteMany", "64Mi", "storageClassName: hawser-csi, dataSource: {kind: PersistentVolumeClaim, name: shared}")
	k.createPod("c", workload{node: "client2", mounts: []claimMount{{claim: "restored", readOnly: true}, {claim: "clone"}, {claim: "dataset"}}})
	k.awaitAttached("restored", "client2")
	k.awaitAttached("clone", "client2")
	k.awaitAttached("dataset", "client2")
	k.awaitPod("c")
	k.wantIn(k.mustShell("c", "cat /restored/greeting /dataset/file; cmp -n 12M /restored/large /dev/zero; grep /dataset /proc/mounts"), "hello\nsample\n", " ro,", "nocto")
	_, err := k.shell("c", "touch /restored/new")
	k.wantError(err, "Read-only file system")
	k.wantIn(k.guests[1].run(kubeLimit, "grep /"+k.volumeOf("restored").Metadata.Name+"/mount /proc/mounts"), " ro,")
	k.wantIn(k.mustShell("c", "echo cloned >>/clone/greeting; cat /clone/greeting; cmp -n 12M /clone/large /dev/zero"), "changed\ncloned\n")
	k.mustShell("b", `[ "$(cat /shared/greeting)" = changed ]`)

	k.t.Log("a node cannot mount a claim that is not published on it")
	k.wantNoAccess("restored", "client1")
}

func (k *kubeCluster) wantNoAccess(claim, node string) {
	k.t.Helper()
	_, err := k.guestOf(node).try(kubeLimit, "mount -t nfs4 "+datasetServer+":"+k.volumeOf(claim).dir()+"/data /mnt/nfs")
	k.wantError(err, "No such file or directory")
}

func (k *kubeCluster) stopPods() {
	k.t.Log("the claims are unmounted and detached")
	k.deleteObjects("pods", "a", "b", "c", "member")
	for _, claim := range []string{"shared", "team"} {
		k.awaitDetached(claim, "client1")
	}
	for _, claim := range []string{"shared", "restored", "clone", "dataset"} {
		k.awaitDetached(claim, "client2")
	}
}

// trainerScript records in a claim where its pod starts and stops.
const trainerScript = `trap 'echo stopped on $HOSTNAME >>/team/log; exit' TERM
echo started on $HOSTNAME >>/team/log
sleep infinity & wait`

// drainNode drains a node that has both the controller and a pod with a ReadWriteOnce claim.
func (k *kubeCluster) drainNode() {
	k.t.Log("a drain moves a pod, its claim and the controller to the other node")
	_, from := k.runningPod(controllerApp)
	to := map[string]string{"client1": "client2", "client2": "client1"}[from]
	trainer := workload{fsGroup: new(teamGroup), command: []string{"bash", "-euc", trainerScript}, mounts: []claimMount{{claim: "team", subPath: "job"}}}
	k.mustKubectl("cordon", to)
	k.api.must("POST", "/apis/apps/v1/namespaces/default/deployments", fmt.Sprintf(`{metadata: {name: trainer}, spec: {
  selector: {matchLabels: {app.kubernetes.io/name: trainer}},
  template: {metadata: {labels: {app.kubernetes.io/name: trainer}}, spec: %s}}}`, trainer.podSpec()))
	k.awaitAttached("team", from)
	pod, _ := k.runningPod("trainer")
	k.mustShell(pod, "until [ -s /team/log ]; do sleep 1; done")
	k.mustKubectl("uncordon", to)

	// The controller's socket is in an emptyDir.
	k.mustKubectl("drain", from, "--ignore-daemonsets", "--delete-emptydir-data", "--timeout", kubeLimit.String())
	k.awaitDetached("team", from)
	k.awaitAttached("team", to)
	pod, _ = k.runningPod("trainer")
	log := k.mustShell(pod, `until grep -q "started on $HOSTNAME" /team/log; do sleep 1; done; cat /team/log`)
	if want := fmt.Sprintf("started on %s\nstopped on %[1]s\nstarted on %s\n", from, to); log != want {
		k.t.Errorf("the pods wrote %q, want %q", log, want)
	}
	k.guestOf(from).run(kubeLimit, "! grep ' nfs4 ' /proc/mounts")
	k.wantNoAccess("team", from)

	k.mustKubectl("scale", "deployment", "trainer", "--replicas=0")
	k.awaitDetached("team", to)
}

// deleteAllClaims runs after the drain, so the sidecars must take over the leases of the evicted ones.
func (k *kubeCluster) deleteAllClaims() {
	k.t.Log("the claims and the snapshot are deleted")
	k.wantIn(k.remote("snapshot", "list"), k.volumeOf("shared").Metadata.Name)
	k.deleteClaims("shared", "team", "restored", "clone")
	k.deleteObjects("volumesnapshots", "monday")
	for _, list := range []string{"export", "quota", "snapshot"} {
		k.wait(testtier.Guard, "the claims to leave the "+list+" list", func() error {
			if out := k.remote(list, "list"); strings.Contains(out, "pvc-") {
				return fmt.Errorf("got %s", out)
			}
			return nil
		})
	}
}
