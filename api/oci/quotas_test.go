package oci

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const byQuota = `"message":"quota of project team: `

func (r *rig) withQuota(q *metav1.Quota) *rig {
	r.commit(&metav1.Command{Kind: &metav1.Command_SetQuota{SetQuota: &metav1.SetQuota{Project: "team", Quota: q}}})
	return r
}

func (r *rig) teamUsage() (s meta.Standing) {
	r.view(func(v *meta.View) (err error) {
		s, err = v.Quotas().Of("team")
		return err
	})
	return s
}

// wantNoOrphans fails the test if an upload is open or the store has an object that the ledger does not record.
func (r *rig) wantNoOrphans() {
	r.t.Helper()
	r.view(func(v *meta.View) error {
		for o, err := range r.store.List(r.t.Context(), "solo/", "") {
			r.must(err)
			_, err = v.Object("test", o.Key)
			r.must(err)
		}
		for m, err := range r.store.ListMultiparts(r.t.Context(), "solo/") {
			r.must(err)
			_, err = v.Object("test", m.Key)
			r.must(err)
		}
		uploads, _, err := v.Uploads("", 100)
		for _, u := range uploads {
			if u.GetOutcome() == metav1.UploadOutcome_UPLOAD_OUTCOME_UNSPECIFIED {
				r.t.Errorf("an upload is open: %v", u)
			}
		}
		return err
	})
}

// sendLayer uploads a layer to team/b with the given method, and returns the last response. sized selects whether the
// length is sent.
func (r *rig) sendLayer(method string, layer []byte, sized bool) reply {
	body := io.Reader(bytes.NewReader(layer))
	if !sized {
		body = io.MultiReader(body)
	}
	if method == "POST" {
		return r.do(method, "/v2/team/b/blobs/uploads/?digest="+sha(layer), body)
	}
	at := r.begin("team/b") + "&digest=" + sha(layer)
	if p := r.do(method, at, body); p.StatusCode != 202 {
		return p
	}
	return r.do("PUT", at, nil)
}

func TestQuotaDeniesSizedLayerBeforeStoreWrite(t *testing.T) {
	r := newRig(t, nil).withQuota(&metav1.Quota{Bytes: 1000})
	for range 2 {
		for _, method := range []string{"POST", "PUT", "PATCH"} {
			r.wantDenied(r.sendLayer(method, make([]byte, 1001), true), 403, byQuota)
		}
		r.overHTTP2()
	}
	if n := r.store.calls.Load(); n != 0 {
		t.Errorf("%d calls of the store", n)
	}
	r.wantNoOrphans()
	r.want(r.sendLayer("PUT", make([]byte, 1000), true), 201)
}

func TestQuotaErrorReachesClientBeforeOrAfterBody(t *testing.T) {
	const size = 32 << 20 // more than the socket buffers hold
	r := newRig(t, nil).withQuota(&metav1.Quota{Bytes: 1000})
	for _, sent := range []int{0, size} {
		conn, err := net.Dial("tcp", strings.TrimPrefix(r.url, "http://"))
		r.must(err)
		defer conn.Close()
		conn.SetDeadline(time.Now().Add(time.Minute))
		fmt.Fprintf(conn, "PATCH %s HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: %d\r\n\r\n", r.begin("team/a"), size)
		_, err = conn.Write(make([]byte, sent))
		r.must(err)
		res, err := http.ReadResponse(bufio.NewReader(conn), &http.Request{})
		r.must(err)
		body, err := io.ReadAll(res.Body)
		res.Body.Close()
		r.must(err)
		r.wantDenied(reply{res, body}, 403, byQuota)
	}
}

// laggingLedger serves local reads from a different state.
type laggingLedger struct {
	meta.Ledger
	local meta.Ledger
}

func (l laggingLedger) View(ctx context.Context, read meta.Read, fn func(*meta.View) error) error {
	if read.Local {
		return l.local.View(ctx, read, fn)
	}
	return l.Ledger.View(ctx, read, fn)
}

func TestQuotaDenialUsesLatestState(t *testing.T) {
	full := newRig(t, nil).withQuota(&metav1.Quota{Bytes: 1})
	r := newRig(t, func(c *Config) { c.Ledger = laggingLedger{c.Ledger, full.ledger} }).withQuota(&metav1.Quota{Bytes: 1000})
	r.want(r.sendLayer("PUT", make([]byte, 1000), true), 201)
}

func TestQuotaDenialCancelsUploadWithoutOrphans(t *testing.T) {
	stores(t, func(t *testing.T, s blobs.Store) {
		free := newRig(t, nil)
		r := newRigOn(t, s, func(c *Config) { c.Ledger = laggingLedger{c.Ledger, free.ledger} })
		large := r.largeManifest("team/a", nil)
		for _, q := range []*metav1.Quota{{Bytes: 100, Unnamed: 1 << 30}, {Unnamed: 100}} { // exceeded at the commit, and at an intermediate save
			r.withQuota(q)
			for _, method := range []string{"POST", "PUT", "PATCH"} {
				for _, size := range []int{200, 3 << 10, 20 << 10} {
					r.wantDenied(r.sendLayer(method, make([]byte, size), false), 403, byQuota)
					r.wantNoOrphans()
				}
			}
			r.wantDenied(r.tryPutImage("team/a", "v", large), 403, byQuota)
			r.wantNoOrphans()
		}
	})
}

func TestDeniedPushesDoNotFillQuota(t *testing.T) {
	r := newRig(t, nil).withQuota(&metav1.Quota{Bytes: 1002})
	r.putManifest("team/a", "v", r.image("team/a", nil, content("first", 700)))
	for i := range 6 { // denied at the manifest, and at the second layer
		layer := func(name string, size int) []byte { return content(fmt.Sprint(name, i), size) }
		r.wantDenied(r.tryPutImage("team/a", "w", r.image("team/a", nil, layer("a", 200), layer("b", 200))), 403, " manifest prune")
		r.want(r.sendLayer("PUT", layer("c", 300), true), 201)
		r.wantDenied(r.sendLayer("PATCH", layer("d", 400), false), 403, byQuota)
		if s := r.teamUsage(); s.Unnamed != 0 {
			t.Fatalf("got %+v", s)
		}
	}
	r.putManifest("team/a", "w", r.image("team/a", nil, content("fits", 300)))
}

func TestRetryDoesNotBypassUnreferencedBytesLimit(t *testing.T) {
	r := newRig(t, nil).withQuota(&metav1.Quota{Unnamed: 100})
	r.want(r.sendLayer("PUT", content("a", 100), true), 201)
	for range 2 {
		r.wantDenied(r.sendLayer("PUT", content("b", 100), true), 403, " quota update team --unreferenced")
	}
}

func TestFullProjectAcceptsItsExistingLayers(t *testing.T) {
	r, layer := newRig(t, nil).withQuota(&metav1.Quota{Bytes: 1002}), content("shared", 1000)
	r.putManifest("team/a", "v", r.image("team/a", nil, layer))
	r.putManifest("team/b", "v", r.image("team/b", nil, layer))
	for _, method := range []string{"POST", "PUT", "PATCH"} {
		r.want(r.sendLayer(method, layer, true), 201)
		r.want(r.sendLayer(method, layer, false), 201)
	}
	if s := r.teamUsage(); s.Used != 1002 {
		t.Errorf("got %+v", s)
	}
}

func TestOverQuotaProjectAllowsPullAndDelete(t *testing.T) {
	r := newRig(t, nil).withTrash()
	images := r.pushConcurrently(3, strconv.Itoa)
	r.withQuota(&metav1.Quota{Bytes: 1000, Tags: 1})
	for i, image := range images {
		r.wantDenied(r.sendLayer("PUT", []byte("new"), true), 403, byQuota)
		r.want(r.do("HEAD", "/v2/team/a/manifests/"+strconv.Itoa(i), nil), 200)
		r.want(r.do("DELETE", "/v2/team/a/manifests/"+sha(image), nil), 202)
	}
	r.putManifest("team/a", "v", r.image("team/a", nil, []byte("new")))
}

func TestConcurrentPushesDoNotExceedQuota(t *testing.T) {
	for _, q := range []*metav1.Quota{{Bytes: 5500, Unnamed: 1 << 20}, {Tags: 5}} {
		r := newRig(t, nil).withQuota(q)
		if won, s := r.pushConcurrently(20, strconv.Itoa), r.teamUsage(); len(won) != 5 || s.Used != 5002 || s.Tags != 5 {
			t.Errorf("%d were accepted: %+v", len(won), s)
		}
	}
}

func TestPushersAreWarnedAsTheProjectFills(t *testing.T) {
	r := newRig(t, nil).withQuota(&metav1.Quota{Tags: 8})
	image := r.image("team/a", nil)
	for i, want := range []string{5: "is at 75 %", 6: "is nearly full, at 85 %", 7: "has reached its quota"} {
		got := r.want(r.tryPutImage("team/a", strconv.Itoa(i), image), 201).Header.Get("Warning")
		if want == "" && got != "" || want != "" && !strings.HasPrefix(got, `299 - "project team `+want) {
			t.Errorf("tag %d: got %q, want %q", i+1, got, want)
		}
	}
}
