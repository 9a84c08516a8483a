deniedCalls: [{method: ConfirmUsers}, {method: MoveUsers}]
