package cache

import (
	"context"
	"sync/atomic"
	"time"
)

const (
	// writeBatch is the number of blocks that a fast fill collects for one write, and queueBlocks the capacity of its queue.
	writeBatch  = 8
	queueBlocks = 2 * writeBatch
	// batchDelay is how long an incomplete batch waits for its next block.
	batchDelay = 2 * time.Millisecond
	// maxBatchedFills limits the fills that have a queue of more than one block, and thereby their memory.
	maxBatchedFills = 8
)

// blockQueue is a ring buffer that passes sealed blocks from the goroutine that downloads and hashes them to the goroutine that
// writes them. Consecutive blocks are adjacent in memory, so that one system call writes several.
type blockQueue struct {
	// buffer holds block i in slot i % slots. It is not pooled, because a hung write would keep using it.
	buffer       []byte
	slots, batch int64
	// used holds a token for each occupied slot.
	used chan struct{}
	// end is the index after the last sealed block. Written blocks before publicEnd may be made readable.
	end, publicEnd atomic.Int64
	// due signals a complete batch, and timer an incomplete one. due is closed after the last block.
	due   chan struct{}
	timer *time.Timer
}

func (f *fill) newQueue() *blockQueue {
	q := &blockQueue{slots: 1, batch: 1, due: make(chan struct{}, 1), timer: time.NewTimer(batchDelay)}
	q.timer.Stop()
	if f.size >= largeFill && f.c.Figures().Fills <= maxBatchedFills {
		q.slots, q.batch = queueBlocks, writeBatch
	}
	q.buffer, q.used = make([]byte, q.slots*stride), make(chan struct{}, q.slots)
	return q
}

// reserve waits until the slot of block i is free, and returns it.
func (q *blockQueue) reserve(ctx context.Context, i int64) (*block, error) {
	select {
	case q.used <- struct{}{}:
		return (*block)(q.from(i)), nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// from returns the buffer from the slot of block i to its end.
func (q *blockQueue) from(i int64) []byte { return q.buffer[i%q.slots*stride:] }

// add queues block i. If publish is set, that block and all earlier ones become readable once they are written.
func (q *blockQueue) add(i int64, publish bool) {
	if publish {
		q.publicEnd.Store(i + 1)
	}
	q.end.Store(i + 1)
	if (i+1)%q.batch != 0 {
		q.timer.Reset(batchDelay)
		return
	}
	q.timer.Stop()
	select {
	case q.due <- struct{}{}:
	default:
	}
}

// writeQueued writes the blocks of q until it is closed and empty.
func (f *fill) writeQueued(ctx context.Context, q *blockQueue) error {
	for next, open := f.first, true; open; {
		timedOut := false
		select {
		case _, open = <-q.due:
		case <-q.timer.C:
			timedOut = true
		}
		sealed := q.end.Load()
		if open && !timedOut { // the next batch is still growing
			sealed -= sealed % q.batch
		}
		for next < sealed {
			end := min(sealed, next-next%q.batch+q.batch)
			err := f.writeBlocks(ctx, next, q.from(next)[:f.lengthOf(next, end)], min(end, q.publicEnd.Load()))
			if err != nil {
				return err
			}
			for ; next < end; next++ {
				<-q.used
			}
		}
	}
	return nil
}
