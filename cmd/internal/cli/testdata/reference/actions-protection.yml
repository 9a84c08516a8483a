storage.verify: A verification of the backups and stores was requested.
