# What each action of the audit log and the event stream means. TestTheReferenceIsCurrent requires an entry for every action.
account.change: The account of a user from LDAP or OIDC was created or changed.
account.disable: An account was disabled.
account.enable: An account was enabled again.
account.forget: The account of a user from LDAP or OIDC was deleted.
account.suspend: An account was suspended because the identity provider no longer has the user.
admin.read: A read request to the admin API was denied or failed.
audit.drop: Audit records without a copy were deleted early because the audit log exceeded `audit.maxsize`.
audit.expire: Audit records were deleted at the end of their retention period.
audit.gap: Records may be missing, for example after a crash or because the disk was too slow.
audit.keep: The retention period of the audit log was set.
audit.read: The audit log was searched.
audit.start: The node started to write its audit log.
audit.flush: The node began to copy all its records to the replica, as before a planned failover.
audit.stop: The node stopped writing its audit log because it was shutting down.
audit.verify: The integrity of the audit log was verified.
blob.delete: A blob was deleted from a repository.
blob.head: A HEAD request for a blob was denied or failed.
blob.lose: A blob was found to be missing or damaged in storage.
blob.mount: A blob was mounted from another repository.
blob.pull: A blob was pulled.
blob.push: A blob was pushed.
certificate.issue: A certificate was obtained through ACME.
certificate.renew: An operator requested a new certificate through ACME.
cluster.create: The cluster was created.
cluster.recover: The cluster was recovered from one node after it lost its quorum.
cluster.restore: The cluster was restored from a backup.
cluster.resume: A cluster that was paused after a restore was resumed.
cluster.transfer: An operator transferred the leadership to another node.
cluster.upgrade: An upgrade was finalized, which raises the cluster's command version.
exemption.end: A vulnerability exemption was deleted.
exemption.set: A vulnerability exemption was created. The reason is in `subject`.
finding.new: A scan found new vulnerabilities in an image.
freeze.end: A freeze was deleted. Its pattern is in `subject`.
freeze.set: Repositories were frozen. The pattern is in `subject`.
gc.adopt: The cluster took ownership of the object store.
gc.end: A garbage collection cycle ended.
gc.giveup: Old backups were expired so that garbage collection can delete their layers.
gc.request: A garbage collection cycle was requested.
gc.verify: The object store was verified against the metadata.
lock.acquire: A lock was acquired.
lock.release: A lock was released.
login: A client logged in or failed to log in.
manifest.delete: A manifest was deleted.
manifest.head: A manifest was checked with a HEAD request.
manifest.pull: A manifest was pulled.
manifest.push: A manifest was pushed.
mirror.create: A replication rule was created.
mirror.remove: A replication rule was deleted.
mirror.run: A run of a replication rule was requested.
mirror.steer: A replication rule was paused or resumed, or its failures were cleared.
mirror.verify: The source and destination of a replication rule were compared.
node.leave: A node was asked to leave the cluster.
node.register: A node joined the cluster or updated its registration.
node.remove: A node was removed from the cluster.
pin.end: A pin was deleted.
pin.set: An image was pinned. Renewing a pin is not recorded.
policy.apply: Access rules, tag protections and robot accounts were applied. `pontoon access history` shows the recorded revision.
proxy.remove: A pull-through cache was deleted.
proxy.set: A pull-through cache was created or updated. Its fetches and evictions are recorded as pushes and deletions by `system:proxy`.
quota.set: A quota was created, updated or deleted.
referrer.list: A request to list referrers was denied or failed.
remote.add: A remote registry was created.
remote.change: A remote registry was updated.
remote.check: The connection to a remote registry was checked.
remote.remove: A remote registry was deleted.
repository.create: A repository was created.
repository.delete: A repository was deleted.
repository.list: A request to list repositories was denied or failed.
repository.restore: A repository was restored from the trash.
retention.run: Retention rules were run. Each deleted tag has its own `tag.delete` record.
retention.set: The retention rules were changed.
retention.undo: A retention run was undone. Each restored tag has its own `tag.push` record.
revocation.end: A signature revocation was deleted.
revocation.set: Signatures were revoked. The reason is in `subject`.
robot.create: A robot account was created.
robot.remove: A robot account was deleted.
secret.issue: A secret was issued, such as a robot account's secret or a personal access token.
secret.revoke: A secret was revoked.
session.end: A user logged out of the web console.
session.open: A user logged in to the web console.
snapshot.begin: A backup was started.
snapshot.complete: A backup was completed.
snapshot.read: A backup was downloaded.
snapshot.retire: A backup was deleted or expired.
store.adopt: The store of a previous registry was imported in place.
store.giveup: An imported store was decommissioned.
store.lose: An imported store was decommissioned as lost.
store.settle: The migration of layers from an imported store was started.
store.stop: The migration of layers from an imported store was stopped.
tag.delete: A tag was deleted.
tag.list: A request to list tags was denied or failed.
tag.push: A tag was created, overwritten or pushed again.
trash.empty: The trash was emptied.
verdict.apply: Signature and vulnerability policies were applied. The record has their revision and, for a project, the changed signers and rules.
webhook.create: A webhook was created.
webhook.drop: Dead-lettered events were discarded.
webhook.remove: A webhook was deleted.
webhook.resend: Dead-lettered events were queued for delivery again.
webhook.setaside: An event was dead-lettered.
webhook.test: A test event was sent to a webhook.
