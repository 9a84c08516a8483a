package oci

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/iotest"

	"github.com/pontoon-registry/pontoon/blobs"
)

func TestCorruptLargePullIsAbortedWithAnyBuffer(t *testing.T) {
	r := newRig(t, nil)
	data := make([]byte, 3*largeBufferSize)
	for _, others := range []int32{0, maxLargeBuffers} {
		r.handler.largeBuffers.inUse.Store(others)
		w := httptest.NewRecorder()
		b := storedBlob{call: &call{Handler: r.handler, w: w, r: httptest.NewRequest(http.MethodGet, "/", nil)}}
		err := b.stream(http.StatusOK, io.MultiReader(bytes.NewReader(data), iotest.ErrReader(blobs.ErrCorrupt)), int64(len(data)))
		if taken := r.handler.largeBuffers.inUse.Load(); err == nil || w.Body.Len() == len(data) || taken != others {
			t.Errorf("beside %d others: %d bytes were sent, %d buffers are taken: %v", others, w.Body.Len(), taken, err)
		}
	}
}
