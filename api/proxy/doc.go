// Package proxy implements pull-through caches. For package oci, it fetches the content that a proxy's repositories lack
// from their upstream registry, and later evicts it.
//
// # Guarantees
//
//   - PROXY-1: A manifest or layer is fetched once per cluster. Requests on one node share a job, and a cluster lock
//     selects the node that contacts the upstream. The lock only avoids duplicate work: if two nodes both write, the
//     state machine keeps the state correct.
//   - PROXY-2: Every node serves a layer while it is still being downloaded. A job continues after its clients have
//     disconnected.
//   - PROXY-3: Nothing is stored, and no read that includes a layer's last byte completes, before the digest is verified.
//   - PROXY-4: Clients get "not found" only if the upstream said so, or if it accepts the credentials but denies access
//     to a repository of which nothing is cached. An upstream that is down, slow, rate limited or faulty yields
//     KIND_UNAVAILABLE or an error with a RetryAfter method. Cached content is then served as stale (see Doubt). A
//     denial by the upstream's policy is no failure: it yields KIND_DENIED, and the tag is not served as stale. A list of tags or
//     referrers is complete or an error; a stale one is the last complete list.
//   - PROXY-5: Knowing a digest gives no access to content elsewhere in the cluster. The content is fetched, or mounted
//     from another repository of the same proxy after the upstream has confirmed that this repository has it. During
//     an outage, package oci also serves such a layer to a request that could pull it from the other repository.
//   - PROXY-6: A fresh tag costs no upstream request and no write. Neither does a cached digest, unless it lacks a
//     required signature or the image is incomplete (PROXY-7), or PROXY-12 applies.
//   - PROXY-7: The rest of a pulled image, and the content that verification, scans and promotions need, is fetched
//     without a client's request. The same rate limit, egress rules, allow list and quota apply as for pulls.
//   - PROXY-8: As an exception to PROXY-6, a pull of a cached manifest by digest is reported in the background if the
//     upstream is a Pontoon.
//   - PROXY-9: With a minimum age, a tag advances to the newest of its digests that is old enough and that the upstream
//     still serves. It skips replaced digests until it lags by twice that age.
//     The state machine measures the age (META-21). Fetches do not wait, so scans and verification run
//     meanwhile. The caller checks meta.Wait before it serves a manifest.
//   - PROXY-10: A HEAD request for an uncached manifest costs the upstream no GET, unless a minimum age, a policy or a tag
//     protection applies. Its tag is cached as soon as any node fetches the manifest. A container runtime's HEAD is a pull (PROXY-7).
//   - PROXY-11: A tag that cannot be cached is still served, under the same rules. If the tag is immutable, or a policy that denies
//     pulls selects it, its digest is recorded for all nodes first. If that fails too, the request fails.
//   - PROXY-12: A Pontoon upstream is checked with GET, for expired tags and for pulls by digest. Other upstreams are checked only
//     for tags, with HEAD. A denial by policy is recorded for the digest, and applies on all nodes until the upstream serves it again.
//     A Pontoon denies such a check of a revoked image even after it has deleted the image. A cache passes denials on to its own caches.
//   - Errors tell clients the kind of upstream failure and quote the upstream's error message, but never its address.
//
// # Non-guarantees
//
//   - The package does not authorize clients. The caller does, in the View that found the cache miss.
//   - It does not authenticate to upstreams or limit requests to them; package blobs/remote does.
//
// # Layer downloads
//
// A layer flows through the node that holds the lock (top) to other nodes (bottom):
//
//	upstream ─► layerReader ─► cache.Arrival ─┬─► Pusher ─► store, then metadata
//	                                          ├─► clients
//	                                          └─► layerReader ─► cache.Arrival ─► clients
//
// If the first node dies, the second acquires the lock and resumes from the upstream at its current offset. If the cache
// has no room for an Arrival, the Pusher reads the upstream directly, and clients wait until the layer is in the store.
// For a large layer, a relay also passes the bytes to the clients on that node that requested all of it before the download began.
//
// The Pusher saves the progress of a large layer. The next download on any node continues there, after a crash or an outage of
// the upstream. If that node's Arrival lacks the saved bytes, it is dropped, and clients wait for the stored layer.
package proxy
