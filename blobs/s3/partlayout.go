package s3

import "github.com/pontoon-registry/pontoon/blobs"

const (
	mib = 1 << 20
	// minPart is S3's minimum size of every part but the last, in bytes. maxParts is its highest part number.
	minPart  = 5 * mib
	maxParts = 10_000
	// minMemory is enough for one upload to fill its first part.
	minMemory = 8 * mib
	// evenSize is the offset up to which the grid of partLayout has uniform spacing.
	evenSize = 8000 * mib
	// equalPart is the part size in equal-part mode. 10,000 such parts hold 156 GiB.
	equalPart = 16 * mib
)

// partLayout determines where parts end. It depends only on offsets, so all nodes agree.
//
// Parts end at the points of a fixed grid. The points are 8 MiB apart up to 8,000 MiB, then 16 MiB for 1,000 points, 32
// MiB for 1,000 points, and 64 MiB after that. 10,000 parts hold 504,000 MiB (492 GiB), which is the maximum layer size.
// Only Close may end a part between two points. The next attempt's first part then ends at the first point that makes it
// long enough.
//
// A part that Close ends is at least half the grid spacing, and at least 5 MiB, so an upload with any chunk size can
// reach half the maximum layer size. Each chunk that leaves a tail also uses a part number, which is reserved for Finish,
// so an upload has fewer than 10,000 such chunks.
type partLayout struct {
	// equal is the size of all parts, or 0 to use the grid.
	equal int64
}

// spacing returns the grid spacing at offset, and the offset at which that spacing begins.
func (l partLayout) spacing(offset int64) (distance, begin int64) {
	if l.equal > 0 {
		return l.equal, 0
	}
	distance = 8 * mib
	for distance < 64*mib && offset >= begin+1000*distance {
		begin += 1000 * distance
		distance *= 2
	}
	return distance, begin
}

// boundary returns the first grid point greater than offset.
func (l partLayout) boundary(offset int64) int64 {
	distance, begin := l.spacing(offset)
	return begin + ((offset-begin)/distance+1)*distance
}

// minSize returns the minimum size of a part that begins at start and is not the last.
func (l partLayout) minSize(start int64) int64 {
	distance, _ := l.spacing(start)
	if l.equal > 0 {
		return distance
	}
	return max(minPart, distance/2)
}

// end returns the offset at which a full part that begins at start ends.
func (l partLayout) end(start int64) int64 {
	least := start + l.minSize(start)
	return l.boundary(least - 1)
}

// isPart reports whether the n bytes from start that remain at Close become a part of an open multipart upload. If even
// is set, they must also end at a grid point, which keeps all parts the same size up to 8,000 MiB.
func (l partLayout) isPart(start, n int64, even bool) bool {
	return n >= l.minSize(start) && (!even || start+n == l.end(start))
}

// reserve returns how many part numbers an attempt needs to write length bytes after p.
func (l partLayout) reserve(p blobs.Progress, length int64) int32 {
	if length < 0 {
		return blobs.MaxUnsaved
	}
	start, end := partsSize(p.Parts), p.Size+length
	multipart := p.MultipartID != ""
	n := int32(0)
	for ; l.end(start) < end && n <= maxParts; n++ {
		start, multipart = l.end(start), true
	}
	if multipart && length > 0 && l.isPart(start, end-start, false) {
		n++
	}
	return n
}

func partsSize(parts []blobs.Part) (size int64) {
	for _, p := range parts {
		size += p.Size
	}
	return size
}
