package config

import (
	"fmt"

	"github.com/pontoon-registry/pontoon/cluster"
)

// portions divide what is given to the process among its parts. What the configuration asks for is never raised.
type portions struct {
	node cluster.Share
	// clients is http.maxconnections, calls storage.s3.maxcalls and uploads storage.s3.memory, as they are held.
	clients, calls, uploads int64
	// windows is what clients may have sent over HTTP/2 ahead of who reads it, in bytes.
	windows int64
	// heap is the soft limit of Go's memory, ballast a part of it that is reserved and never touched.
	heap, ballast int64
}

const (
	// ownFiles is what a node opens besides what is counted below: its own files and listeners, those that it reads now and
	// then, connections to other nodes, the descriptors that the state keeps back, operators, and the first of the debug listener.
	ownFiles = 80
	// leastFiles is the least number of file descriptors that a node works with.
	leastFiles = 256
	// debugMost is how many connections the debug listener has at most.
	debugMost = 256
	// leastClients is the lowest http.maxconnections.
	leastClients = 16
	// leastMemory is the least memory that a node works with, in bytes: with its layers in a directory, and in S3.
	leastMemory, leastMemoryS3 = 96 << 20, 128 << 20
	// clientMemory is what a client may take, in bytes: 48 KiB for a connection over TLS, and 160 KiB for as long as it pulls a
	// layer, which a client that has stopped reading does for minutes.
	clientMemory = (48 + 160) << 10
)

const (
	// ballast is memory that is reserved and never touched, in bytes, so that it costs no
	// pages. It counts as living, so the collector lets this much more be made between two
	// collections. What really lives on a node is small (20 MiB): without it the heap
	// is collected many times a second under load, which took a third of all manifest reads.
	ballast = 64 << 20
	// heapRoom is what a node needs beside ballast and the buffers of uploads, in bytes; the cache of the state is part of it.
	heapRoom = 144 << 20
	// programRoom is the part of heapRoom that the pages of the program itself take, which Go's limit does not count.
	programRoom = 48 << 20
)

// mostWindows is what windows of HTTP/2 take at most, in bytes, for whom there is room.
const mostWindows = 128 << 20

const (
	// stateCache and stateBuffer are the node's defaults, for whom there is room.
	stateCache, stateBuffer = 16 << 20, 8 << 20
)

// divide answers the portions of what is given.
func divide(g Given, c *Config) portions {
	p := portions{clients: c.HTTP.MaxConnections, calls: c.Storage.S3.MaxCalls, uploads: c.Storage.S3.Memory}
	p.divideFiles(g.files, c)
	p.divideMemory(g.memory, c)
	return p
}

// divideFiles: a quarter for the files of the state, an eighth for other nodes, a tenth for calls to the store, and the rest
// for clients. A client takes two, since what it pulls or pushes is a file or a connection too, and the debug listener has a
// quarter as many connections as they.
func (p *portions) divideFiles(files int64, c *Config) {
	if files == 0 {
		return
	}
	state := between(files/4, 74, 1000)
	rest := files - ownFiles - state
	p.node.StateFiles = int(state)
	if !c.Cluster.Alone() || c.Cluster.Addr != "" {
		nodes := between(files/8, 24, 512)
		p.node.Accepted = int(nodes)
		rest -= nodes
	}
	if c.Storage.Driver == "s3" {
		p.calls = min(p.calls, max(files/10, 8))
		rest -= p.calls
	}
	clients := max(rest*4/9, (rest-debugMost)/2)
	p.clients = min(p.clients, max(clients, leastClients))
}

// divideMemory bounds the heap by 85 % of what is given: the rest is for the kernel's share, as buffers of connections, and for
// what the heap takes between two looks of the collector. With plenty all is as configured.
func (p *portions) divideMemory(memory int64, c *Config) {
	plenty := p.uploads + heapRoom + ballast
	p.heap, p.ballast, p.windows = plenty, ballast, mostWindows
	if c.Storage.Driver == "s3" { // only there do uploads fill the heap up to its limit
		p.heap -= programRoom
	}
	if memory == 0 {
		return
	}
	room := memory / 100 * 85
	p.windows = min(mostWindows, room/8)
	left := room - heapRoom
	if c.Storage.Driver == "s3" {
		if room < plenty {
			p.uploads = min(p.uploads, max(room/4, 8<<20))
		}
		left -= p.uploads
	}
	p.clients = min(p.clients, max(max(left, room/4)/clientMemory, leastClients))
	if room >= plenty {
		return
	}
	// The ballast takes no memory, so it is on top.
	p.ballast = min(ballast, room/8)
	p.heap = room + p.ballast
	p.node.Cache = min(stateCache, max(room/24, 2<<20))
	p.node.WriteBuffer = uint64(min(stateBuffer, max(room/48, 1<<20)))
}

func between(n, low, high int64) int64 { return min(max(n, low), high) }

// tooLittle is what a node cannot be promised to work with; nil: there is enough.
func tooLittle(g Given, c *Config) error {
	least := int64(leastMemory)
	if c.Storage.Driver == "s3" {
		least = leastMemoryS3
	}
	switch {
	case g.files > 0 && g.files < leastFiles:
		return fmt.Errorf("the open file limit is %d, but a node needs at least %d: %s", g.files, leastFiles, moreFiles)
	case g.memory > 0 && g.memory < least:
		return fmt.Errorf("the memory limit is %s, but a node needs at least %s: raise the limit of its container or service",
			mebibytes(g.memory), mebibytes(least))
	case g.fileSize > 0 && g.fileSize < 2*c.Cluster.LogBytes:
		return fmt.Errorf("the file size limit is %s, but a node needs twice cluster.log.size, %s: raise the limit (ulimit -f; "+
			"LimitFSIZE of a service)", mebibytes(g.fileSize), mebibytes(2*c.Cluster.LogBytes))
	}
	return nil
}

// moreFiles is how to have more file descriptors.
const moreFiles = "raise the limit (ulimit -n; LimitNOFILE of a service; --ulimit nofile of a container)"

// tooFewFiles says how many connections the file descriptors are enough for, where that is fewer than http.maxconnections; else nil.
func tooFewFiles(g Given, c *Config) error {
	if p := divide(Given{files: g.files}, c); p.clients < c.HTTP.MaxConnections {
		return fmt.Errorf("the open file limit is %d, enough for %d client connections, but http.maxconnections is %d: %s, or lower the setting",
			g.files, p.clients, c.HTTP.MaxConnections, moreFiles)
	}
	return nil
}

func mebibytes(n int64) string { return fmt.Sprintf("%d MiB", n>>20) }
