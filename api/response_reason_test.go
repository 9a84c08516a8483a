package api

import (
	"context"
	"net/http"
	"testing"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/api/oci"
	"github.com/pontoon-registry/pontoon/blobs/mem"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// denyingLedger fails every read with a policy violation.
type denyingLedger struct{ meta.Ledger }

func (denyingLedger) View(context.Context, meta.Read, func(*meta.View) error) error {
	return meta.Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_VERDICT, "policy violation:\r\nrevoked")
}

func TestContainerdGetsTheReasonOfADenialInTheStatusLine(t *testing.T) {
	m := startMetered(t)
	access, err := auth.New(auth.Config{Mode: auth.ModeNone})
	m.must(err)
	h, err := oci.New(oci.Config{Ledger: denyingLedger{m.ledger}, Store: mem.New(0), StoreName: "mem", Access: access})
	m.must(err)
	s := start(t, h.ServeHTTP, func(*Config) {})
	for agent, want := range map[string]string{"containerd/1.7": "403 Forbidden: policy violation:  revoked", "crane/1": "403 Forbidden"} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodHead, "http://"+s.registry.String()+"/v2/a/manifests/prod", nil)
		m.must(err)
		req.Header.Set("User-Agent", agent)
		req.Close = true
		res, err := http.DefaultClient.Do(req)
		m.must(err)
		res.Body.Close()
		if res.Status != want {
			t.Errorf("%s: got %q, want %q", agent, res.Status, want)
		}
	}
}
