package clienttools

import (
	"context"
	"fmt"
	"strconv"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// Copier is a program that copies whole images between a layout and a registry.
type Copier interface {
	// Push and Pull run the program once. The reference has the form repository:tag.
	Push(ctx context.Context, from *Layout, reference string) error
	Pull(ctx context.Context, reference string, to *Layout) error
}

type skopeo struct {
	Program
	registry string
}

// NewSkopeo returns a Copier that runs skopeo.
func NewSkopeo(t testing.TB, registry string) Copier {
	return skopeo{NewProgram(t, "skopeo"), registry}
}

func (s skopeo) Push(ctx context.Context, from *Layout, reference string) error {
	_, err := s.Run(ctx, "copy", "--insecure-policy", "--all", "--preserve-digests", "--quiet",
		"--dest-tls-verify=false", "oci:"+from.Dir+":v1", "docker://"+s.registry+"/"+reference)
	return err
}

func (s skopeo) Pull(ctx context.Context, reference string, to *Layout) error {
	_, err := s.Run(ctx, "copy", "--insecure-policy", "--all", "--preserve-digests", "--quiet",
		"--src-tls-verify=false", "docker://"+s.registry+"/"+reference, "oci:"+to.Dir+":v1")
	return err
}

type crane struct {
	Program
	registry string
}

// NewCrane returns a Copier that runs crane.
func NewCrane(t testing.TB, registry string) Copier {
	return crane{NewProgram(t, "crane"), registry}
}

func (c crane) Push(ctx context.Context, from *Layout, reference string) error {
	_, err := c.Run(ctx, "push", "--insecure", from.Dir, c.registry+"/"+reference)
	return err
}

func (c crane) Pull(ctx context.Context, reference string, to *Layout) error {
	_, err := c.Run(ctx, "pull", "--insecure", "--format=oci", c.registry+"/"+reference, to.Dir)
	return err
}

// regctl uploads large blobs in chunks of a fixed size, and resumes an interrupted upload.
type regctl struct {
	Program
	registry string
}

// regctlChunk is the chunk size in bytes that regctl is configured with.
const regctlChunk = 8<<20 + 1

// NewRegctl returns a Copier that runs regctl.
func NewRegctl(t testing.TB, registry string) Copier {
	t.Helper()
	r := regctl{NewProgram(t, "regctl"), registry}
	size := strconv.Itoa(regctlChunk)
	if _, err := r.Run(t.Context(), "registry", "set", registry, "--tls", "disabled", "--skip-check",
		"--blob-chunk", size, "--blob-max", size); err != nil {
		t.Fatal(err)
	}
	return r
}

func (r regctl) Push(ctx context.Context, from *Layout, reference string) error {
	_, err := r.Run(ctx, "image", "copy", "ocidir://"+from.Dir+":v1", r.registry+"/"+reference)
	return err
}

func (r regctl) Pull(ctx context.Context, reference string, to *Layout) error {
	_, err := r.Run(ctx, "image", "copy", r.registry+"/"+reference, "ocidir://"+to.Dir+":v1")
	return err
}

// ExpectPull pulls an image and checks that it has the same digests as the layout.
func ExpectPull(t *testing.T, c Copier, reference string, want *Layout) {
	t.Helper()
	got := NewLayout(t)
	defer got.Remove()
	harness.Must(t, c.Pull(t.Context(), reference, got))
	has, err := got.Contents()
	harness.Must(t, err)
	all, err := want.Contents()
	harness.Must(t, err)
	if fmt.Sprint(has) != fmt.Sprint(all) {
		t.Errorf("%s by %T: got %v, want %v", reference, c, has, all)
	}
}
