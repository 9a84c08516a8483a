package blobs

import "fmt"

// Numbers allocates the part numbers of an attempt from the range that the metadata store reserved for it. Two attempts
// therefore never write the same part of a multipart upload, even if requests of the earlier attempt arrive late
// (BLOB-6). Numbers is not safe for concurrent use.
type Numbers struct {
	next  int32
	limit int32
	saved int32
}

// NewNumbers returns an allocator that starts at a.PartBase if the attempt continues a multipart upload, and at 1
// otherwise. reserve is the result of Store.Reserve for the attempt.
func NewNumbers(a Attempt, reserve int32) (Numbers, error) {
	if a.From.MultipartID == "" {
		return Numbers{next: 1, limit: reserve}, nil
	}
	for _, p := range a.From.Parts {
		if a.PartBase <= p.Number {
			return Numbers{}, fmt.Errorf("part base %d: must be above the upload's existing part %d", a.PartBase, p.Number)
		}
	}
	if a.PartBase < 1 {
		return Numbers{}, fmt.Errorf("part base %d: must be at least 1", a.PartBase)
	}
	return Numbers{next: a.PartBase, limit: a.PartBase - 1 + reserve}, nil
}

// Take allocates the next number. It returns ErrUnavailable if the reserved range is exhausted because saves have not
// kept up.
func (n *Numbers) Take() (int32, error) {
	if n.next > n.limit {
		return 0, fmt.Errorf("part %d exceeds the limit of %d unsaved parts: %w", n.next, MaxUnsaved, ErrUnavailable)
	}
	n.next++
	return n.next - 1, nil
}

// Saved records that Save is returning parts up to the number highest. Only the previous save is known to have been
// accepted (the caller would otherwise have abandoned the attempt), so only the previous save extends the range.
func (n *Numbers) Saved(highest int32) {
	if n.saved > 0 {
		n.limit = max(n.limit, n.saved+MaxUnsaved)
	}
	n.saved = max(n.saved, highest)
}

// Next returns the first unallocated number.
func (n *Numbers) Next() int32 { return n.next }

// Beyond returns the first number above the currently reserved range.
func (n *Numbers) Beyond() int32 { return n.limit + 1 }
