deniedCalls: [{method: VerifyProtection}]
