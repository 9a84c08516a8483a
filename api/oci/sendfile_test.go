package oci

import (
	"bytes"
	"crypto/tls"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs/blobstest"
)

// sendfileConn counts the bytes that it receives in a form that allows sendfile.
type sendfileConn struct {
	*httptest.ResponseRecorder
	asFile int64
}

func (w *sendfileConn) ReadFrom(in io.Reader) (int64, error) {
	n, err := w.Body.ReadFrom(in)
	if part, ok := in.(*io.LimitedReader); ok {
		if _, ok := part.R.(*os.File); ok {
			w.asFile += n
		}
	}
	return n, err
}

func TestFilesystemLayerUsesSendfileWithoutTLS(t *testing.T) {
	r := newRigOn(t, blobstest.Shield(newDirectory(t), nil), nil)
	data := content("x", 1<<20+5)
	path := "/v2/a/blobs/" + r.pushBlob("a", data)
	for _, c := range []struct {
		tls    *tls.ConnectionState
		ranges string
		want   []byte
	}{{nil, "", data}, {nil, "bytes=7-900006", data[7:900007]}, {new(tls.ConnectionState), "", data}} {
		request := httptest.NewRequest(http.MethodGet, path, nil)
		request.TLS, request.Header["Range"] = c.tls, []string{c.ranges}
		w := &sendfileConn{ResponseRecorder: httptest.NewRecorder()}
		r.handler.ServeHTTP(w, request)
		if !bytes.Equal(w.Body.Bytes(), c.want) || (w.asFile > int64(len(c.want))/2) != (c.tls == nil) {
			t.Errorf("%q, TLS %v: %d bytes came, %d as a file; expected %d", c.ranges, c.tls != nil, w.Body.Len(), w.asFile, len(c.want))
		}
	}
}
