deniedCalls: [{method: ListAnomalies}, {method: TestAnomalyRules}]
