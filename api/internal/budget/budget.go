// Package budget limits the memory that requests use for manifests, listings and request bodies. A request reserves an estimate
// of its memory from a Pool before it allocates that memory.
//
// # Guarantees
//
//   - A reservation of up to Allowance bytes never waits, and takes no lock.
//   - A reservation grows only while the other reservations of its pool total less than the pool's size. A pool is therefore
//     exceeded by at most one request, a request of any size can run, and growing reservations cannot deadlock.
//   - Requests that hold memory are served first, and the others in order of arrival. A reservation waits for at most maxWait.
//   - A request reserves nothing for bytes that its client has not sent. While other requests wait, a request whose client or
//     upstream has delayed it for maxClientDelay is aborted.
//
// # Non-guarantees
//
//   - The package does not measure memory, and does not count garbage.
//   - A pool is not divided among users.
package budget

// Budget has a pool for each kind of request, so that a full pool delays only the requests that use it. Some requests use two pools.
// The zero value has no limits.
type Budget struct {
	// Manifests is for parsing manifests of up to meta.MaxInlineBody bytes.
	Manifests *Pool
	// LargeManifests is for receiving, parsing and sending all other manifests, and for pushes that wait for a policy.
	LargeManifests *Pool
	// Listings is for the lists of registry clients and of anonymous console visitors.
	Listings *Pool
	// AdminRequests is for the request bodies of the admin API and the console.
	AdminRequests *Pool
	// AdminResponses is for the results of unary admin calls, and AdminStreams for those of streams, which can take minutes.
	AdminResponses, AdminStreams *Pool
}

// New returns a budget that divides size bytes among its pools. A size of 0 means no limits.
func New(size int64) Budget {
	if size == 0 {
		return Budget{}
	}
	share := size / 20
	return Budget{
		Manifests:      newPool(share), // small, because these bodies pass through the Raft log, where they delay all other writes
		LargeManifests: newPool(7 * share),
		Listings:       newPool(4 * share),
		AdminRequests:  newPool(3 * share),
		AdminResponses: newPool(3 * share),
		AdminStreams:   newPool(2 * share),
	}
}

// Stats describes a pool.
type Stats struct {
	Pool string
	// Size and Reserved are in bytes.
	Size, Reserved int64
	Waiting        int
	Rejected       uint64
}

// Stats returns the statistics of each pool.
func (b Budget) Stats() []Stats {
	return []Stats{
		b.Manifests.stats("manifests"),
		b.LargeManifests.stats("large_manifests"),
		b.Listings.stats("listings"),
		b.AdminRequests.stats("admin_requests"),
		b.AdminResponses.stats("admin_responses"),
		b.AdminStreams.stats("admin_streams"),
	}
}
