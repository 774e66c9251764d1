//go:build kubernetes

package systest

import "strings"

// packImages writes more images into the dataset than a node has loop devices at first.
func (k *kubeCluster) packImages() {
	k.guests[0].run(kubeLimit, "mount -t nfs4 "+datasetServer+`:/main/datasets /mnt/nfs
		modprobe -d /run/kmod -a loop erofs
		mkdir /tmp/source; for i in $(seq 12); do echo $i >/tmp/source/$i; done
		/mnt/host`+hawser+` dataset pack /tmp/source /mnt/nfs/images --format erofs --shard-size 4KiB
		umount /mnt/nfs`)
}

// readImages runs the pod of training-images.yaml.
func (k *kubeCluster) readImages() {
	k.t.Log("an unprivileged container sees the files in the images")
	guest := k.guests[0]
	const pod = "training-images"
	k.api.must("POST", kubeCore+"pods", strings.NewReplacer(
		"IMAGE", "localhost/hawser:test",
		"\nspec:\n", "\nspec:\n  hostNetwork: true\n  nodeName: client1\n",
	).Replace(k.kubernetesExample(pod+".yaml")))
	k.awaitAttached("dataset", "client1")
	k.await(kubeCore+"pods/"+pod, ".status.containerStatuses[0].ready")
	const read = `for i in {1..12}; do [ "$(</data/images/$i)" = $i ]; done; id -u; grep /data/images /proc/mounts`
	k.wantIn(k.mustShell(pod, read), "1000\n", "overlay ro,")

	k.t.Log("the files stay while the sidecar restarts, and deleting the pod frees the loop devices")
	for restarts, signal := range []string{"KILL", "TERM"} {
		sidecar := k.await(kubeCore+"pods/"+pod, `.status.initContainerStatuses[0].containerID | ltrimstr("containerd://")`)
		guest.run(kubeLimit, "ctr --namespace k8s.io tasks kill --signal SIG"+signal+" "+sidecar)
		k.mustShell(pod, read)
		k.await(kubeCore+"pods/"+pod, ".status.initContainerStatuses[0] | .started and .restartCount > "+jsonOf(restarts))
		k.mustShell(pod, read)
	}
	k.deleteObjects("pods", pod)
	guest.run(kubeLimit, `while test -n "$(losetup)"; do sleep 1; done; ! grep /images /proc/mounts`)
	k.awaitDetached("dataset", "client1")
}
