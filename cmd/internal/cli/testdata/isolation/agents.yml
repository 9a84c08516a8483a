deniedCalls: [{method: ListAgents}, {method: Preheat, request: "{'repository':'shop/app','tag':'v1'}"}]
