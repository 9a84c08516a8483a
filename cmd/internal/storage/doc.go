// Package storage owns the stores of a node: their list, roles, ownership markers, health and decorators.
//
//   - [Store] is one bucket or directory.
//   - [Set] holds the configured stores and their [Roles]. [Open] needs no cluster, so a standby has a Set too.
//   - [Member] is a Set that [Join] has connected to the cluster. It selects the store for a read or a write, so that its callers
//     work alike with one store, a replica or regional stores. Its parts are [Ownership], [Collector], [Backups] and [Inventory].
//   - [OfflineStore] and [StoredBackups] serve commands that run without a node.
//
// # Adding a decorator
//
//  1. Write a type that embeds blobs.Store and overrides the methods that it changes, as guardedStore does in decorator_guard.go.
//     Wrap errors with %w. To see uploaded bytes, also wrap the result of Writer. A wrapper around the result of Open
//     should implement blobs.FileSender, or pulls from a directory can no longer use sendfile.
//  2. Add one line to decorate in decorators.go. Its first half applies to all calls to all stores, and its second half only to
//     a member's clients, scans and indexing in its own stores. Later lines wrap earlier lines. Instead of the second half, a standby
//     has [Set.ForStandbyClients] in the same file, and an imported store has only the fallback to the replica in [Member.Source].
//  3. If it needs a setting, add a field to stackConfig. store.go fills that in for the cluster's stores, and legacy.go for
//     imported stores. The second half has clientConfig instead, which clients.go and regions_write.go fill in.
//     Settings are declared in cmd/config.
//  4. Test it through decorate, as in decorators_test.go: go test ./cmd/internal/storage -run Decorators
//
// # Guarantees
//
//   - Open sends no request, and a cluster member never creates a missing layer directory at startup, because it may be unmounted.
//   - Clients transfer no layer to or from a store that is known not to be the cluster's.
//
// # Non-guarantees
//
//   - An upload that spans a swap of the roles may fail.
//   - Markers, backups and copies under a given key do not use blobs.Store, so the decorators do not see those writes.
package storage
