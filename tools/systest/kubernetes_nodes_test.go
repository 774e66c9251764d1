//go:build kubernetes

package systest

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/kclient"
)

const (
	kubeStorage = "/apis/storage.k8s.io/v1/"
	driverName  = "csi.hawserfs.github.io"
	kubeLimit   = 5 * testtier.Guard
)

// A kubeCluster is a control plane and guests with containerd and a kubelet. The chart's sidecars run in its pod.
type kubeCluster struct {
	*csiCluster
	api    *kubeAPI
	guests []*client // guest i is the node client(i+1)
}

func startKubernetes(c *csiCluster, nodes int) *kubeCluster {
	// Without a network plugin, the nodes never report that they are ready.
	k := &kubeCluster{csiCluster: c, api: startKubeAPI(c.testCluster,
		"--allow-privileged", "--disable-admission-plugins=TaintNodesByCondition", "--kubelet-preferred-address-types=InternalIP")}
	common := []string{"--kubeconfig", k.api.path("kubeconfig"), "--leader-elect=false", "--secure-port=0"}
	c.daemon(k.api.path("scheduler.log"), k.api.command("kube-scheduler", common...))
	c.daemon(k.api.path("controllers.log"), k.api.command("kube-controller-manager", append(common, "--root-ca-file", k.api.path("apiserver.crt"),
		"--controllers=attachdetach,daemonset,deployment,persistentvolume-binder,pv-protection,pvc-protection,replicaset,root-ca-cert-publisher,serviceaccount,statefulset",
		"--flex-volume-plugin-dir", k.api.path("volume-plugins"))...))
	_, err := commandOutput(exec.Command("bash", "testdata/image.sh", hawser, k.api.path("")))
	c.noError(err)
	script, err := filepath.Abs("testdata/kubelet.sh")
	c.noError(err)
	var started []func() (string, error)
	for i := 1; i <= nodes; i++ {
		guest := c.client(i, "2G")
		k.guests = append(k.guests, guest)
		c.t.Cleanup(func() {
			if c.t.Failed() {
				out, _ := guest.try(time.Minute, "tail -n 15 /var/log/*.log /var/log/pods/*/*/*.log")
				c.t.Logf("the logs of guest %d end:\n%s", i, out)
			}
		})
		started = append(started, guest.start(kubeLimit, fmt.Sprintf("bash /mnt/host%s %s /mnt/host%s %s %s:6443",
			script, c.inGuest("kubelet"), k.api.path(""), kclient.GuestAddr(i), c.lab.HostAddr(k.api.host))))
	}
	for _, wait := range started {
		_, err := wait()
		c.noError(err)
	}
	return k
}

func (k *kubeCluster) kubectl(args ...string) (string, error) {
	return commandOutput(k.api.command("kubectl", append([]string{"--kubeconfig", k.api.path("kubeconfig")}, args...)...))
}

func (k *kubeCluster) mustKubectl(args ...string) string {
	k.t.Helper()
	out, err := k.kubectl(args...)
	k.noError(err)
	return out
}

// deleteObjects returns when the objects are gone. The kubelet has then stopped a pod.
func (k *kubeCluster) deleteObjects(kind string, which ...string) {
	k.t.Helper()
	k.mustKubectl(append([]string{"delete", kind, "--timeout", kubeLimit.String()}, which...)...)
}

// shell runs a script in a pod.
func (k *kubeCluster) shell(pod, script string) (string, error) {
	return k.kubectl("exec", pod, "--", "bash", "-euc", script)
}

func (k *kubeCluster) mustShell(pod, script string) string {
	k.t.Helper()
	out, err := k.shell(pod, script)
	k.noError(err)
	return out
}

// await polls an object until a jq filter gives a value other than null or false, and returns that.
func (k *kubeCluster) await(path, filter string) (value string) {
	k.t.Helper()
	k.wait(kubeLimit, filter+" of "+path, func() error {
		object, err := k.api.request("GET", path, "")
		if err == nil {
			jq := exec.Command("jq", "--exit-status", "--raw-output", filter)
			jq.Stdin = strings.NewReader(object)
			value, err = commandOutput(jq)
		}
		if err != nil {
			time.Sleep(time.Second) // spare the control plane
		}
		return err
	})
	return strings.TrimSpace(value)
}

func jsonOf(v any) string {
	text, _ := json.Marshal(v) // the tests' values always encode
	return string(text)
}

// nodeID waits until the driver has registered with a kubelet.
func (k *kubeCluster) nodeID(node string) string {
	return k.await(kubeStorage+"csinodes/"+node, fmt.Sprintf(`.spec.drivers[]? | select(.name == %q) | .nodeID`, driverName))
}

// A claimMount puts a claim, or its directory subPath, at /CLAIM in a pod.
type claimMount struct {
	claim, subPath string
	readOnly       bool
}

// A workload describes an unprivileged pod that uses claims.
type workload struct {
	node    string   // if empty, the scheduler chooses
	fsGroup *int     // may be nil
	command []string // if nil, the pod only waits
	mounts  []claimMount
}

func (w workload) podSpec() string {
	var volumes, mounts []string
	for _, m := range w.mounts {
		volumes = append(volumes, fmt.Sprintf("{name: %s, persistentVolumeClaim: {claimName: %[1]s, readOnly: %t}}", m.claim, m.readOnly))
		mounts = append(mounts, fmt.Sprintf("{name: %s, mountPath: /%[1]s, subPath: %q}", m.claim, m.subPath))
	}
	selector := map[string]string{}
	if w.node != "" {
		selector["kubernetes.io/hostname"] = w.node
	}
	return fmt.Sprintf(`{nodeSelector: %s, hostNetwork: true, automountServiceAccountToken: false,
  securityContext: {runAsUser: 1000, runAsGroup: 1000, fsGroup: %s}, volumes: [%s],
  containers: [{name: main, image: "localhost/idle:test", command: %s, volumeMounts: [%s]}]}`,
		jsonOf(selector), jsonOf(w.fsGroup), strings.Join(volumes, ","), jsonOf(w.command), strings.Join(mounts, ","))
}

func (k *kubeCluster) createPod(name string, w workload) {
	k.api.must("POST", kubeCore+"pods", fmt.Sprintf("{metadata: {name: %s}, spec: %s}", name, w.podSpec()))
}

func (k *kubeCluster) awaitPod(name string) {
	k.await(kubeCore+"pods/"+name, `.status.phase == "Running"`)
}

// runningPod waits for a running pod whose label app.kubernetes.io/name is app.
func (k *kubeCluster) runningPod(app string) (name, node string) {
	found := k.await(kubeCore+"pods", fmt.Sprintf(
		`first(.items[] | select(.metadata.labels["app.kubernetes.io/name"] == %q and .status.phase == "Running")) | .metadata.name + " " + .spec.nodeName`, app))
	name, node, _ = strings.Cut(found, " ")
	return name, node
}

// guestOf returns the guest that is a node.
func (k *kubeCluster) guestOf(node string) *client {
	var i int
	_, err := fmt.Sscanf(node, "client%d", &i)
	k.noError(err)
	return k.guests[i-1]
}
