auditorReads:
  - {method: SearchPackages, request: "{'name':'openssl'}", want: unlisted}
  - {method: SearchPackages, request: "{'unlisted':true}", want: $image}
  - {method: SearchPackages, request: "{'project':'shop','unlisted':true,'pageSize':1}", want: shop/}
  - {method: ListPackages, request: "{'repository':'shop/app','reference':'v1'}", want: $image}
