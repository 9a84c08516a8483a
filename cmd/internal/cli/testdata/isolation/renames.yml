auditorReads:
  - {method: GetRename, request: "{'repository':'shop/old'}", want: alias}
  - {method: GetRename, request: "{'repository':'shop/arrived'}", want: "{"}
  - {method: ListAliases, request: "{}", want: shop/old}
adminChanges:
  - {method: RenameRepository, request: "{'repository':'shop/arrived','newName':'shop/renamed','dryRun':true}", want: Podman}
  - {method: RemoveAlias, request: "{'repository':'shop/old','dryRun':true}", want: alias}
deniedCalls:
  - {method: RenameRepository, request: "{'repository':'shop/app','newName':'bank/renamed','dryRun':true}"}
  - {method: CancelRename, request: "{'repository':'bank/vault-former'}"}
