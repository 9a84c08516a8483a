package config

import (
	"fmt"

	"github.com/pontoon-registry/pontoon/cluster"
)

// budget divides the resource limits of the process among its components. It never raises a configured value.
type budget struct {
	node cluster.Share
	// clients, calls and uploads are the effective http.maxconnections, storage.s3.maxcalls and storage.s3.memory.
	clients, calls, uploads int64
	// replicaCalls and copies are the effective replica.s3.maxcalls and replica.s3.memory, or 0 unless the replica is a bucket.
	replicaCalls, copies int64
	// regions is the number of buckets in other regions. regionCalls and regionMemory limit the maxcalls and memory of each.
	regions, regionCalls, regionMemory int64
	// windows limits the data that HTTP/2 clients can send before handlers read it, in bytes.
	windows int64
	// requests limits the memory of manifests, listings and admin calls beyond clientMemory, in bytes.
	requests int64
	// heap is Go's soft memory limit. ballast is the part of it that is allocated but never touched.
	heap, ballast int64
}

const (
	// reservedFiles is the number of descriptors that divideFiles does not distribute: the node's own files and
	// listeners, files that are reread occasionally, outgoing connections to nodes, the state's reserve, admin clients,
	// and the first debug connections.
	reservedFiles = 80
	// minFiles is the minimum number of file descriptors for a node.
	minFiles = 256
	// maxDebugConns is the connection limit of the debug listener.
	maxDebugConns = 256
	// minBucketMemory is the minimum of a bucket's memory setting, in bytes.
	minBucketMemory = 8 << 20
	// minClients is the minimum of http.maxconnections.
	minClients = 16
	// minMemory and minMemoryS3 are the minimum memory for a node with filesystem and S3 storage, in bytes.
	minMemory, minMemoryS3 = 96 << 20, 128 << 20
	// clientMemory is the memory budget of one client, in bytes: 48 KiB for a TLS connection and 160 KiB during a layer
	// pull, which can last minutes if the client stops reading.
	clientMemory = (48 + 160) << 10
)

const (
	// ballast is the size of an allocation that is never touched and therefore uses no pages, in bytes. It counts as live
	// heap, so it lengthens the time between collections. A node's real live heap is small (15 MiB). Without ballast it
	// is collected many times a second under load.
	ballast = 64 << 20
	// baseMemory is the memory that a node needs besides ballast and upload buffers, in bytes. It includes the state's
	// cache.
	baseMemory = 144 << 20
	// programMemory is the part of baseMemory that is reserved for the executable's pages, which Go's memory limit does not
	// count. The kernel maps more of them while memory is plentiful.
	programMemory = 48 << 20
)

// maxWindows is the budget for HTTP/2 flow control windows if memory is sufficient, in bytes.
const maxWindows = 128 << 20

// maxRequests is the budget for manifests, listings and admin calls if memory is sufficient, in bytes. It does not raise the heap
// limit, which uploads would then fill with garbage.
const maxRequests = 120 << 20

const (
	// stateCache and stateBuffer are the default sizes of the state's cache and write buffer, used if memory is
	// sufficient.
	stateCache, stateBuffer = 16 << 20, 8 << 20
)

// newBudget computes the budget for a configuration under the limits g.
func newBudget(g Given, c *Config) budget {
	primary, replica := c.Storage.fields(), c.Replica.Storage.fields()
	b := budget{clients: c.HTTP.MaxConnections, calls: *primary.maxCalls, uploads: *primary.memory}
	if c.Replica.Storage.IsBucket() {
		b.replicaCalls, b.copies = *replica.maxCalls, *replica.memory
	}
	for _, s := range c.regionalStores() {
		if f := s.fields(); s.IsBucket() {
			b.regions++
			b.regionCalls, b.regionMemory = max(b.regionCalls, *f.maxCalls), max(b.regionMemory, *f.memory)
		}
	}
	b.divideFiles(g.files, c)
	b.divideMemory(g.memory, c)
	return b
}

// divideFiles assigns a quarter of the descriptors to the state, an eighth to other nodes, a tenth to object store
// requests, and the rest to clients. A client needs two, because a transfer also opens a file or a connection. The debug
// listener gets a quarter as many connections as the clients.
func (b *budget) divideFiles(files int64, c *Config) {
	if files == 0 {
		return
	}
	state := clamp(files/4, 74, 1000)
	rest := files - reservedFiles - state
	b.node.StateFiles = int(state)
	if !c.Cluster.Alone() || c.Cluster.Addr != "" {
		nodes := clamp(files/8, 24, 512)
		b.node.Accepted = int(nodes)
		rest -= nodes
	}
	if c.Storage.IsBucket() {
		b.calls = min(b.calls, max(files/10, 8))
		rest -= b.calls
	}
	b.replicaCalls = min(b.replicaCalls, max(files/20, 8))
	b.regionCalls = min(b.regionCalls, max(files/10/max(b.regions, 1), 8))
	rest -= b.replicaCalls + b.regions*b.regionCalls
	clients := max(rest*4/9, (rest-maxDebugConns)/2)
	b.clients = min(b.clients, max(clients, minClients))
}

// divideMemory limits the heap to 85% of the memory limit. The rest covers kernel memory, such as socket buffers, and
// heap growth between collections. With enough memory, the configured values apply.
func (b *budget) divideMemory(memory int64, c *Config) {
	fullHeap := b.uploads + b.copies + b.regions*b.regionMemory + baseMemory + ballast
	b.heap, b.ballast, b.windows, b.requests = fullHeap, ballast, maxWindows, maxRequests
	if c.Storage.IsBucket() { // only uploads to a bucket fill the heap up to its limit
		b.heap -= programMemory
	}
	if memory == 0 {
		return
	}
	usable := memory / 100 * 85
	b.windows = min(maxWindows, usable/8)
	b.requests = min(maxRequests, usable/8)
	if usable < fullHeap {
		b.copies = min(b.copies, max(usable/16, 8<<20))
		b.regionMemory = min(b.regionMemory, max(usable/4/max(b.regions, 1), minBucketMemory))
	}
	left := usable - baseMemory - b.requests - b.copies - b.regions*b.regionMemory
	if c.Storage.IsBucket() {
		if usable < fullHeap {
			b.uploads = min(b.uploads, max(usable/4, 8<<20))
		}
		left -= b.uploads
	}
	b.clients = min(b.clients, max(max(left, usable/4)/clientMemory, minClients))
	if usable >= fullHeap {
		return
	}
	// The ballast uses no physical memory, so it is added to the limit.
	b.ballast = min(ballast, usable/4)
	b.heap = usable + b.ballast
	b.node.Cache = min(stateCache, max(usable/24, 2<<20))
	b.node.WriteBuffer = uint64(min(stateBuffer, max(usable/48, 1<<20)))
}

func clamp(n, low, high int64) int64 { return min(max(n, low), high) }

// checkMinimums returns an error if a resource limit is below what a node needs.
func checkMinimums(g Given, c *Config) error {
	least := int64(minMemory)
	if c.Storage.IsBucket() {
		least = minMemoryS3
	}
	switch {
	case g.files > 0 && g.files < minFiles:
		return fmt.Errorf("the open file limit is %d, but a node needs at least %d: %s", g.files, minFiles, moreFiles)
	case g.memory > 0 && g.memory < least:
		return fmt.Errorf("the memory limit is %s, but a node needs at least %s: raise the limit of its container or service",
			mebibytes(g.memory), mebibytes(least))
	case g.fileSize > 0 && g.fileSize < 2*c.Cluster.LogBytes:
		return fmt.Errorf("the file size limit is %s, but a node needs twice cluster.log.size, %s: raise the limit (ulimit -f; "+
			"LimitFSIZE of a service)", mebibytes(g.fileSize), mebibytes(2*c.Cluster.LogBytes))
	}
	return nil
}

// moreFiles is the remedy for a low file descriptor limit.
const moreFiles = "raise the limit (ulimit -n; LimitNOFILE of a service; --ulimit nofile of a container)"

// checkFileLimit returns an error if the file descriptor limit allows fewer connections than http.maxconnections.
func checkFileLimit(g Given, c *Config) error {
	if b := newBudget(Given{files: g.files}, c); b.clients < c.HTTP.MaxConnections {
		return fmt.Errorf("the open file limit is %d, enough for %d client connections, but http.maxconnections is %d: "+
			"%s, or lower the setting",
			g.files, b.clients, c.HTTP.MaxConnections, moreFiles)
	}
	return nil
}

func mebibytes(n int64) string { return fmt.Sprintf("%d MiB", n>>20) }
