auditorReads:
  - {method: SearchImages, request: "{}", want: CVE-2024-3094}
  - {method: SearchImages, request: "{'search':'cve-2024-3094'}", want: $image}
  - {method: SearchImages, request: "{'project':'shop','search':'cve-2024-3094','pageSize':1}", want: shop/}
  - {method: SearchImages, request: "{'repositories':'shop/**','unscanned':true}"}
  - {method: ListViolations, request: "{}"}
  - {method: ListViolations, request: "{'project':'shop'}"}
  - {method: GetScanStatus, request: "{'project':'shop'}", want: configured}
adminChanges:
  - {method: RequestScan, request: "{'repositories':'shop/app','reference':'v1'}", want: $image}
  - {method: RequestScan, request: "{'project':'shop'}", want: shop/**}
deniedCalls:
  - {method: RequestScan, request: "{'repositories':'**'}"}
