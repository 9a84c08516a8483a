package admin

import (
	"bytes"
	"context"
	"testing"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// fakeStores is a Stores whose stores all nodes but one can read, and that accepts every decision.
type fakeStores struct{ ledger meta.Ledger }

func (fakeStores) Problems(context.Context, string) []string {
	return []string{"node b does not answer"}
}

func (s fakeStores) Decide(ctx context.Context, by *metav1.Envelope, name string, verdict metav1.StoreVerdict) error {
	_, err := s.ledger.Propose(ctx, &metav1.Command{Envelope: by, Kind: &metav1.Command_DecideStore{DecideStore: &metav1.DecideStore{Name: name, Verdict: verdict}}})
	return err
}

func TestStatusWarnsOfAnImportedStoreUntilDecommissioned(t *testing.T) {
	f := newAccessFixture(t)
	m := &metav1.AdoptManifest{Digest: append([]byte{meta.SHA256}, make([]byte, 32)...), Body: []byte("m"), Facts: &metav1.Manifest{MediaType: "a/b", Size: 1}}
	for _, b := range []byte{1, 2} {
		d, _ := meta.PackDigest(meta.SHA256, bytes.Repeat([]byte{b}, 32))
		m.Blobs, m.Facts.Blobs = append(m.Blobs, &metav1.AdoptBlob{Digest: d.Bytes(), Key: d.String(), Size: 7}), append(m.Facts.Blobs, d.Bytes())
	}
	wrong := &metav1.VerifiedBlob{Digest: m.Blobs[1].GetDigest(), Fault: metav1.BlobFault_BLOB_FAULT_WRONG}
	for _, c := range []*metav1.Command{
		{Kind: &metav1.Command_AdoptStore{AdoptStore: &metav1.AdoptStore{Name: "old"}}},
		{Kind: &metav1.Command_AdoptContent{AdoptContent: &metav1.AdoptContent{Store: "old", Repository: "pay/old", Manifests: []*metav1.AdoptManifest{m}}}},
		{Kind: &metav1.Command_NoteVerified{NoteVerified: &metav1.NoteVerified{Store: "old", Blobs: []*metav1.VerifiedBlob{wrong}}}},
	} {
		if _, err := f.ledger.Propose(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	f.want("auditor", "GetStatus", "", "garbage-collect", "missing or corrupt")
	f.want("auditor", "ListOldStores", "", "'served':{'layers':'1','bytes':'7'}", "'fault':'wrong','repositories':['pay/old']", "node b does not answer")
	f.want("auditor", "ListOldStores", "{'name':'other'}", "not_found")
	f.want("root", "DecideOldStore", "{'name':'old','decision':'delete'}", "invalid_argument")
	f.want("root", "DecideOldStore", "{'name':'old','decision':'give-up'}")
	f.want("auditor", "GetStatus", "", "!garbage-collect", "missing or corrupt")
}
