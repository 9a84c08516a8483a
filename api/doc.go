// Package api is the door of a node: two listeners, what every request passes
// on its way to a handler, and what operators see of it (health, metrics, logs).
//
// # What it promises
//
//	API-1  A slow push or pull that still moves is never cut: there is no timeout over a whole
//	    request, only one over silence (Config.IdleBody; of an answer, 128 KiB must go in that time). A list of
//	    tags is treated as a layer. Other requests have a deadline.
//	API-2  A client that hangs is cut: while it sends its header (HeaderTimeout), while it owes a
//	    body or does not take an answer (IdleBody), between requests (IdleTimeout). So many may hang for
//	    more than a minute as silentPlaces says; for others the longest silent is cut sooner.
//	API-3  A panic in a handler becomes a 500 with an OCI error body, a log line with its stack and a
//	    metric; when the answer has begun, the connection is cut so that the client notices. The node lives on.
//	API-4  Draining loses no request that ends within the drain timeout: readiness fails first, then answers tell
//	    clients to go elsewhere, then the listener closes, then requests in flight are awaited, then cut.
//	API-5  Secrets are not logged: no Authorization header, no login in a query or a panic, nothing that package redact finds.
//	API-6  A certificate that cannot be loaded never replaces one that works.
//	API-7  The client address is the connection's, or what a PROXY header from a trusted range says. If that is a
//	    trusted HTTP proxy, it is the rightmost address of X-Forwarded-For that is none. No other header is believed.
//	API-10 What was pushed or pulled through is no page and no script of this origin, which the console shares: browsers are told
//	    not to guess its type, and to sandbox it.
//
// # What it does not
//
// It knows no route below /v2/, decides nobody's rights and limits no rate. It speaks HTTP/2 without TLS only if told to
// (Config.H2C). It serves no path prefix (http.prefix). Requests longer than the drain timeout are cut.
//
// # The life of a server
//
//	New ── Run(ctx) ── serving ── ctx ends ── draining: unready, "Connection: close" ── (DrainDelay)
//	    ── not listening, idle connections closed ── (all requests ended, or DrainTimeout) ── cut ── Run returns
package api
