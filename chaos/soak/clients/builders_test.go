package clients

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/clienttools"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// podman stores images unpacked and recompresses them to push, so the test compares the digest that it reports for the
// push.
type podman struct {
	clienttools.Program
	registry string
}

func newPodman(t testing.TB, registry string) podman {
	return podman{clienttools.NewProgram(t, "podman"), registry}
}

func (m podman) podman(ctx context.Context, args ...string) (string, error) {
	return clienttools.Podman{Program: m.Program}.Exec(ctx, args...)
}

func (m podman) roundTrip(ctx context.Context, y *clienttools.Tally, from *clienttools.Layout, reference string) {
	if _, err := m.podman(ctx, "pull", "--quiet", "oci:"+from.Dir+":v1"); err != nil {
		y.T.Errorf("podman failed to read the layout: %v", err)
		return
	}
	images, err := m.podman(ctx, "images", "--quiet", "--no-trunc")
	if err != nil {
		y.T.Error(err)
		return
	}
	image, _, _ := strings.Cut(images, "\n")
	remote := m.registry + "/" + reference
	digestFile := filepath.Join(m.Home, "digest")
	y.Push(reference, func() error {
		_, err := m.podman(ctx, "push", "--quiet", "--tls-verify=false", "--digestfile", digestFile, image, "docker://"+remote)
		return err
	})
	if _, err := m.podman(ctx, "rmi", "--all", "--force"); err != nil {
		y.T.Error(err)
	}
	y.Pull(reference, func() error {
		_, err := m.podman(ctx, "pull", "--quiet", "--tls-verify=false", remote)
		return err
	})
	pushed, err := os.ReadFile(digestFile)
	if err != nil {
		y.T.Error(err)
		return
	}
	pulled, err := m.podman(ctx, "image", "inspect", "--format", "{{.Digest}}", remote)
	if err != nil {
		y.T.Error(err)
	}
	if pulled != strings.TrimSpace(string(pushed)) {
		y.T.Errorf("podman pushed %s as %s and pulled %s", reference, pushed, pulled)
	}
	if _, err := m.podman(ctx, "rmi", "--all", "--force"); err != nil {
		y.T.Error(err)
	}
}

// buildah pulls a base image from the registry, adds a layer, and pushes the recompressed result.
type buildah struct {
	clienttools.Program
	registry string
}

func newBuildah(t testing.TB, registry string) buildah {
	return buildah{clienttools.NewProgram(t, "buildah"), registry}
}

func (b buildah) buildah(ctx context.Context, args ...string) (string, error) {
	all := []string{"--root", filepath.Join(b.Home, "root"), "--runroot", filepath.Join(b.Home, "runroot"), "--storage-driver", "vfs"}
	return b.Run(ctx, append(all, args...)...)
}

// roundTrip builds an image on a base from the registry, pushes it and pulls it. It compares the pushed digest with the
// pulled image and with the registry's content.
func (b buildah) roundTrip(ctx context.Context, y *clienttools.Tally, base, reference string) {
	recipe, extra, digestFile := filepath.Join(b.Home, "Containerfile"), filepath.Join(b.Home, "extra"), filepath.Join(b.Home, "digest")
	remote := b.registry + "/" + reference
	for file, content := range map[string][]byte{
		recipe: []byte("FROM " + b.registry + "/" + base + "\nCOPY extra /extra\nLABEL made=" + reference + "\n"),
		extra:  harness.RandomBytes(reference, 3<<20),
	} {
		if err := os.WriteFile(file, content, 0o644); err != nil {
			y.T.Error(err)
			return
		}
	}
	y.Pull(base, func() error {
		_, err := b.buildah(ctx, "build", "--isolation", "chroot", "--tls-verify=false", "--pull-always", "--tag", remote,
			"--file", recipe, b.Home)
		return err
	})
	y.Push(reference, func() error {
		_, err := b.buildah(ctx, "push", "--quiet", "--tls-verify=false", "--digestfile", digestFile, remote, "docker://"+remote)
		return err
	})
	b.removeImages(ctx, y)
	y.Pull(reference, func() error {
		_, err := b.buildah(ctx, "pull", "--quiet", "--tls-verify=false", remote)
		return err
	})
	pushed, err := os.ReadFile(digestFile)
	if err != nil {
		y.T.Error(err)
		return
	}
	pulled, err := b.buildah(ctx, "inspect", "--type", "image", "--format", "{{.FromImageDigest}}", remote)
	if err != nil {
		y.T.Error(err)
	}
	if pulled != string(pushed) {
		y.T.Errorf("buildah pushed %s as %s and pulled %s", reference, pushed, pulled)
	}
	y.ExpectImage(ctx, harness.NewClient("http://"+b.registry), reference, string(pushed))
	b.removeImages(ctx, y)
}

func (b buildah) removeImages(ctx context.Context, y *clienttools.Tally) {
	if _, err := b.buildah(ctx, "rmi", "--all", "--force"); err != nil {
		y.T.Error(err)
	}
}
