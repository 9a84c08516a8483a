auditorReads:
  - {method: GetOwnAccess, request: "{'project':'shop'}", want: spanning-protection}
adminChanges:
  - {method: SuggestMembers, request: "{'project':'shop','kind':'robot','prefix':'ba'}"}
  - {method: SuggestMembers, request: "{'project':'shop','kind':'group','prefix':'ba'}"}
deniedCalls:
  - {method: SuggestMembers, request: "{'project':'bank','kind':'user','prefix':'ba'}"}
