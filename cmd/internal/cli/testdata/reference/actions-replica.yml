replica.claim: A replica without a valid ownership marker was confirmed.
replica.prune: Deleted layers and expired backups were removed from the replica early.
