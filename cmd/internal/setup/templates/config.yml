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
{{- if eq .Name "marker"}}
  marker:{{driver . | indent}}
{{- else}}
{{.Name}}:{{driver .}}
{{- end}}
{{- end}}
{{- if .Mount}}
backup:
  enabled: true
{{- end}}
http:
{{- with .URL}}
  host: {{quote .}}
  relativeurls: true # so that pushes also work under the other names
{{- end}}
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
{{- if not .UsesHtpasswd}}
  local:
    requiretotp: none
{{- else}}
  htpasswd:
    path: {{quote (.Path "htpasswd")}}
{{- end}}
{{- with .LDAP}}{{if .URLs}}
  ldap:
    url: {{list .URLs}}
{{- with .Profile}}
    profile: {{quote .}}
{{- end}}
{{- if .CAFile}}
    ca: {{quote ($.Path "ldap-ca.crt")}}
{{- end}}
{{- with .BindDN}}
    binddn: {{quote .}}
    passwordfile: {{quote ($.Path "ldap-password")}}
{{- end}}
    users:
      base: {{quote .UsersBase}}
{{- with .GroupsBase}}
    groups:
      base: {{quote .}}
{{- end}}
{{- end}}{{end}}
{{- with .OIDC}}{{if .Issuer}}
  oidc:
    - name: {{.Name}}
      issuer: {{quote .Issuer}}
      audience: {{quote .ClientID}}
{{- if .CAFile}}
      ca: {{quote ($.Path "oidc-ca.crt")}}
{{- end}}
      people:
{{- with .Scopes}}
        scopes: {{list .}}
{{- end}}
        allow:
{{- range $claim, $values := .Claims}}
          {{quote $claim}}: {{list $values}}
{{- end}}
{{- end}}{{end}}
{{- with .Admins}}
bootstrap: # applied once, when the cluster is created
  admins: {{list .}}
  keepinitial: false
{{- with $.PasswordHash}}
  passwordhash: {{quote .}}
{{- end}}
{{- end}}
projects:
  forbidanonymouspush: true
{{- with .ProjectCreators}}
  creators: {{list .}}
{{- end}}
{{- with .AdminAllow}}
admin:
  allow: {{list .}}
{{- end}}
{{- if .Console}}
console:
  enabled: true
{{- with .ConsoleAllow}}
  allow: {{list .}}
{{- end}}
{{- end}}
log:
  formatter: json
{{- define "driver"}}
{{- if .Mount}}
  filesystem:
    rootdirectory: {{quote .Mount}}
    shared: true
{{- else if eq .Driver "azure"}}
  azure:
    accountname: {{quote .Account}}
    container: {{quote .Bucket}}
{{- with .Endpoint}}
    serviceurl: {{quote .}}
{{- end}}
{{- if .SecretKey}}
    accountkey: {{quote .SecretKey}}
{{- else}}
    credentials:
      type: managed_identity
{{- end}}
{{- else if eq .Driver "gcs"}}
  gcs:
    bucket: {{quote .Bucket}}
{{- with .Endpoint}}
    endpoint: {{quote .}}
{{- end}}
{{- if .SecretKeyFile}}
    keyfile: {{quote (path .KeyFile)}}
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
{{- if .AccessKey}}
    accesskey: {{quote .AccessKey}}
    secretkey: {{quote .SecretKey}}
{{- end}}
{{- end}}
{{- if .EndpointCA}}
    cafile: {{quote (path .CAFile)}}
{{- end}}
{{- end}}
