package clienttools

import (
	"context"
	"fmt"
	"path/filepath"
	"testing"
)

// Cosign signs images in both of cosign's formats: as a referrer (bundle), and under a tag derived from the digest. It
// contacts only the registry.
type Cosign struct {
	Program
	Registry               string
	keyFile, PublicKeyFile string
}

// NewCosign returns a Cosign with a new key pair.
func NewCosign(t testing.TB, registry string) Cosign {
	t.Helper()
	c := Cosign{Program: NewProgram(t, "cosign"), Registry: registry}
	c.Env = append(c.Env, "COSIGN_PASSWORD=chaos")
	c.keyFile, c.PublicKeyFile = c.GenerateKeyPair(t, "mine")
	return c
}

// GenerateKeyPair creates a key pair and returns the paths of its files.
func (c Cosign) GenerateKeyPair(t testing.TB, name string) (key, public string) {
	t.Helper()
	prefix := filepath.Join(c.Home, name)
	if _, err := c.Run(t.Context(), "generate-key-pair", "--output-key-prefix", prefix); err != nil {
		t.Fatal(err)
	}
	return prefix + ".key", prefix + ".pub"
}

// Sign signs an image with c's key.
func (c Cosign) Sign(ctx context.Context, image string, bundle bool) error {
	_, err := c.Run(ctx, "sign", "--yes", "--key", c.keyFile, fmt.Sprintf("--new-bundle-format=%v", bundle), "--use-signing-config=false",
		"--tlog-upload=false", "--allow-insecure-registry", "--allow-http-registry", image)
	return err
}

// Verify verifies an image's signature with a public key file.
func (c Cosign) Verify(ctx context.Context, image, public string, bundle bool) error {
	_, err := c.Run(ctx, "verify", "--key", public, fmt.Sprintf("--new-bundle-format=%v", bundle), "--insecure-ignore-tlog",
		"--allow-insecure-registry", "--allow-http-registry", image)
	return err
}
