{{- with .Values.offline.args }}
{{- $name := include "pontoon.fullname" $ -}}
apiVersion: v1
kind: Pod
metadata:
  {{- /* Pods are immutable, so each command gets a new pod. It lacks the labels that Services select. */}}
  name: {{ printf "%s-run-%s" $name (toJson $.Values.offline | sha256sum | trunc 6) | quote }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    app.kubernetes.io/instance: {{ $.Release.Name | quote }}
    app.kubernetes.io/component: offline
spec:
  restartPolicy: Never
  containers:
    - {{ include "pontoon.container" $ | indent 6 | trim }}
      args: {{ toStrings . | toJson }}
  {{- include "pontoon.pod" $ | nindent 2 }}
    - name: state
      persistentVolumeClaim:
        claimName: {{ printf "state-%s-%d" $name (int $.Values.offline.ordinal) | quote }}
{{- end }}
