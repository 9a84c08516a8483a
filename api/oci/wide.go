package oci

import (
	"sync"
	"sync/atomic"
)

const (
	// wideSize is how much of a large layer is read at once. The kernel takes a quarter less time than with 128 KiB.
	wideSize = 1 << 20
	// mostWide bounds the pulls that have so much. The others have the buffer that every pull has.
	mostWide = 8
)

// wideBuffers are the buffers of large pulls. The zero value is ready; safe for concurrent use.
type wideBuffers struct {
	taken atomic.Int32
	spare sync.Pool
}

// take answers a buffer for a pull of length bytes; nil: it is too small for one, or none is left.
func (w *wideBuffers) take(length int64) *[wideSize]byte {
	if length < 2*wideSize {
		return nil
	}
	if w.taken.Add(1) > mostWide {
		w.taken.Add(-1)
		return nil
	}
	if buffer, ok := w.spare.Get().(*[wideSize]byte); ok {
		return buffer
	}
	return new([wideSize]byte)
}

func (w *wideBuffers) give(buffer *[wideSize]byte) {
	w.spare.Put(buffer)
	w.taken.Add(-1)
}
