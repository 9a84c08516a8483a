deniedCalls:
  - {method: ResolveUser}
  - {method: ResolveGroup}
