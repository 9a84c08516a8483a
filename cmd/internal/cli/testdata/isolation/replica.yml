deniedCalls: [{method: CheckReplica}, {method: ClaimReplica}, {method: PruneReplica}]
