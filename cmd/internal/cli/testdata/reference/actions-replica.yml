replica.approve: An unusually large deletion from the replica was approved.
replica.swap: The exchange of the primary store and the replica was requested.
