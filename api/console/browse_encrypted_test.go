package console

import (
	"strings"
	"testing"

	v1 "github.com/opencontainers/image-spec/specs-go/v1"
)

func TestEncryptedImageIsMarkedAndNeverShownAsClean(t *testing.T) {
	s := newImageFixture(t)
	plain := s.plain("shop/app", "a", "plain")
	s.scanned("shop/app", plain)
	if p := s.get(shopApp.URL()); strings.Contains(p.text(), "Encrypted") || !strings.Contains(p.text(), "No vulnerabilities") {
		t.Fatalf("expected one clean image without a mark:\n%s", p.text())
	}
	encrypted := s.manifest("shop/app", v1.MediaTypeImageManifest, map[string]any{
		"config": s.blob("shop/app", v1.MediaTypeImageConfig, []byte(`{"os": "linux", "architecture": "arm64"}`)),
		"layers": []v1.Descriptor{s.blob("shop/app", v1.MediaTypeImageLayerGzip+"+encrypted", []byte("ciphertext"))},
	}, "single")
	s.scanned("shop/app", encrypted) // as a scanner could report it in an earlier release
	s.manifest("shop/app", v1.MediaTypeImageIndex, map[string]any{"manifests": []v1.Descriptor{plain, encrypted}}, "mixed")

	s.get(link(securityPath, "show", showUnscanned)).has("Encrypted, not scannable")
	for _, tag := range []string{"single", "mixed"} {
		s.get(shopApp.ImageURL(tag)).has("declares encrypted layers")
		for _, address := range []string{shopApp.ImageURL(tag), shopApp.SecurityURL(tag), shopApp.URL() + "?q=" + tag} {
			p := s.get(address)
			if p.has("Encrypted, not scannable"); strings.Contains(p.text(), "No vulnerabilities") {
				t.Errorf("%s shows the image as clean:\n%s", address, p.text())
			}
		}
	}
}
