package e2e

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/opencontainers/go-digest"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// unusualContent is one repository of content that is valid, or at least accepted by a push, but rarely seen.
type unusualContent struct {
	blobs map[digest.Digest][]byte
	// manifests is in an order in which they can be pushed.
	manifests []unusualManifest
}

type unusualManifest struct {
	tag, mediaType  string
	digest, subject digest.Digest
	body            []byte
}

func descriptorJSON(mediaType string, d digest.Digest, size int) string {
	return fmt.Sprintf(`{"mediaType":%q,"digest":%q,"size":%d}`, mediaType, d, size)
}

func (m unusualManifest) descriptor() string {
	return descriptorJSON(m.mediaType, m.digest, len(m.body))
}

// blob adds a blob and returns its descriptor.
func (c *unusualContent) blob(algorithm digest.Algorithm, mediaType, content string) string {
	d := algorithm.FromString(content)
	c.blobs[d] = []byte(content)
	return descriptorJSON(mediaType, d, len(content))
}

func (c *unusualContent) add(algorithm digest.Algorithm, tag, mediaType, body string) unusualManifest {
	var fields struct {
		Subject struct{ Digest digest.Digest }
	}
	_ = json.Unmarshal([]byte(body), &fields) // the push validates the body
	m := unusualManifest{tag, mediaType, algorithm.FromString(body), fields.Subject.Digest, []byte(body)}
	c.manifests = append(c.manifests, m)
	return m
}

func newUnusualContent() *unusualContent {
	const artifactType = "application/vnd.oci.artifact.manifest.v1+json"
	c := &unusualContent{blobs: map[digest.Digest][]byte{}}
	blob := func(mediaType, content string) string { return c.blob(digest.SHA256, mediaType, content) }
	add := func(tag, mediaType, fields string) unusualManifest {
		return c.add(digest.SHA256, tag, mediaType, fmt.Sprintf(`{"schemaVersion":2,"mediaType":%q,%s}`, mediaType, fields))
	}
	parts := func(config string, layers ...string) string {
		return fmt.Sprintf(`"config":%s,"layers":[%s]`, config, strings.Join(layers, ","))
	}
	index := func(tag string, entries ...string) unusualManifest {
		return add(tag, harness.MediaIndex, `"manifests":[`+strings.Join(entries, ",")+`]`)
	}
	config, empty := blob(harness.MediaConfig, `{"os":"linux","architecture":"amd64"}`), blob(harness.MediaEmpty, "{}")
	layer := func(content string) string { return blob(harness.MediaLayer, content) }

	index("buildkit-cache", blob(harness.MediaLayerGz, "a cached step"), blob("application/vnd.buildkit.cacheconfig.v0", `{"layers":[],"records":[]}`))
	platform := add("", harness.MediaManifest, parts(config, layer("platform")))
	nested := index("nested-index", index("", index("", platform.descriptor()).descriptor()).descriptor(), platform.descriptor())
	index("empty-index")
	add("helm-chart", harness.MediaManifest, parts(blob("application/vnd.cncf.helm.config.v1+json", `{"name":"app","version":"1.0.0"}`),
		blob("application/vnd.cncf.helm.chart.content.v1.tar+gzip", "chart"), blob("application/vnd.cncf.helm.chart.provenance.v1.prov", "provenance")))
	add("empty-config", harness.MediaManifest, `"artifactType":"application/vnd.example.note",`+parts(empty, blob("text/html", "<html>note</html>")))
	c.add(digest.SHA256, "no-config", artifactType, `{"artifactType":"application/vnd.example.note","blobs":[`+blob("text/plain", "no config")+`]}`)
	const foreign = "application/vnd.docker.image.rootfs.foreign.diff.tar.gzip"
	add("foreign-layer", harness.MediaDocker, parts(blob("application/vnd.docker.container.image.v1+json", `{"os":"windows"}`),
		strings.TrimSuffix(descriptorJSON(foreign, digest.FromString("absent"), 6), "}")+`,"urls":["https://example.invalid/layer"]}`, blob(foreign, "present")))
	add("empty-layers", harness.MediaManifest, parts(config, layer(""), layer("twice"), layer("twice")))
	add("no-layers", harness.MediaManifest, parts(config))
	add("wrong-sizes", harness.MediaManifest, parts(config,
		strings.Replace(layer("longer"), `"size":6`, `"size":0`, 1), strings.Replace(layer("shorter"), `"size":7`, `"size":7000000`, 1)))
	c.add(digest.SHA256, "whitespace", harness.MediaManifest,
		"\r\n\t{ \"schemaVersion\" : 2 ,\r\n\"subject\":null,\"annotations\":{\"\\u0061\":\"<é>\"},\n"+parts(config, layer("whitespace"))+"\n}  \n\n")
	add("large-manifest", harness.MediaManifest, parts(config, layer("large"))+`,"annotations":{"a":"`+strings.Repeat("a", 100<<10)+`"}`)
	add("manifest-as-layer", harness.MediaManifest, parts(empty, blob(harness.MediaManifest, string(platform.body))))
	c.add(digest.SHA512, "sha512", harness.MediaManifest,
		`{"schemaVersion":2,`+parts(c.blob(digest.SHA512, harness.MediaEmpty, "{}"), c.blob(digest.SHA512, harness.MediaLayer, strings.Repeat("512", 1<<20)))+`}`)

	for _, signed := range []unusualManifest{nested, platform} {
		add("sha256-"+signed.digest.Encoded()+".sig", harness.MediaManifest,
			parts(config, blob("application/vnd.dev.cosign.simplesigning.v1+json", "signature of "+signed.digest.String())))
		const bundle = "application/vnd.dev.sigstore.bundle.v0.3+json"
		add("", harness.MediaManifest, `"artifactType":"`+bundle+`","subject":`+signed.descriptor()+","+parts(empty, blob(bundle, "bundle of "+signed.digest.String())))
	}
	return c
}

func (c *unusualContent) push(t *testing.T, r *harness.Client, repository string) {
	t.Helper()
	for d, content := range c.blobs {
		_, err := r.Expect(t.Context(), http.StatusCreated, http.MethodPost, "/v2/"+repository+"/blobs/uploads/?digest="+d.String(), nil, content)
		harness.Must(t, err)
	}
	for _, m := range c.manifests {
		reference := m.digest.String()
		if m.tag != "" {
			reference += "?tag=" + m.tag
		}
		harness.Must(t, r.PutManifest(t.Context(), repository, reference, m.mediaType, m.body))
	}
}

// writeLayout writes the content as an OCI layout and returns its directory.
func (c *unusualContent) writeLayout(t *testing.T) string {
	dir := t.TempDir()
	write := func(d digest.Digest, content []byte) {
		folder := filepath.Join(dir, "blobs", d.Algorithm().String())
		harness.Must(t, cmp.Or(os.MkdirAll(folder, 0o700), os.WriteFile(filepath.Join(folder, d.Encoded()), content, 0o600)))
	}
	for d, content := range c.blobs {
		write(d, content)
	}
	var entries []string
	for _, m := range c.manifests {
		if write(m.digest, m.body); m.tag != "" {
			entries = append(entries, strings.TrimSuffix(m.descriptor(), "}")+`,"annotations":{"org.opencontainers.image.ref.name":"`+m.tag+`"}}`)
		} else if m.subject != "" {
			entries = append(entries, m.descriptor())
		}
	}
	harness.ReplaceFile(t, filepath.Join(dir, "oci-layout"), `{"imageLayoutVersion":"1.0.0"}`)
	harness.ReplaceFile(t, filepath.Join(dir, "index.json"), `{"schemaVersion":2,"manifests":[`+strings.Join(entries, ",")+`]}`)
	return dir
}

// compare returns an error unless a repository serves every tag, manifest, referrer and blob byte for byte.
func (c *unusualContent) compare(t *testing.T, n *harness.Node, repository string) (err error) {
	r := harness.NewClient(n.URL())
	defer r.HTTP.CloseIdleConnections()
	expect := func(path string, matches func(harness.Response) bool) {
		got, getErr := r.Expect(t.Context(), http.StatusOK, http.MethodGet, "/v2/"+repository+path, http.Header{"Accept": {"*/*"}}, nil)
		if getErr == nil && !matches(got) {
			getErr = fmt.Errorf("%s%s is %s: %.200q", repository, path, got.Header.Get("Content-Type"), got.Body)
		}
		err = errors.Join(err, getErr)
	}
	for _, m := range c.manifests {
		expect("/manifests/"+cmp.Or(m.tag, m.digest.String()), func(got harness.Response) bool {
			return bytes.Equal(got.Body, m.body) && got.Header.Get("Content-Type") == m.mediaType && got.Header.Get("Docker-Content-Digest") == m.digest.String()
		})
		if m.subject != "" {
			expect("/referrers/"+m.subject.String(), func(got harness.Response) bool { return bytes.Contains(got.Body, []byte(m.digest)) })
		}
	}
	for d, content := range c.blobs {
		expect("/blobs/"+d.String(), func(got harness.Response) bool { return bytes.Equal(got.Body, content) })
	}
	return err
}
