replica.approve: An unusually large deletion from the replica was approved.
