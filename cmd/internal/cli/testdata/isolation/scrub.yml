deniedCalls: [{method: GetScrub}, {method: StartScrub}, {method: CancelScrub}]
