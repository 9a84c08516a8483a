auditorReads:
  - {method: GetProjectPolicy, request: "{'project':'shop'}", want: till-gate}
  - {method: ListProjectPolicies, request: "{}"}
adminChanges:
  - method: SetProjectPolicy
    request: "{'project':'shop','policy':{'gates':[{'name':'$marker-own','repositories':['shop/**'],'tags':['unused'],'severity':'SEVERITY_CRITICAL'}]}}"
    want: revision
