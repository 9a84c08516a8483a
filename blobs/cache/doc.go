// Package cache keeps hot layers on a node's disk, and has a cluster read a cold one from its source once.
//
//	Open ─► a whole file ──────────────────────┐
//	     ─► a fill: a peer, else the source ───┼─► blocks, each checked ─► client
//	     ─► the source itself ◄── any failure ─┘   (from the offset reached)
//
// A layer is one file of blocks (block.go). One fill writes it, at its own pace, and any number of readers follow, each at theirs.
//
// What it promises:
//
//	CACHE-1  What the source would serve is served. A reader whose file, disk or fill fails, or is slow, goes on at the source; a fill
//	    whose peer does so too. The exception is CACHE-3: a stream that may have given wrong bytes ends with an error.
//	CACHE-2  A block from the disk is checked before it is sent. The last block of a layer is written only when the digest is right.
//	CACHE-3  A read of a whole layer gives its last bytes only when all have the digest, wherever each came from.
//	CACHE-4  Nobody waits for a reader: neither the fill nor another reader.
//	CACHE-5  Files take at most Config.Size, and arrivals Config.Transit. All leave Config.Keep free. None is synced, and few of their pages are dirty at once.
//	CACHE-6  A copy does not hide that the source has lost the layer (confirmEvery), nor outlast the need for it (purgeEvery).
//	CACHE-7  Without requests it does nothing but answer Tick.
//	CACHE-8  The source of an Arrival is read once, and no read of one ends well before its digest is right. CACHE-1 does not hold for it.
//
// It does not judge who may read, nor whether a layer exists: its caller does that first. A part of a layer from a fill or from the
// source is as right as they are, since no digest covers it.
//
// Blocks leave from the buffer in which they were checked. By sendfile they left no faster, since they must be read for their checksum
// anyway, and the socket would refer to the file's pages: what somebody wrote or cut there after the check would be sent.
package cache
