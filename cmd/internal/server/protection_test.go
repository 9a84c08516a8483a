package server

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/cmd/internal/storage"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestDirectoriesOnOneFileSystemSurviveNoLoss(t *testing.T) {
	simulateNode(t, func(t *testing.T, r *registry) {
		time.Sleep(time.Minute)
		status, err := r.status.Status(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for _, l := range status.GetProtection().GetLosses() {
			if l.GetSurvivable() || !strings.Contains(l.GetDetail(), "file system") {
				t.Errorf("got %v", l)
			}
		}
	})
}

func TestSharedDirectoriesOnOneFileSystemAreUncheckedUntilConfirmed(t *testing.T) {
	for _, confirmed := range []bool{false, true} {
		simulateNode(t, func(t *testing.T, r *registry) {
			time.Sleep(time.Minute)
			status, err := r.status.Status(t.Context())
			must(t, err)
			for _, l := range status.GetProtection().GetLosses() {
				if l.GetSurvivable() != confirmed || l.GetNotChecked() == confirmed {
					t.Errorf("confirmed %v: got %v", confirmed, l)
				}
			}
		}, "REGISTRY_STORAGE_FILESYSTEM_SHARED=true", "REGISTRY_REPLICA_FILESYSTEM_SHARED=true",
			fmt.Sprint("REGISTRY_BACKUP_VERIFY_SEPARATEDISKS=", confirmed))
	}
}

func TestALayerThatTheScrubCouldNotCheckIsReadBeforeARelease(t *testing.T) {
	simulateNode(t, func(t *testing.T, r *registry) {
		d, err := meta.ParseDigest(fmt.Sprintf("sha256:%x", sha256.Sum256([]byte("layer"))))
		must(t, err)
		pushed, url := httptest.NewRecorder(), "http://localhost/v2/app/blobs/uploads/?digest="+d.String()
		r.oci.ServeHTTP(pushed, httptest.NewRequestWithContext(t.Context(), http.MethodPost, url, strings.NewReader("layer")))
		if pushed.Code != http.StatusCreated {
			t.Fatalf("push: %d %s", pushed.Code, pushed.Body)
		}
		time.Sleep(time.Minute)
		finding := &metav1.ScrubFinding{Digest: d.Bytes(), Store: storage.Name, Fault: metav1.ScrubFault_SCRUB_FAULT_ERROR}
		must(t, r.ledger.View(t.Context(), meta.Read{}, func(v *meta.View) error {
			blob, err := v.StoredBlob(d)
			finding.Key = blob.GetKey()
			return err
		}))
		_, err = r.ledger.Propose(t.Context(), &metav1.Command{
			Envelope: &metav1.Envelope{Actor: &metav1.Actor{Name: "system:scrub", Method: "system"}},
			Kind:     &metav1.Command_NoteScrub{NoteScrub: &metav1.NoteScrub{Findings: []*metav1.ScrubFinding{finding}}},
		})
		must(t, err)
		for i, s := range []*storage.Store{r.stores.First, r.stores.Second} {
			file := filepath.Join(s.Settings.Filesystem.RootDirectory, finding.GetKey())
			must(t, errors.Join(os.Remove(file), os.WriteFile(file, []byte("wrong"), 0o600)))
			if _, err := r.storage.Inventory.CheckPrunable(t.Context()); (err != nil) != (i == 1) {
				t.Errorf("with %d damaged copies: %v", i+1, err)
			}
		}
	}, "REGISTRY_SCRUB_ENABLED=false", "REGISTRY_BACKUP_VERIFY_ENABLED=false")
}
