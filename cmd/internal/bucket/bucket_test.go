package bucket

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/azure"
	"github.com/pontoon-registry/pontoon/blobs/blobstest"
	"github.com/pontoon-registry/pontoon/blobs/gcs"
)

func open(t *testing.T, c Config) *Bucket {
	t.Helper()
	b, err := Open(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := b.Close(); err != nil {
			t.Error(err)
		}
	})
	return b
}

// expectRenewal renews the credentials, and checks the result and that the bucket then accepts requests.
func expectRenewal(t *testing.T, b *Bucket, c Config, wantChanged bool, wantErr string) {
	t.Helper()
	changed, err := b.Renew(t.Context(), c)
	if changed != wantChanged || (err == nil) != (wantErr == "") || err != nil && !strings.Contains(err.Error(), wantErr) {
		t.Errorf("got %v and %v, expected %v and %q", changed, err, wantChanged, wantErr)
	}
	if err := b.Check(t.Context()); err != nil {
		t.Error(err)
	}
}

//test:check
func TestAnAzureKeyIsReplacedOnlyByOneThatWorks(t *testing.T) {
	t.Parallel()
	server := blobstest.StartAzurite(t)
	right := Config{Driver: "azure", Azure: azure.Config{
		ServiceURL: server.ServiceURL, AccountName: server.AccountName, AccountKey: server.AccountKey, Container: server.Container,
	}}
	wrong := right
	wrong.Azure.AccountKey = "d3Jvbmc="
	b := open(t, wrong)
	if err := b.Check(t.Context()); b.Refusal(err) == "" {
		t.Errorf("a wrong key is not explained: %v", err)
	}
	expectRenewal(t, b, right, true, "")
	expectRenewal(t, b, right, false, "")
	expectRenewal(t, b, wrong, false, "the old credentials remain in use")
	expectRenewal(t, b, Config{Driver: "s3"}, false, "")
}

func TestAReplacedGoogleKeyFileIsLoaded(t *testing.T) {
	t.Parallel()
	server := blobstest.StartGCS(t)
	c := Config{Driver: "gcs", GCS: gcs.Config{Endpoint: server.Endpoint, Bucket: server.Bucket, KeyFile: server.KeyFile}}
	b := open(t, c)
	revoked, err := os.ReadFile(server.KeyFile)
	if err != nil {
		t.Fatal(err)
	}
	expectRenewal(t, b, c, false, "")
	server.RotateKey(t)
	expectRenewal(t, b, c, true, "")
	if err := os.WriteFile(server.KeyFile, revoked, 0o600); err != nil {
		t.Fatal(err)
	}
	expectRenewal(t, b, c, false, "the old credentials remain in use")

	if _, err := b.Copy(t.Context(), struct{ Old }{b.Old}, blobs.OldFolder+"a", 1, blobs.Name{}); !errors.Is(err, blobs.ErrUnsupported) {
		t.Errorf("a copy from another driver: %v", err)
	}
}
