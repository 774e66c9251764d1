{{- if .Values.servers }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  labels: {{ include "hawser.labels" . }}
spec:
  serviceName: {{ .Release.Name }}
  replicas: {{ .Values.replicas }}
  # No pod is ready without a quorum, so they must start together.
  podManagementPolicy: Parallel
  updateStrategy: {type: RollingUpdate}
  minReadySeconds: 30
  selector:
    matchLabels: {{ include "hawser.labels" . }}
  template:
    metadata:
      labels: {{ include "hawser.labels" . }}
      annotations:
        kubectl.kubernetes.io/default-container: server
        checksum/config: {{ print (include "hawser.config" .) (.Files.Get "files/bootstrap.sh") | sha256sum | quote }}
    spec:
      serviceAccountName: {{ .Release.Name }}
      # Floating addresses need the host's interface. The ports keep the pods on different nodes.
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      # Service links would add HAWSER_* variables, which are read as settings.
      enableServiceLinks: false
      # The pod's init process reaps the orphans of takeover hooks.
      shareProcessNamespace: true
      # Add a minute for the last safe-to-stop, and one for the graceful stop.
      terminationGracePeriodSeconds: {{ add .Values.stopWaitSeconds 120 }}
      {{- range $key, $value := pick .Values "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
      {{- if $value }}
      {{ $key }}: {{ toJson $value }}
      {{- end }}
      {{- end }}
      securityContext:
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: server
          image: {{ required "set image to your copy of the image of `make package`" .Values.image | quote }}
          command: [hawser, server]
          env:
            {{- include "hawser.env" . | nindent 12 }}
          ports:
            - {name: nfs, containerPort: 2049, hostPort: 2049}
            - {name: peer, containerPort: 7420, hostPort: 7420}
            - {name: metrics, containerPort: 9742, hostPort: 9742}
            {{- if include "hawser.apiSecret" . }}
            - {name: api, containerPort: 9744, hostPort: 9744}
            {{- end }}
          # status needs no quorum, so an outage causes no restarts. Opening the disks may take an hour.
          startupProbe:
            exec: {command: [hawser, status]}
            timeoutSeconds: 10
            failureThreshold: 360
          livenessProbe:
            exec: {command: [hawser, status]}
            periodSeconds: 30
            timeoutSeconds: 30
            failureThreshold: 10
          readinessProbe:
            exec: {command: [bash, /etc/hawser/ready.sh]}
            periodSeconds: 5
            timeoutSeconds: 10
          lifecycle:
            preStop:
              exec: {command: [bash, /etc/hawser/prestop.sh, {{ int .Values.stopWaitSeconds | quote }}]}
          resources: {{ toJson .Values.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL], add: [NET_ADMIN, NET_RAW, NET_BIND_SERVICE]}
          volumeMounts:
            - {name: config, mountPath: /etc/hawser}
            - {name: run, mountPath: /run/hawser}
            - {name: tmp, mountPath: /tmp}
            - {name: data, mountPath: /var/lib/hawser}
            {{- if include "hawser.apiSecret" . }}
            - {name: api, mountPath: /run/api, readOnly: true}
            {{- end }}
            {{- range $i, $_ := .Values.disks }}
            - {name: disk{{ $i }}, mountPath: /srv/disks/{{ $i }}}
            {{- end }}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
        - name: bootstrap
          image: {{ quote .Values.image }}
          command: [bash, /etc/hawser/bootstrap.sh]
          env:
            {{- include "hawser.env" . | nindent 12 }}
            - {name: CLUSTER_NAME, value: {{ quote .Release.Name }}}
            - {name: NAMESPACE, value: {{ quote .Release.Namespace }}}
            - {name: SECRET, value: {{ .Release.Name }}-bootstrap}
          resources:
            requests: {cpu: 50m, memory: 64Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: config, mountPath: /etc/hawser}
            - {name: run, mountPath: /run/hawser}
            - {name: account, mountPath: /run/account}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        - {name: config, configMap: {name: {{ .Release.Name }}}}
        - {name: run, emptyDir: {medium: Memory}}
        - {name: tmp, emptyDir: {}}
        {{- with include "hawser.apiSecret" . }}
        - {name: api, secret: {secretName: {{ quote . }}}}
        {{- end }}
        - name: account
          projected:
            sources:
              - serviceAccountToken: {path: token}
              - configMap: {name: kube-root-ca.crt}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        {{- include "hawser.claim" .Values.data | nindent 8 }}
    {{- range $i, $disk := .Values.disks }}
    - metadata: {name: disk{{ $i }}}
      spec:
        {{- include "hawser.claim" $disk | nindent 8 }}
    {{- end }}
{{- end }}
