mirror.update: A replication rule was changed.
