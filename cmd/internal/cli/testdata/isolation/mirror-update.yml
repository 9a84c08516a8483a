adminChanges:
  - method: UpdateMirror
    request: "{'name':'shop/mirror','rule':{'repositories':'shop/app','remote':'shop/remote','remoteRepositories':'$marker/app','events':true,'requestsPerSecond':1000}}"
    want: shop/app
