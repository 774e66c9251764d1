# A pod reads a dataset that `hawser dataset pack --format erofs` wrote to the directory "images" of
# the claim "dataset". A privileged sidecar mounts the images; the trainer needs no privileges.
# This needs Kubernetes 1.29, and the kernel modules loop, erofs and overlay on the node.
#
# If the sidecar is killed while the pod is being deleted, the pod may stay in Terminating. On its
# node, then unmount /var/lib/kubelet/pods/UID/volumes/kubernetes.io~empty-dir/mounts/images.
apiVersion: v1
kind: Pod
metadata:
  name: training-images
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  initContainers:
    - name: mount
      image: IMAGE # the image of `make package`
      restartPolicy: Always # a sidecar, which starts before the trainer and stops after it
      securityContext: {privileged: true}
      command:
        - bash
        - -ec
        - |
          trap 'umount --lazy /data/images; exit' TERM
          mountpoint -q /data/images || hawser dataset mount /dataset/images /data/images
          sleep infinity & wait
      startupProbe:
        exec: {command: [mountpoint, -q, /data/images]}
        periodSeconds: 2
        timeoutSeconds: 10
        failureThreshold: 150
      volumeMounts:
        - {name: dataset, mountPath: /dataset}
        - {name: mounts, mountPath: /data, mountPropagation: Bidirectional}
        - {name: dev, mountPath: /dev} # for new loop devices
  containers:
    - name: train
      image: IMAGE # or use your trainer's image and command
      command: [sleep, infinity]
      securityContext: {runAsNonRoot: true, runAsUser: 1000, runAsGroup: 1000}
      volumeMounts:
        - {name: mounts, mountPath: /data} # the files are in /data/images
  volumes:
    - name: dataset
      persistentVolumeClaim: {claimName: dataset, readOnly: true}
    - name: mounts
      emptyDir: {}
    - name: dev
      hostPath: {path: /dev}
