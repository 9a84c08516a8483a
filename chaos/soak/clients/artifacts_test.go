package clients

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/clienttools"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// helm pushes and pulls charts.
type helm struct {
	clienttools.Program
	registry string
}

func newHelm(t testing.TB, registry string) helm {
	return helm{clienttools.NewProgram(t, "helm"), registry}
}

// roundTrip packages and pushes a chart, and pulls it twice: by version, and as the latest version in the tag list. Both
// pulls must return the packaged bytes. The + in the version becomes _ in the tag.
func (h helm) roundTrip(ctx context.Context, y *clienttools.Tally, i int) {
	version := fmt.Sprintf("0.%d.0+chaos", i)
	chart, packed, to := filepath.Join(h.Home, "chart"), filepath.Join(h.Home, "chart-"+version+".tgz"), filepath.Join(h.Home, "pulled")
	for _, dir := range []string{filepath.Join(chart, "templates"), to} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			y.T.Error(err)
			return
		}
	}
	for name, content := range map[string][]byte{
		"Chart.yaml":          []byte("apiVersion: v2\nname: chart\ndescription: noise\nversion: " + version + "\n"),
		"templates/noise.txt": []byte(fmt.Sprintf("%x", harness.RandomBytes("chart"+version, 64<<10))),
	} {
		if err := os.WriteFile(filepath.Join(chart, name), content, 0o644); err != nil {
			y.T.Error(err)
			return
		}
	}
	if _, err := h.Run(ctx, "package", chart, "--destination", h.Home); err != nil {
		y.T.Error(err)
		return
	}
	want, err := os.ReadFile(packed)
	if err != nil {
		y.T.Error(err)
		return
	}
	y.Push("chart "+version, func() error {
		_, err := h.Run(ctx, "push", packed, "oci://"+h.registry+"/helm", "--plain-http")
		return err
	})
	for _, args := range [][]string{{"--version", version}, nil} {
		y.Pull("chart "+version, func() error {
			_, err := h.Run(ctx, append([]string{"pull", "oci://" + h.registry + "/helm/chart", "--plain-http", "--destination", to}, args...)...)
			return err
		})
		pulled := filepath.Join(to, filepath.Base(packed))
		got, err := os.ReadFile(pulled)
		if err != nil || !bytes.Equal(got, want) {
			y.T.Errorf("helm pushed chart %s of %d bytes and pulled %d with %q, %v", version, len(want), len(got), args, err)
		}
		os.Remove(pulled)
	}
	os.Remove(packed)
}

// signAndVerify pushes an image, signs and verifies it in both of cosign's formats, and then fetches the signatures
// directly through the registry API.
func signAndVerify(ctx context.Context, c clienttools.Cosign, y *clienttools.Tally, i int) {
	repo, r := fmt.Sprintf("cosign/image%d", i), harness.NewClient("http://"+c.Registry)
	defer r.HTTP.CloseIdleConnections()
	y.Push(repo, func() error { return harness.PushSmall(ctx, r, repo, "v1") })
	var digest string
	y.Pull(repo, func() (err error) {
		digest, err = r.PullImage(ctx, repo, "v1")
		return err
	})
	image := c.Registry + "/" + repo + "@" + digest
	for _, bundle := range []bool{true, false} {
		y.Push("signature of "+repo, func() error { return c.Sign(ctx, image, bundle) })
		y.Pull("signature of "+repo, func() error { return c.Verify(ctx, image, c.PublicKeyFile, bundle) })
	}
	y.Pull("signatures of "+repo, func() error {
		if _, err := r.PullImage(ctx, repo, strings.Replace(digest, ":", "-", 1)+".sig"); err != nil {
			return err
		}
		a, err := r.Expect(ctx, http.StatusOK, http.MethodGet, "/v2/"+repo+"/referrers/"+digest, nil, nil)
		if err != nil {
			return err
		}
		var index harness.Manifest
		if err := json.Unmarshal(a.Body, &index); err != nil {
			return fmt.Errorf("decode referrers: %w", err)
		}
		if len(index.Manifests) == 0 { // a retried push may leave more than one
			return fmt.Errorf("%s has a signature with a subject, and no referrers", image)
		}
		for _, d := range index.Manifests {
			if _, err := r.PullImage(ctx, repo, d.Digest); err != nil {
				return err
			}
		}
		return nil
	})
}

// checkForeignKeyFails shows that verification fails with the wrong key.
func checkForeignKeyFails(ctx context.Context, c clienttools.Cosign, y *clienttools.Tally, i int) {
	_, public := c.GenerateKeyPair(y.T, "stranger")
	repo := fmt.Sprintf("cosign/image%d", i)
	digest, err := harness.NewClient("http://"+c.Registry).Resolve(ctx, repo, "v1")
	if err != nil {
		y.T.Error(err)
		return
	}
	for _, bundle := range []bool{true, false} {
		if err := c.Verify(ctx, c.Registry+"/"+repo+"@"+digest, public, bundle); err == nil {
			y.T.Errorf("cosign verified %s with a key that never signed it", repo)
		}
	}
}
