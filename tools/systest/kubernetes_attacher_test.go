//go:build kubernetes

package systest

// This file stands in for csi-attacher, which tools/sidecars does not build.

import (
	"context"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// connectController relays the socket of the controller's pod to this process.
func (k *kubeCluster) connectController() {
	_, node := k.runningPod(controllerApp)
	guest, address := k.guestOf(node)
	guest.run(kubeLimit, `until socket=$(ls /var/lib/kubelet/pods/*/volumes/*/socket/csi.sock); do sleep 1; done
cd "${socket%/*}"
socat TCP-LISTEN:10000,fork UNIX:csi.sock >/dev/null 2>&1 &`)
	conn, err := grpc.NewClient("passthrough:///"+address+":10000", grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy(),
		grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) { return k.lab.Dial(ctx, addr) }))
	k.noError(err)
	k.t.Cleanup(func() { _ = conn.Close() })
	k.controller = csi.NewControllerClient(conn)
}

// retry repeats a call until it succeeds, as the attacher does.
func retry[Request, Reply any](k *kubeCluster, call func(context.Context, Request, ...grpc.CallOption) (Reply, error), req Request) (reply Reply) {
	k.t.Helper()
	k.wait(kubeLimit, fmt.Sprintf("%T", req), func() (err error) {
		ctx, cancel := context.WithTimeout(k.t.Context(), time.Minute)
		defer cancel()
		reply, err = call(ctx, req)
		return err
	})
	return reply
}

var accessModes = map[string]csi.VolumeCapability_AccessMode_Mode{
	"ReadWriteOnce": csi.VolumeCapability_AccessMode_SINGLE_NODE_WRITER,
	"ReadOnlyMany":  csi.VolumeCapability_AccessMode_MULTI_NODE_READER_ONLY,
	"ReadWriteMany": csi.VolumeCapability_AccessMode_MULTI_NODE_MULTI_WRITER,
}

// attachmentOf waits for the VolumeAttachment of a volume and a node, and returns its path.
func (k *kubeCluster) attachmentOf(v persistentVolume, node string) string {
	return kubeStorage + "volumeattachments/" + k.await(kubeStorage+"volumeattachments", fmt.Sprintf(
		`.items[] | select(.spec.source.persistentVolumeName == %q and .spec.nodeName == %q) | .metadata.name`, v.Metadata.Name, node))
}

// attach waits until Kubernetes wants a claim on a node, and publishes it. It returns the address to mount.
func (k *kubeCluster) attach(claim, node string) string {
	v := k.volumeOf(claim)
	attachment := k.attachmentOf(v, node)
	// Until detach removes the finalizer, Kubernetes neither deletes the volume nor moves it to another node.
	k.api.must("PATCH", attachment, `{"metadata": {"finalizers": ["external-attacher/test"]}}`)
	published := retry(k, k.controller.ControllerPublishVolume, &csi.ControllerPublishVolumeRequest{
		VolumeId: v.Spec.CSI.VolumeHandle, NodeId: k.nodeID(node), VolumeContext: v.Spec.CSI.VolumeAttributes,
		VolumeCapability: &csi.VolumeCapability{
			AccessType: &csi.VolumeCapability_Mount{Mount: &csi.VolumeCapability_MountVolume{MountFlags: v.Spec.MountOptions}},
			AccessMode: &csi.VolumeCapability_AccessMode{Mode: accessModes[v.Spec.AccessModes[0]]},
		},
	}).PublishContext
	k.api.must("PATCH", attachment+"/status", `{"status": {"attached": true, "attachmentMetadata": `+jsonOf(published)+`}}`)
	server, _, _ := strings.Cut(published["servers"], ",")
	return server
}

// detach waits until the kubelet has unmounted a claim, and unpublishes it.
func (k *kubeCluster) detach(claim, node string) {
	v := k.volumeOf(claim)
	attachment := k.attachmentOf(v, node)
	k.await(attachment, ".metadata.deletionTimestamp")
	retry(k, k.controller.ControllerUnpublishVolume, &csi.ControllerUnpublishVolumeRequest{VolumeId: v.Spec.CSI.VolumeHandle, NodeId: k.nodeID(node)})
	k.api.must("PATCH", attachment, `{"metadata": {"finalizers": null}}`)
}
