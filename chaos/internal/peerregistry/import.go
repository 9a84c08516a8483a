package peerregistry

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// ImportResult is the output and exit status of "pontoon import -o json".
type ImportResult struct {
	Complete                                         bool
	Images, Copied, Equal, Manifests, Blobs, Mounted int
	Bytes                                            int64
	Problems                                         []struct{ Image, Kind, Message string }
	ExitCode                                         int
	Stderr                                           string
}

// Import is a running "pontoon import" command.
type Import struct {
	t              testing.TB
	Cmd            *exec.Cmd
	stdout, stderr bytes.Buffer
}

// StartImport starts "pontoon import" with its own home directory, whose Docker configuration holds the logins.
func StartImport(t testing.TB, logins map[string]harness.Account, args ...string) *Import {
	t.Helper()
	home, auths := t.TempDir(), map[string]any{}
	for host, account := range logins {
		auths[host] = map[string]string{"auth": strings.TrimPrefix(account.BasicAuth(), "Basic ")}
	}
	text, err := json.Marshal(map[string]any{"auths": auths})
	harness.Must(t, err)
	harness.Must(t, os.WriteFile(filepath.Join(home, "config.json"), text, 0o600))
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(cancel)
	i := &Import{t: t, Cmd: exec.CommandContext(ctx, harness.Binary(t), slices.Concat([]string{"import"}, args, []string{"-o", "json"})...)}
	i.Cmd.Env, i.Cmd.Stdout, i.Cmd.Stderr = append(os.Environ(), "HOME="+home, "DOCKER_CONFIG="+home), &i.stdout, &i.stderr
	harness.Must(t, i.Cmd.Start())
	return i
}

// Wait waits for the command to exit and returns its result.
func (i *Import) Wait() (got ImportResult) {
	i.t.Helper()
	i.Cmd.Wait()
	if i.stdout.Len() > 0 {
		harness.Must(i.t, json.Unmarshal(i.stdout.Bytes(), &got))
	}
	got.ExitCode, got.Stderr = i.Cmd.ProcessState.ExitCode(), i.stderr.String()
	return got
}

// MustComplete is Wait for an import that must copy everything.
func (i *Import) MustComplete() ImportResult {
	i.t.Helper()
	got := i.Wait()
	if got.ExitCode != 0 || !got.Complete || got.Equal != got.Images {
		i.t.Fatalf("%v: %+v", i.Cmd.Args[1:], got)
	}
	return got
}

// StartImportOn starts an import through the node's admin socket.
func StartImportOn(n *harness.Node, args ...string) *Import {
	n.T.Helper()
	return StartImport(n.T, nil, append(args, "--config", n.ConfigFile)...)
}

// Source pushes images to a source registry and records them.
type Source struct {
	T      testing.TB
	client *harness.Client
	images [][3]string       // repository, tag or digest, digest
	Blobs  map[string]string // description of each blob for messages, by digest
	Bytes  int64
}

// NewSource returns a Source that pushes with the client.
func NewSource(t testing.TB, to *harness.Client) *Source {
	return &Source{T: t, client: to, Blobs: map[string]string{}}
}

// PushBlob pushes a blob and returns its descriptor.
func (s *Source) PushBlob(repo, mediaType string, content []byte) harness.Descriptor {
	s.T.Helper()
	harness.Must(s.T, s.client.PushBlob(s.T.Context(), repo, content))
	d := harness.Describe(mediaType, content)
	if s.Blobs[d.Digest] == "" {
		s.Blobs[d.Digest], s.Bytes = fmt.Sprintf("a blob of %s with %d bytes", repo, d.Size), s.Bytes+d.Size
	}
	return d
}

// PutManifest pushes a manifest, by digest if the tag is empty.
func (s *Source) PutManifest(repo, tag string, m harness.Manifest) harness.Descriptor {
	s.T.Helper()
	d := harness.Describe(m.MediaType, m.Encode())
	if tag == "" {
		tag = d.Digest
	}
	harness.Must(s.T, s.client.PutManifest(s.T.Context(), repo, tag, m.MediaType, m.Encode()))
	s.images = append(s.images, [3]string{repo, tag, d.Digest})
	return d
}

// PushImage pushes an image with the layers.
func (s *Source) PushImage(repo, tag string, layers ...[]byte) harness.Descriptor {
	s.T.Helper()
	m, diffs := harness.Manifest{MediaType: harness.MediaManifest}, []string{}
	for _, layer := range layers {
		m.Layers, diffs = append(m.Layers, s.PushBlob(repo, harness.MediaLayer, layer)), append(diffs, harness.DigestOf(layer))
	}
	config, err := json.Marshal(map[string]any{"architecture": "amd64", "os": "linux", "rootfs": map[string]any{"type": "layers", "diff_ids": diffs}})
	harness.Must(s.T, err)
	m.Config = new(s.PushBlob(repo, harness.MediaConfig, config))
	return s.PutManifest(repo, tag, m)
}

// ExpectCopied pulls all recorded images from another registry, under the repository prefix, and verifies their digests.
func (s *Source) ExpectCopied(r *harness.Client, prefix string) {
	s.T.Helper()
	for _, im := range s.images {
		if got, err := r.PullImage(s.T.Context(), prefix+im[0], im[1]); err != nil || got != im[2] {
			s.T.Errorf("%s%s %s: got %s, %v; want %s", prefix, im[0], im[1], got, err, im[2])
		}
	}
}
