auditorReads:
  - {method: GetSecurityOverview, request: "{}", want: CVE-2024-3094}
  - {method: GetSecurityOverview, request: "{'filter':{'project':'shop'}}", want: $image}
  - {method: ExportSecurityOverview, request: "{}", want: $image}
  - {method: ExportSecurityOverview, request: "{'ranking':'vulnerabilities'}", want: CVE-2024-3094}
deniedCalls:
  - {method: DownloadSbom, request: "{'repository':'bank/app','reference':'v1'}"}
