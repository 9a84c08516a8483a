// Package kv provides the ordered key-value store that holds the metadata. It wraps Pebble and does not interpret rows.
//
// The methods of Store are safe for concurrent use. A Batch, an Iterator or a Table must be used by one goroutine at a
// time.
//
// # Guarantees
//
//   - A Batch is applied atomically, even across a crash.
//   - After a process or machine crash, the store holds a prefix of the committed batches. The write-ahead log is always
//     enabled, but it is synced only by Sync, by Checkpoint and when Pebble rotates it.
//   - A Snapshot is immutable.
//   - Every failure of the store, including a panic in Pebble, is an *Error, so callers can distinguish a local disk
//     failure from a logic error (META-2). After a write has panicked, later writes and Close fail; writes that were
//     already waiting block forever. Unrecoverable failures are passed to Options.Fatal instead.
//   - Returned keys and values do not alias a caller's buffer unless a method says so.
//
// # Non-guarantees
//
//   - A committed batch may be lost in a power failure before the next Sync. The Raft log provides durability.
//   - Ingest and Filling break the prefix guarantee, because ingested rows become durable before earlier batches. Use
//     them only on a store that is not in use yet.
package kv
