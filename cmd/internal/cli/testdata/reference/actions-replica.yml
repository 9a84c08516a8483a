replica.approve: An unusually large deletion from the replica was approved.
replica.swap: The exchange of the primary store and the replica was requested.
replica.claim: A replica without a valid ownership marker was confirmed.
replica.prune: Deleted layers and expired backups were removed from the replica early.
