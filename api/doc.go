// Package api implements a node's HTTP server: the registry listener with TLS and the middleware that all requests pass
// through, and the debug listener with health checks, metrics and profiles. The request handlers are in the subpackages.
//
// # Guarantees
//
//   - API-1: A slow push or pull that makes progress is never aborted. Layer transfers and tag lists have only an idle
//     timeout (Config.IdleBody), within which a response must advance by 128 KiB, or by 1 MiB while its average rate
//     exceeds 32 MiB/s. Other registry requests have a deadline.
//   - API-2: A stalled client is disconnected: after HeaderTimeout while it sends the header, after IdleBody while it
//     sends a body or receives a response, and after IdleTimeout between requests. Only a limited number of transfers may
//     stall for more than a minute. Beyond that limit, the transfer that has been stalled longest is aborted early.
//   - API-3: A panic in a handler does not crash the node. It results in a 500 response with an OCI error body, a log
//     line with the stack, and a metric. If the response has already begun, the connection is closed so that the client
//     notices.
//   - API-4: A graceful shutdown (drain) loses no request that finishes within the drain timeout. First the readiness
//     check fails and responses ask clients to reconnect. Then the listener closes. Finally the server waits for
//     in-flight requests, and aborts the remaining ones at the timeout.
//   - API-5: Secrets are not logged. This covers the Authorization header, credentials in a query or a panic message, and
//     everything that package redact recognizes.
//   - API-6: A certificate that fails to load never replaces a working certificate.
//   - API-7: The client address is the address of the connection, or the source in a PROXY header from a trusted range.
//     If that address is a trusted HTTP proxy, the client address is the rightmost entry of X-Forwarded-For that is not a
//     trusted proxy. No other header is trusted.
//   - API-10: Pushed or proxied content cannot run as a page or script in the registry's origin, which the console
//     shares. Response headers disable content type sniffing and sandbox the content.
//
// # Non-guarantees
//
//   - The package does not implement the routes below /v2/, authorization or rate limiting.
//   - HTTP/2 without TLS is available only with Config.H2C.
//   - A path prefix (http.prefix) is not supported.
//   - Requests that outlast the drain timeout are aborted.
package api
