{{- if .Values.csi.enabled }}
{{- $labels := include "hawser.csiLabels" (dict "Release" .Release "part" "node") }}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ .Release.Name }}-csi-node
  labels: {{ $labels }}
spec:
  selector:
    matchLabels: {{ $labels }}
  template:
    metadata:
      labels: {{ $labels }}
    spec:
      # A mount uses the network namespace in which it was made, so the pod's own would end with the pod.
      hostNetwork: true
      automountServiceAccountToken: false
      enableServiceLinks: false
      priorityClassName: system-node-critical
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      nodeSelector: {{ toJson .Values.csi.nodeSelector }}
      tolerations: {{ toJson .Values.csi.tolerations }}
      containers:
        - name: driver
          image: {{ required "set image to your copy of the image of `make package`" .Values.image | quote }}
          command:
            - hawser
            - csi
            - node
            - --name={{ .Values.csi.name }}
            - --listen={{ .Values.csi.kubeletDir }}/plugins_registry/{{ .Values.csi.name }}.sock
            - --address={{ .Values.csi.network | default "$(HOST_IP)" }}
          env:
            - {name: HOST_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
          resources:
            requests: {cpu: 10m, memory: 32Mi}
          securityContext: {privileged: true, readOnlyRootFilesystem: true}
          volumeMounts:
            - {name: kubelet, mountPath: {{ quote .Values.csi.kubeletDir }}, mountPropagation: Bidirectional}
      volumes:
        - {name: kubelet, hostPath: {path: {{ quote .Values.csi.kubeletDir }}, type: Directory}}
{{- end }}
