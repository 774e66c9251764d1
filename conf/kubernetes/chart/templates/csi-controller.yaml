{{- if .Values.csi.enabled }}
{{- $labels := include "hawser.csiLabels" (dict "Release" .Release "part" "controller") }}
{{- $registry := required "set csi.registry to the Kubernetes project's image registry, or to a mirror that has the images in csi.sidecars" .Values.csi.registry }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}-csi-controller
  labels: {{ $labels }}
spec:
  # Running pods do not need the controller. One instance orders the calls for each claim.
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels: {{ $labels }}
  template:
    metadata:
      labels: {{ $labels }}
      annotations:
        kubectl.kubernetes.io/default-container: driver
    spec:
      serviceAccountName: {{ .Release.Name }}-csi
      # The servers are on the nodes' network, which pods cannot always reach. No container opens a port.
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      enableServiceLinks: false
      priorityClassName: system-cluster-critical
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      nodeSelector: {{ toJson .Values.csi.nodeSelector }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: driver
          image: {{ quote .Values.image }}
          command:
            - hawser
            - csi
            - controller
            - --name={{ .Values.csi.name }}
            - --server={{ include "hawser.csiServer" . }}
            - --server-token-file=/run/credentials/token
            - --server-ca=/run/credentials/ca.crt
          resources:
            requests: {cpu: 10m, memory: 32Mi}
          securityContext: &restricted
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: socket, mountPath: /csi}
            - {name: credentials, mountPath: /run/credentials, readOnly: true}
        {{- range $name, $image := .Values.csi.sidecars }}
        {{- if or (ne $name "snapshotter") $.Values.csi.snapshots }}
        - name: {{ $name }}
          image: {{ printf "%s/%s" (trimSuffix "/" $registry) $image | quote }}
          args:
            - --csi-address=/csi/csi.sock
            - --leader-election
            - --timeout=60s
            {{- if eq $name "attacher" }}
            # Each attachment takes two requests, and a job on many nodes needs all its attachments at once.
            - --kube-api-qps=100
            - --kube-api-burst=200
            {{- else if eq $name "resizer" }}
            - --handle-volume-inuse-error=false
            {{- else if eq $name "snapshotter" }}
            - --feature-gates=CSIVolumeGroupSnapshot=false
            {{- end }}
          resources:
            requests: {cpu: 10m, memory: 32Mi}
          securityContext: *restricted
          volumeMounts:
            - {name: socket, mountPath: /csi}
        {{- end }}
        {{- end }}
      volumes:
        - {name: socket, emptyDir: {}}
        - name: credentials
          projected:
            sources:
              {{- with .Values.csi.secret }}
              - secret: {name: {{ quote . }}, items: [{key: token, path: token}, {key: ca.crt, path: ca.crt}]}
              {{- else }}
              # The pod starts once the servers have issued the token.
              - secret: {name: {{ .Release.Name }}-csi-token, items: [{key: token, path: token}]}
              - secret: {name: {{ include "hawser.apiSecret" . | quote }}, items: [{key: ca.crt, path: ca.crt}]}
              {{- end }}
{{- end }}
