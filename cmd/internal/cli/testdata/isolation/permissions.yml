deniedCalls:
  - {method: ListPermissions}
