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
{{ with .Values.config }}{{ toYaml . }}{{ end }}
{{- end }}

{{- define "hawser.env" -}}
- {name: HAWSER_CONFIG, value: /etc/hawser/hawser.yaml}
- {name: HAWSER_NODE_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
{{- range list "PEER" "NFS" "METRICS" }}
- {name: HAWSER_LISTEN_{{ . }}, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
{{- end }}
{{- end }}

{{- define "hawser.claim" -}}
accessModes: [ReadWriteOnce]
resources: {requests: {storage: {{ quote .size }}}}
{{- with .storageClass }}
storageClassName: {{ quote . }}
{{- end }}
{{- end }}
