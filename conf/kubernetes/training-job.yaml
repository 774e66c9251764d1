# Two workers share one claim and simulate a training job's reads and checkpoints.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: training
spec:
  storageClassName: hawser
  accessModes: [ReadWriteMany]
  resources:
    requests:
      storage: 100Gi # the enforced limit is in cluster.yaml
---
apiVersion: batch/v1
kind: Job
metadata:
  name: training
spec:
  completionMode: Indexed
  completions: 2
  parallelism: 2
  template:
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      # No fsGroup: the kubelet would change the group of every file at each mount.
      securityContext: {runAsNonRoot: true, runAsUser: 1000, runAsGroup: 1000}
      containers:
        - name: train
          image: IMAGE # the image of `make package`; or use your trainer's image and command
          command: [hawser, bench, train, /data, --epochs=2]
          volumeMounts:
            - {name: data, mountPath: /data}
      volumes:
        - name: data
          persistentVolumeClaim: {claimName: training}
