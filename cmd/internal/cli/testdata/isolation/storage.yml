deniedCalls: [{method: GetStorage}, {method: ApproveReplicaDeletions}, {method: SwapStores}]
