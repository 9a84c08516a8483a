auditorReads:
  - {method: GetDescription, request: "{'repository':'shop/app'}", want: "{"}
  - {method: ListDenials, request: "{}", want: "{"}
adminChanges:
  - {method: SetDescription, request: "{'repository':'shop/app','description':'till app'}", want: changed}
  - {method: RemoveTags, request: "{'repository':'shop/app','tags':['v1'],'preview':true}", want: results}
