{{- define "hawser.labels" -}}
{app.kubernetes.io/name: hawser, app.kubernetes.io/instance: {{ quote .Release.Name }}}
{{- end }}

{{- define "hawser.config" -}}
{{- $disks := list }}
{{- range $i, $_ := .Values.disks }}{{ $disks = append $disks (printf "/srv/disks/%d/store" $i) }}{{ end -}}
node:
  data: /var/lib/hawser/data
  disks: {{ toJson $disks }}
listen:
  admin: /run/hawser/admin.sock
{{- if include "hawser.apiSecret" . }}
api: {tls_cert: /run/api/tls.crt, tls_key: /run/api/tls.key}
{{- end }}
{{- $config := deepCopy .Values.config }}
{{- /* Without a limit, the caches would grow with the machine's memory, far beyond the pod's request. */}}
{{- if not (dig "limits" "memory" "" (default dict .Values.resources)) }}
{{- range $key, $size := dict "data" "512MiB" "metadata" "256MiB" }}
{{- if not (hasKey $config (print "cache." $key)) }}{{ $config = merge $config (dict "cache" (dict $key $size)) }}{{ end }}
{{- end }}
{{- end }}
{{ with $config }}{{ toYaml . }}{{ end }}
{{- end }}

{{- define "hawser.env" -}}
- {name: HAWSER_CONFIG, value: /etc/hawser/hawser.yaml}
- {name: HAWSER_NODE_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
{{- range list "PEER" "NFS" "METRICS" }}
- {name: HAWSER_LISTEN_{{ . }}, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
{{- end }}
{{- if include "hawser.apiSecret" . }}
- {name: HAWSER_LISTEN_API, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
{{- end }}
{{- end }}

{{/* The Secret with the certificate of the remote admin API, or nothing if that is off. */}}
{{- define "hawser.apiSecret" -}}
{{- if and .Values.servers (or .Values.api.enabled .Values.csi.enabled) }}
{{- .Values.api.secret | default (print .Release.Name "-api") }}
{{- end }}
{{- end }}

{{/* The paths for which the servers create the driver's token, or nothing if it has its own. */}}
{{- define "hawser.csiPaths" -}}
{{- if and .Values.servers .Values.csi.enabled (not .Values.csi.secret) }}
{{- $paths := list }}
{{- range .Values.csi.storageClasses }}{{ $paths = append $paths .parameters.path }}{{ end }}
{{- $paths | uniq | sortAlpha | join "\n" | required "csi.storageClasses is empty: add one, or set csi.secret" }}
{{- end }}
{{- end }}

{{/* The URLs at which the driver reaches the servers. */}}
{{- define "hawser.csiServer" -}}
{{- $urls := list }}
{{- range until (int .Values.replicas) }}
{{- $urls = append $urls (printf "https://%s-%d.%s.%s.svc" $.Release.Name . $.Release.Name $.Release.Namespace) }}
{{- end }}
{{- .Values.csi.server | default (join "," $urls) }}
{{- end }}

{{/* The labels of one of the driver's workloads, which the servers' selectors must not match. */}}
{{- define "hawser.csiLabels" -}}
{app.kubernetes.io/name: hawser-csi-{{ .part }}, app.kubernetes.io/instance: {{ quote .Release.Name }}}
{{- end }}

{{- define "hawser.claim" -}}
accessModes: [ReadWriteOnce]
resources: {requests: {storage: {{ quote .size }}}}
{{- with .storageClass }}
storageClassName: {{ quote . }}
{{- end }}
{{- end }}
