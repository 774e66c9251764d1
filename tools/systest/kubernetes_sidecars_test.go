//go:build kubernetes

package systest

// This file creates the objects on which the sidecars act, and reads their results.

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
)

const (
	kubeClaims    = kubeCore + "persistentvolumeclaims"
	kubeVolumes   = "/api/v1/persistentvolumes"
	kubeSnapshots = "/apis/snapshot.storage.k8s.io/v1/namespaces/default/volumesnapshots"
	controllerApp = "hawser-csi-controller"
)

// startSnapshotController installs what the chart's value csi.snapshots requires. The CRDs come
// from the Go module cache.
func (k *kubeCluster) startSnapshotController() {
	module, err := exec.Command("go", "list", "-C", "../sidecars", "-f", "{{.Module.Dir}}",
		"github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1").Output()
	k.noError(err)
	for _, kind := range []string{"volumesnapshotclasses", "volumesnapshotcontents", "volumesnapshots"} {
		const definitions = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
		file := filepath.Join(strings.TrimSpace(string(module)), "config/crd/snapshot.storage.k8s.io_"+kind+".yaml")
		k.api.must("POST", definitions, k.readFile(file))
		k.await(definitions+"/"+kind+".snapshot.storage.k8s.io", `any(.status.conditions[]?; .type == "Established" and .status == "True")`)
	}
	k.daemon(k.api.path("snapshots.log"), k.api.command("snapshot-controller", "--kubeconfig", k.api.path("kubeconfig")))
}

// A persistentVolume has the fields of a PersistentVolume that the tests read.
type persistentVolume struct {
	Metadata struct{ Name string }
	Spec     struct {
		AccessModes, MountOptions []string
		CSI                       struct {
			VolumeHandle     string
			VolumeAttributes map[string]string
		}
	}
}

// dir returns the directory that the manual gives for a provisioned claim.
func (v persistentVolume) dir() string { return "/main/claims/" + v.Metadata.Name }

// createClaim creates a PersistentVolumeClaim. fields are the other fields of its spec.
func (k *kubeCluster) createClaim(name, mode, size, fields string) {
	k.api.must("POST", kubeClaims, fmt.Sprintf(
		"{metadata: {name: %s}, spec: {accessModes: [%s], resources: {requests: {storage: %s}}, %s}}", name, mode, size, fields))
}

// volumeOf waits until a claim is bound, and returns its volume.
func (k *kubeCluster) volumeOf(claim string) (v persistentVolume) {
	name := k.await(kubeClaims+"/"+claim, `select(.status.phase == "Bound") | .spec.volumeName`)
	k.noError(json.Unmarshal([]byte(k.api.must("GET", kubeVolumes+"/"+name, "")), &v))
	return v
}

// expandClaim raises a claim's request, and waits until the claim reports that size.
func (k *kubeCluster) expandClaim(claim, size string) {
	k.api.must("PATCH", kubeClaims+"/"+claim, fmt.Sprintf(`{"spec": {"resources": {"requests": {"storage": %q}}}}`, size))
	k.await(kubeClaims+"/"+claim, fmt.Sprintf(".status.capacity.storage == %q", size))
}

// takeSnapshot waits until a new VolumeSnapshot is ready, and returns the size that a restore needs.
func (k *kubeCluster) takeSnapshot(name, class, claim string) string {
	k.api.must("POST", kubeSnapshots, fmt.Sprintf(`{apiVersion: snapshot.storage.k8s.io/v1, kind: VolumeSnapshot, metadata: {name: %s},
  spec: {volumeSnapshotClassName: %s, source: {persistentVolumeClaimName: %s}}}`, name, class, claim))
	return k.await(kubeSnapshots+"/"+name, ".status | select(.readyToUse) | .restoreSize")
}

// deleteClaims returns when the provisioner has deleted the claims' volumes.
func (k *kubeCluster) deleteClaims(claims ...string) {
	var volumes []string
	for _, claim := range claims {
		volumes = append(volumes, k.volumeOf(claim).Metadata.Name)
	}
	k.deleteObjects("persistentvolumeclaims", claims...)
	k.await(kubeVolumes, fmt.Sprintf("all(.items[].metadata.name; IN(%s[]) | not)", jsonOf(volumes)))
}

// attachmentsOf returns a jq filter for the VolumeAttachments of a claim and a node.
func (k *kubeCluster) attachmentsOf(claim, node string) string {
	return fmt.Sprintf(`.items[] | select(.spec.source.persistentVolumeName == %q and .spec.nodeName == %q)`, k.volumeOf(claim).Metadata.Name, node)
}

// awaitAttached waits until the attacher has published a claim on a node. It returns the first address to mount.
func (k *kubeCluster) awaitAttached(claim, node string) string {
	servers := k.await(kubeStorage+"volumeattachments", k.attachmentsOf(claim, node)+" | select(.status.attached) | .status.attachmentMetadata.servers")
	first, _, _ := strings.Cut(servers, ",")
	return first
}

// awaitDetached waits until the kubelet has unmounted a claim, and the attacher has unpublished it.
func (k *kubeCluster) awaitDetached(claim, node string) {
	k.await(kubeStorage+"volumeattachments", "["+k.attachmentsOf(claim, node)+"] == []")
}

// checkPermissions fails if the API server has refused a request of a sidecar in the current pod.
// A sidecar only logs some refusals, such as that of a watch or an event, and continues.
func (k *kubeCluster) checkPermissions(sidecars ...string) {
	k.t.Helper()
	pod, _ := k.runningPod(controllerApp)
	for _, sidecar := range sidecars {
		var log string
		k.wait(kubeLimit, "the "+sidecar+" to become the leader", func() (err error) {
			log, err = k.kubectl("logs", pod, "--container", sidecar)
			if err == nil && !strings.Contains(log, "Successfully acquired lease") {
				err = fmt.Errorf("its log is:\n%s", log)
			}
			return err
		})
		if strings.Contains(log, "forbidden") {
			k.t.Errorf("the chart's RBAC rules do not suffice for the %s:\n%s", sidecar, log)
		}
	}
}
