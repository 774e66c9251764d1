{{- if or (hasKey .Values.config "node") (hasKey .Values.config "listen") }}
{{- fail "remove config.node and config.listen: the chart sets them" }}
{{- end }}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
{{- if and $set (not .Values.skipUpgradeChecks) }}
{{- if lt (int .Values.replicas) (int $set.spec.replicas) }}
{{- fail "lowering replicas stops servers that hold data: drain and remove them, then set skipUpgradeChecks=true" }}
{{- end }}
{{- if lt (int $set.status.readyReplicas) (int $set.spec.replicas) }}
{{- fail "not all pods are ready, so restarting one could lose the quorum: fix them, or set skipUpgradeChecks=true" }}
{{- end }}
{{- end }}
