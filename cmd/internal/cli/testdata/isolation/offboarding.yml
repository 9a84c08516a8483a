adminChanges:
  - {method: Offboard, request: "{'subject':'user:operator1','dryRun':true}"}
  - {method: Offboard, request: "{'subject':'user:vault-admin','handOver':'till-admin','revoke':true}"}
deniedCalls:
  - {method: DescribeUser}
  - {method: Offboard, request: "{'subject':'user:operator1','project':'bank','dryRun':true}"}
