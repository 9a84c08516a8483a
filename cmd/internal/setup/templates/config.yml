# Use this same file on every host. `pontoon config keys` lists all settings.
version: 0.1
cluster:
  join: {{list .Hosts}}
  secretfile: {{quote (.Path "secret")}}
  datadir: /var/lib/pontoon
{{- if .Standby}}
standby:
  enabled: true
{{- end}}
{{- range .Stores}}
{{.Name}}:
{{- if .Mount}}
  filesystem:
    rootdirectory: {{quote .Mount}}
    shared: true
{{- if eq .Name "storage"}}
backup:
  enabled: true
{{- end}}
{{- else}}
  s3:
    bucket: {{quote .Bucket}}
{{- with .Region}}
    region: {{quote .}}
{{- end}}
{{- with .Endpoint}}
    regionendpoint: {{quote .}}
{{- end}}
{{- if .EndpointCA}}
    cafile: {{quote ($.Path .CAFile)}}
{{- end}}
{{- if .AccessKey}}
    accesskey: {{quote .AccessKey}}
    secretkey: {{quote .SecretKey}}
{{- end}}
{{- end}}
{{- end}}
http:
  addr: :{{.NodePort}}
{{- with .From}}
  {{if $.EndsTLS}}forwarded{{else}}proxyprotocol{{end}}:
    trusted: {{list .}}
{{- end}}
  tls:
{{- if .Issued}}
    names: {{list .IssuedNames}}
{{- else}}
    certificate: {{quote (.Path "tls.crt")}}
    key: {{quote (.Path "tls.key")}}
{{- end}}
auth:
  htpasswd:
    path: {{quote (.Path "htpasswd")}}
{{- if .Console}}
console:
  enabled: true
{{- end}}
log:
  formatter: json
