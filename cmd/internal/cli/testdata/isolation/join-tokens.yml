deniedCalls: [{method: CreateJoinToken}, {method: ListJoinTokens}, {method: RevokeJoinToken}]
