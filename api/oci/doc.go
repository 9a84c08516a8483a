// Package oci serves the registry API under /v2/: the OCI distribution specification v1.1 and the later additions on its
// main branch. Every node serves every request. Handlers read metadata from meta.Ledger and content from blobs.Store, and
// write through package push. Comments such as "end-2" are endpoint IDs from the specification.
//
// # Guarantees
//
//   - A push is acknowledged only after the store holds every byte and the metadata is committed (BLOB-3, CLUSTER-1).
//     Digests are always computed from the received bytes (BLOB-2).
//   - An upload can be resumed on any node, at the offset recorded in the metadata (BLOB-4). On one node it has one
//     writer, and a later request interrupts the earlier one (BLOB-6).
//   - HEAD of a blob or manifest makes no storage call. Memory use does not grow with layer size (BLOB-1). A manifest has
//     at most meta.MaxManifest bytes.
//   - Manifests and lists reserve their memory from Config.Memory, after authorization. A request that gets none ends with 429.
//   - A slow blob upload is never interrupted while it makes progress. A body that is idle for Config.IdleTimeout is, after the
//     received bytes are saved. A slow push of a large manifest ends with 429 if other requests need its memory.
//   - Content whose existence was confirmed to a caller who may push is kept for the grace period (GC-8).
//   - Every pull is recorded in the metadata, or else the loss of pulls is (see Handler.Run).
//   - An upload that exceeds a quota is cancelled, before its body is read if its length is known and above 64 KiB.
//   - The same rules apply to a pull whether its content is stored, cached or passed through, and to a preheat (see admission.go).
//   - Signature and vulnerability policies never deny a scanner, and deny a HEAD only if it is a container runtime's pull.
//     They exempt callers who may push to the repository, except in a pull-through cache.
//   - Every error response is an OCI error body that says what was expected and what was received.
//   - A pull-through cache contacts its upstream only after a View has authorized the caller for the repository that ?ns=
//     maps to.
//
// # Non-guarantees
//
//   - The package does not decide permissions; Access and package meta do.
//   - It does not listen, log requests or terminate TLS; package api does.
//   - It keeps no state that another node needs, only the local upload writers and the unreported pulls.
//   - Timeouts need a ResponseWriter that supports deadlines through http.ResponseController, so middleware wrappers must
//     implement Unwrap.
//
// # Upload life cycle
//
//	POST ──► open ──PATCH*──► open (offset grows) ──PUT──► committed ─PUT─► 201 again
//	              └──DELETE──► cancelled ─DELETE─► 204 again
//
// A request that starts at offset 0 needs no TakeUpload: its first save is accepted if the upload's revision is
// unchanged. A request that resumes an upload first proposes TakeUpload, which invalidates all earlier attempts. From
// command version 10 on, a chunk of up to 8 MiB that completes no part needs none either.
//
// A blob therefore costs two proposals, or three with a PATCH. With Config.UploadKeys, the POST is deferred, and a small
// blob costs one less (see meta/DESIGN.md). Each PATCH, PUT and deferred POST also needs one fresh View, because the
// previous request may have gone to another node. The PUT of a blob of up to 64 KiB normally needs none.
//
// An interrupted PATCH is saved. An interrupted PUT without Content-Range is not: a client such as containerd, or a
// reverse proxy, retries it with the same bytes, so the offset must be unchanged.
package oci
