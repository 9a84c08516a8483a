package backup

import (
	"context"
	"sync"
)

const (
	// aheadSegments and aheadBytes limit the read-ahead; bytes are counted as stored. At least one segment is always
	// read.
	aheadSegments = 16
	aheadBytes    = 8 << 20
)

// readAhead reads the segments that cover a range concurrently and returns them in order.
type readAhead struct {
	ctx     context.Context // the context of the call of Log.Entries
	log     *Log
	chooser segmentChooser
	to      uint64
	reads   sync.WaitGroup
	// waiting holds the reads that were started but not yet returned, and bytes is their total size. ended is true once
	// no more reads will be started.
	waiting []*segmentRead
	bytes   int64
	ended   bool
}

// segmentRead is a read in progress. segment and err are valid once done is closed.
type segmentRead struct {
	chosen  *chosenSegment
	done    chan struct{}
	segment *Segment
	err     error
}

// next returns the next segment, or nil at the end, and the index up to which earlier segments already covered the log.
func (r *readAhead) next() (*Segment, uint64, error) {
	for !r.ended && len(r.waiting) < aheadSegments && (len(r.waiting) == 0 || r.bytes < aheadBytes) {
		r.startRead()
	}
	if len(r.waiting) == 0 {
		return nil, 0, nil
	}
	first := r.waiting[0]
	r.waiting = r.waiting[1:]
	<-first.done // The read ends when the context is canceled.
	if first.err != nil {
		return nil, 0, first.err
	}
	r.bytes -= first.chosen.Object.Size
	return first.segment, first.chosen.from, nil
}

// startRead starts reading the next segment. A gap is queued like a segment, so that all entries before it are returned
// first.
func (r *readAhead) startRead() {
	if r.to != 0 && r.chooser.at >= r.to {
		r.ended = true
		return
	}
	read := &segmentRead{done: make(chan struct{})}
	var err error
	switch read.chosen, err = r.chooser.next(); {
	case err != nil:
		read.err = fileError(logFolder(r.log.clusterID, r.log.incarnation), ErrGap, "%v", err)
		close(read.done)
		r.ended = true
	case read.chosen == nil:
		r.ended = true
		return
	default:
		r.bytes += read.chosen.Object.Size
		r.reads.Go(func() {
			defer close(read.done)
			read.segment, read.err = r.log.Read(r.ctx, read.chosen.Listed)
		})
	}
	r.waiting = append(r.waiting, read)
}
