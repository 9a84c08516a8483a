deniedCalls: [{method: GetStorage}, {method: ApproveReplicaDeletions}]
