package oci

import (
	"sync"
	"sync/atomic"
)

const (
	// largeBufferSize is the read size for large layers. It takes a quarter less kernel time than 128 KiB.
	largeBufferSize = 1 << 20
	// maxLargeBuffers limits the large buffers in use. Other pulls use the regular buffer.
	maxLargeBuffers = 8
)

// largeBufferPool provides buffers for large pulls. The zero value is ready to use, and it is safe for concurrent use.
type largeBufferPool struct {
	inUse atomic.Int32
	pool  sync.Pool
}

// get returns a buffer for a pull of length bytes, or nil if the pull is small or all buffers are in use.
func (p *largeBufferPool) get(length int64) *[largeBufferSize]byte {
	if length < 2*largeBufferSize {
		return nil
	}
	if p.inUse.Add(1) > maxLargeBuffers {
		p.inUse.Add(-1)
		return nil
	}
	if buffer, ok := p.pool.Get().(*[largeBufferSize]byte); ok {
		return buffer
	}
	return new([largeBufferSize]byte)
}

func (p *largeBufferPool) put(buffer *[largeBufferSize]byte) {
	p.pool.Put(buffer)
	p.inUse.Add(-1)
}
