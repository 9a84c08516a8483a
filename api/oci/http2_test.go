package oci

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"testing"
)

// TestPushesOverHTTP2 repeats the tests of interruption, which works differently in HTTP/2.
//
//test:race
func TestPushesOverHTTP2(t *testing.T) {
	r := newRig(t, nil)
	r.overHTTP2()
	data := content("h2", 300<<10)
	p := r.want(r.do("PATCH", r.begin("a"), streamed(data)), 202)
	if p.ProtoMajor != 2 {
		t.Fatalf("spoken: %s", p.Proto)
	}
	r.want(r.do("PUT", p.Header.Get("Location")+"?digest="+sha(data), nil), 201)
	if p := r.want(r.do("GET", "/v2/a/blobs/"+sha(data), nil), 200); !bytes.Equal(p.body, data) {
		t.Error("other bytes came back")
	}

	loc := r.begin("a")
	first := make(chan reply, 1)
	body, release := stalling(data[:10])
	defer release()
	go func() { first <- r.do("PATCH", loc, body) }() // Ends when the server responds.
	r.waitWriter("a", loc)
	r.want(r.do("PATCH", loc, bytes.NewReader(data)), 202)
	if p := <-first; p.StatusCode != http.StatusRequestedRangeNotSatisfiable && p.StatusCode != http.StatusRequestTimeout {
		t.Errorf("the earlier request was answered %d", p.StatusCode)
	}
	r.want(r.do("PUT", loc+"?digest="+sha(data), nil), 201)
}

// overHTTP2 makes the rig use HTTP/2 for all further requests.
func (r *rig) overHTTP2() {
	s := httptest.NewUnstartedServer(r.handler)
	s.EnableHTTP2 = true
	s.StartTLS()
	r.t.Cleanup(s.Close)
	r.url, r.client = s.URL, s.Client()
}
