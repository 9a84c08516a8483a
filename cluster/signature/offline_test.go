package signature

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	st "github.com/pontoon-registry/pontoon/cluster/signtest"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Project admins supply signers, so nothing in a signer may be resolved on a node (SIGNATURE-2).
func TestSignerNamesNoFileOrServer(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { t.Errorf("the verifier requested %s", r.URL) }))
	defer server.Close()
	s := newSigstore(t)
	trusted := s.root(s.RekorLogs(), nil)

	for content, signer := range map[string]func(string) *metav1.Signer{
		st.NewKey(t).PEM(): func(text string) *metav1.Signer {
			return &metav1.Signer{Kind: &metav1.Signer_Key{Key: &metav1.KeySigner{Pem: text}}}
		},
		st.NewAuthority(t).Signer("ca").GetCertificate().GetRoots(): func(text string) *metav1.Signer {
			return &metav1.Signer{Kind: &metav1.Signer_Certificate{Certificate: &metav1.CertificateSigner{Roots: text, Subject: builds}}}
		},
		trusted: func(text string) *metav1.Signer { return byIdentity(text, server.URL, builds, "") },
	} {
		path := filepath.Join(t.TempDir(), "file")
		st.Must(t, os.WriteFile(path, []byte(content), 0o600))
		st.Must(t, Check(signer(content)))
		for _, reference := range []string{path, "file://" + path, server.URL} {
			if Check(signer(reference)) == nil {
				t.Errorf("%s was accepted in place of %.30q", reference, content)
			}
		}
	}

	var root map[string]any
	st.Must(t, json.Unmarshal([]byte(trusted), &root))
	for list, field := range map[string]string{"tlogs": "baseUrl", "certificateAuthorities": "uri", "timestampAuthorities": "uri"} {
		for _, entry := range root[list].([]any) {
			entry.(map[string]any)[field] = server.URL
		}
	}
	text, err := json.Marshal(root)
	st.Must(t, err)
	image := ocispec.Descriptor{Digest: digest.FromString("image")}
	layer := s.bundle(image, 1)
	parsed, err := parse(ocispec.Descriptor{MediaType: layer.MediaType}, layer.Body, image)
	st.Must(t, err)
	_, err = NewSigner(byIdentity(string(text), issuer, builds, "")).safeVerify(t.Context(), parsed)
	st.Must(t, err)
}
