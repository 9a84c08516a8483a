// Package proxy fetches what the repositories of a proxy lack from their upstream, for package oci, and evicts it again.
//
// It promises:
//
//	PROXY-1  A manifest or layer is fetched once for the cluster. On a node all requests share one job. Among nodes a lock of the ledger
//	    says who asks the upstream. The lock only spares work: whatever two holders write, Apply decides.
//	PROXY-2  The first bytes of a layer are served while it arrives, on every node. A job goes on when its clients have gone.
//	PROXY-3  Nothing is kept, and no read ends well, before the digest is right.
//	PROXY-4  "Not there" is said only when the upstream has said so, or takes the login and refuses to say of a repository of which nothing is
//	    here. One that is down, slow, limited or wrong is KIND_UNAVAILABLE, or an error with RetryAfter. What is here is then served
//	    with a Doubt.
//	PROXY-5  A digest that the cluster has elsewhere is not served for being named. It is fetched, or linked from a repository of the same
//	    proxy once the upstream has shown it in this one.
//	PROXY-6  A fresh tag costs no call and no write. A known digest never comes here, unless it lacks a required signature.
//	PROXY-7  Signatures, platforms and layers that verification and scans need are fetched without a client's request. These fetches use the
//	    same jobs as pulls, so the same rate limit, egress rules, allow list and quota apply.
//	PROXY-8  As an exception to PROXY-6, a pull of a cached manifest by digest is reported in the background to an upstream that is a Pontoon.
//
// A layer on its way, on the node that holds the lock and on another:
//
//	upstream ─► feed ─► arrival (a fill of blobs/cache) ─┬─► Pusher ─► store, then ledger
//	                                                     ├─► clients
//	                                                     └─► feed ─► arrival ─► clients
//
// If the first node dies, the second gets the lock and its feed goes on at the upstream, from the byte that it has reached. Without
// room for an arrival the Pusher reads the feed itself, and clients wait until the layer is in the store.
//
// It does not judge the client's rights: its caller has, in the View that found something missing. It does not log in or count
// requests (blobs/remote does). Clients hear what kind of trouble the upstream has, and never its address or its words.
package proxy
