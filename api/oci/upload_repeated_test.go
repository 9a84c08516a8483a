package oci

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs"
)

const ollamaAgent = "ollama/0.24.0 (amd64 linux) Go/go1.26"

// interruptSecondChunk starts an upload whose second chunk begins at byte 3000 and breaks at byte 5000.
func (r *rig) interruptSecondChunk(data []byte) (location string) {
	r.t.Helper()
	location = r.begin("a")
	r.want(r.do("PATCH", location, bytes.NewReader(data[:3000]), "Content-Range", "0-2999"), http.StatusAccepted)
	r.cutAfter("PATCH", location, data[3000:5000], "Content-Range", "3000-8999")
	r.waitOffset(location, 5000)
	return location
}

func TestARepeatedChunkContinuesOnAnotherNode(t *testing.T) {
	stores(t, func(t *testing.T, s blobs.Store) {
		r := newRigOn(t, s, nil)
		_, other := r.node()
		for _, kind := range []string{"PATCH", "PATCH of unknown length", "PUT"} {
			data := content(kind, 9000)
			loc := r.interruptSecondChunk(data)
			var chunk io.Reader = bytes.NewReader(data[3000:])
			if kind == "PATCH of unknown length" {
				chunk = io.MultiReader(chunk)
			}
			if kind == "PUT" {
				r.want(r.do("PUT", other+loc+"?digest="+sha(data), chunk, "Content-Range", "3000-8999"), http.StatusCreated)
			} else {
				r.want(r.do("PATCH", other+loc, chunk, "Content-Range", "3000-8999"), http.StatusAccepted)
				r.want(r.do("PUT", loc+"?digest="+sha(data), nil), http.StatusCreated)
			}
			pulled := r.want(r.do("GET", "/v2/a/blobs/"+sha(data), nil), http.StatusOK)
			if !bytes.Equal(pulled.body, data) {
				t.Errorf("%s: the layer has other bytes", kind)
			}
		}
	})
}

func TestAChunkThatOverlapsAcknowledgedBytesIsOutOfOrder(t *testing.T) {
	r := newRig(t, nil)
	data := content("overlap", 9000)
	complete := r.begin("a")
	r.want(r.do("PATCH", complete, bytes.NewReader(data[:3000]), "Content-Range", "0-2999"), http.StatusAccepted)
	for _, loc := range []string{complete, r.interruptSecondChunk(data)} {
		for _, first := range []int{0, 1500, 2999} {
			for method, query := range map[string]string{"PATCH": "", "PUT": "?digest=" + sha(data)} {
				p := r.do(method, loc+query, bytes.NewReader(data[first:]), "Content-Range", fmt.Sprintf("%d-8999", first))
				r.want(p, http.StatusRequestedRangeNotSatisfiable)
			}
		}
	}
}

func TestARepeatedChunkCanBeInterruptedAgain(t *testing.T) {
	r := newRig(t, nil)
	data := content("twice", 9000)
	loc := r.interruptSecondChunk(data)
	r.cutAfter("PATCH", loc, data[3000:7000], "Content-Range", "3000-8999")
	r.waitOffset(loc, 7000)
	r.want(r.do("PUT", loc+"?digest="+sha(data), bytes.NewReader(data[3000:]), "Content-Range", "3000-8999"), http.StatusCreated)
}

func TestARepeatedChunkWithOtherBytesIsNotCommitted(t *testing.T) {
	r := newRig(t, nil)
	data := content("changed", 9000)
	loc := r.interruptSecondChunk(data)
	data[4000]++
	short := io.MultiReader(bytes.NewReader(data[3000:3500]))
	r.wantError(r.do("PATCH", loc, short, "Content-Range", "3000-8999"), http.StatusBadRequest, "SIZE_INVALID")
	r.want(r.do("PATCH", loc, bytes.NewReader(data[3000:]), "Content-Range", "3000-8999"), http.StatusAccepted)
	r.wantError(r.do("PUT", loc+"?digest="+sha(data), nil), http.StatusBadRequest, "DIGEST_INVALID")
	r.want(r.do("HEAD", "/v2/a/blobs/"+sha(data), nil), http.StatusNotFound)
}

func TestARepeatedCompleteChunkIsAcceptedOnlyFromOllama(t *testing.T) {
	r := newRig(t, nil)
	loc := r.begin("a")
	for _, step := range []struct {
		agent, span, body string
		status            int
	}{
		{ollamaAgent, "0-1", "ab", http.StatusAccepted},
		{"conformance", "0-1", "ab", http.StatusRequestedRangeNotSatisfiable},
		{ollamaAgent, "0-1", "ab", http.StatusAccepted},
		{ollamaAgent, "4-5", "ef", http.StatusRequestedRangeNotSatisfiable},
		{ollamaAgent, "2-3", "cd", http.StatusAccepted},
		{ollamaAgent, "0-1", "ab", http.StatusRequestedRangeNotSatisfiable},
	} {
		r.want(r.do("PATCH", loc, strings.NewReader(step.body), "Content-Range", step.span, "User-Agent", step.agent), step.status)
	}
	r.want(r.do("PUT", loc+"?digest="+sha([]byte("abcd")), nil), http.StatusCreated)
}

func TestTheUploadLocationIsAbsoluteForOllama(t *testing.T) {
	plain := newRig(t, nil)
	configured := newRig(t, func(c *Config) { c.LocationBase = "https://configured.test" })
	proxied := []string{"X-Forwarded-Proto", "https, http", "X-Forwarded-Host", "public.test:8443, inner.test"}
	for _, c := range []struct {
		rig    *rig
		agent  string
		header []string
		origin string
	}{
		{plain, ollamaAgent, nil, plain.url},
		{plain, ollamaAgent, proxied, "https://public.test:8443"},
		{plain, ollamaAgent, []string{"Forwarded", `for=192.0.2.1;Proto=https;host="[::1]:8443", host=inner.test`}, "https://[::1]:8443"},
		{configured, ollamaAgent, proxied, "https://configured.test"},
		{plain, "docker/28.0.0", nil, ""},
		{plain, "docker/28.0.0", proxied, ""},
	} {
		p := c.rig.do("POST", "/v2/a/blobs/uploads/", nil, append(c.header, "User-Agent", c.agent)...)
		if got := p.Header.Get("Location"); !strings.HasPrefix(got, c.origin+"/v2/a/blobs/uploads/") {
			t.Errorf("%s with %q: Location is %q, want the origin %q", c.agent, c.header, got, c.origin)
		}
	}
}
