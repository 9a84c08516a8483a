// Package proxy injects network and S3 faults for the chaos tests. It provides TCP proxies ([Line]), a [Mesh] of them,
// and a fault-injecting proxy for an S3 server ([S3]). The proxies are transparent to nodes, and tests reconfigure them
// at run time.
//
//	node A ── Line A→B ──▶ node B          one line per directed pair, carrying the connections that A dials
//	node B ── Line B→A ──▶ node A
//	node A ── Line A→s3 ──▶ S3 ──▶ server  the S3 proxy has a listener per node, which identifies the caller
//
// # Guarantees
//
//   - A line without faults delivers bytes, half-closes and resets as they were sent.
//   - A black-holed line neither delivers data nor closes connections, so only a timeout detects it. Data in flight is
//     delivered when the line heals, as with TCP retransmission.
//   - Injected faults are counted, so a test can distinguish a fault that never occurred from one that was tolerated.
//   - Close waits for all goroutines. Queues, connections and buffered bodies are bounded.
//   - The S3 proxy forwards requests unchanged, including the Host header, so signatures stay valid.
//
// # Non-guarantees
//
// A line is not a packet filter. The kernel acknowledges data that a line has queued but not delivered, so a sender
// notices a black hole later than a real one, by at most the size of the queue. UDP is not proxied. Real packet loss
// needs network namespaces (see TestIPNetworkFaults in chaos/e2e).
package proxy
