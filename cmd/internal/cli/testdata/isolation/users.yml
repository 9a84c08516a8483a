deniedCalls: [{method: CreateUser}, {method: UpdateUser}, {method: ResetPassword}, {method: ImportUsers}]
