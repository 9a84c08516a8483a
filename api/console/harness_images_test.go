package console

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"html"
	"io"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/opencontainers/go-digest"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/api/push"
	"github.com/pontoon-registry/pontoon/blobs/mem"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// imageFixture is a harness into which the user ci pushes real images.
type imageFixture struct {
	*harness
	pusher *push.Pusher
	// views counts the admin API's metadata reads. storeDown makes its blob reads fail.
	views     atomic.Int64
	storeDown atomic.Bool
}

type viewsCounted struct {
	meta.Ledger
	n *atomic.Int64
}

func (l viewsCounted) View(ctx context.Context, read meta.Read, fn func(*meta.View) error) error {
	l.n.Add(1)
	return l.Ledger.View(ctx, read, fn)
}

func newImageFixture(t testing.TB) *imageFixture { return imageFixtureOn(t, newHarness) }

func imageFixtureOn(t testing.TB, open func(testing.TB, ...func(*admin.Config)) *harness) *imageFixture {
	t.Helper()
	s, store := &imageFixture{}, mem.New(0)
	s.harness = open(t, func(c *admin.Config) {
		c.Ledger = viewsCounted{c.Ledger, &s.views}
		c.Packages = unfinishedIndex{}
		c.Store = func(ctx context.Context, b *metav1.Blob) (io.ReadCloser, error) {
			if s.storeDown.Load() {
				return nil, io.ErrUnexpectedEOF
			}
			return store.Open(ctx, b.GetKey(), 0, b.GetSize())
		}
	})
	var err error
	s.pusher, err = push.New(push.Config{Ledger: s.ledger, Store: store, StoreName: "test"})
	s.must(err)
	return s
}

func (s *imageFixture) into(repository string) *push.Repository {
	return s.pusher.Into(repository, push.Caller{Envelope: &metav1.Envelope{Actor: &metav1.Actor{Name: "ci"}}})
}

func (s *imageFixture) blob(repository, mediaType string, content []byte) v1.Descriptor {
	s.t.Helper()
	d := v1.Descriptor{MediaType: mediaType, Digest: digest.FromBytes(content), Size: int64(len(content))}
	s.must(s.into(repository).Blob(s.t.Context(), packedDigest(d), d.Size, bytes.NewReader(content)))
	return d
}

func packedDigest(d v1.Descriptor) meta.Digest {
	packed, _ := meta.ParseDigest(d.Digest.String())
	return packed
}

// manifest pushes a manifest, one second after the previous push.
func (s *imageFixture) manifest(repository, mediaType string, fields map[string]any, tags ...string) v1.Descriptor {
	s.t.Helper()
	s.clock.Add(int64(time.Second))
	fields["schemaVersion"], fields["mediaType"] = 2, mediaType
	body, err := json.Marshal(fields)
	s.must(err)
	d := v1.Descriptor{MediaType: mediaType, Digest: digest.FromBytes(body), Size: int64(len(body))}
	_, err = s.into(repository).Manifest(s.t.Context(), packedDigest(d), mediaType, body, tags, nil)
	s.must(err)
	return d
}

// image pushes an image with a 2,048-byte base layer shared within its architecture, and a layer made unique by salt.
func (s *imageFixture) image(repository, architecture, salt string, config v1.ImageConfig, tags ...string) v1.Descriptor {
	s.t.Helper()
	platform := v1.Platform{OS: "linux", Architecture: architecture}
	body, err := json.Marshal(v1.Image{Platform: platform, Config: config, History: []v1.History{
		{CreatedBy: "/bin/sh -c #(nop) ADD base-" + architecture + " /"}, {CreatedBy: "RUN /bin/sh -c make " + salt + " # buildkit"},
	}})
	s.must(err)
	d := s.manifest(repository, v1.MediaTypeImageManifest, map[string]any{
		"config": s.blob(repository, v1.MediaTypeImageConfig, body),
		"layers": []v1.Descriptor{
			s.blob(repository, v1.MediaTypeImageLayerGzip, fmt.Appendf(nil, "%2048s", architecture)),
			s.blob(repository, v1.MediaTypeImageLayerGzip, []byte(repository+architecture+salt)),
		},
	}, tags...)
	d.Platform = &platform
	return d
}

func (s *imageFixture) plain(repository, salt string, tags ...string) v1.Descriptor {
	s.t.Helper()
	return s.image(repository, "amd64", salt, v1.ImageConfig{}, tags...)
}

// index pushes an index and returns it with its amd64 and arm64 images.
func (s *imageFixture) index(repository, salt string, tags ...string) (index, amd, arm v1.Descriptor) {
	s.t.Helper()
	amd, arm = s.plain(repository, salt), s.image(repository, "arm64", salt, v1.ImageConfig{})
	return s.manifest(repository, v1.MediaTypeImageIndex, map[string]any{"manifests": []v1.Descriptor{amd, arm}}, tags...), amd, arm
}

// artifact pushes an artifact. subject may be nil.
func (s *imageFixture) artifact(repository, artifactType string, subject *v1.Descriptor, tags ...string) v1.Descriptor {
	s.t.Helper()
	fields := map[string]any{
		"artifactType": artifactType, "config": s.blob(repository, v1.MediaTypeEmptyJSON, []byte("{}")),
		"layers": []v1.Descriptor{s.blob(repository, artifactType, []byte(artifactType))},
	}
	if subject != nil {
		fields["subject"] = subject
	}
	return s.manifest(repository, v1.MediaTypeImageManifest, fields, tags...)
}

func (s *imageFixture) chart(repository string, tags ...string) v1.Descriptor {
	s.t.Helper()
	return s.manifest(repository, v1.MediaTypeImageManifest, map[string]any{
		"config": s.blob(repository, "application/vnd.cncf.helm.config.v1+json", []byte(`{"name":"web","version":"1.2.0+7","appVersion":"4.5"}`)),
		"layers": []v1.Descriptor{s.blob(repository, "application/vnd.cncf.helm.chart.content.v1.tar+gzip", []byte("chart"))},
	}, tags...)
}

func (s *imageFixture) command(c *metav1.Command) {
	s.t.Helper()
	_, err := s.ledger.Propose(s.t.Context(), c)
	s.must(err)
}

func (s *imageFixture) scanned(repository string, image v1.Descriptor, found ...*metav1.Finding) {
	s.t.Helper()
	s.command(&metav1.Command{Kind: &metav1.Command_SetScanners{SetScanners: &metav1.SetScanners{Scanners: []*metav1.Scanner{{Name: "trivy"}}}}})
	var steps []*metav1.PutReport
	s.must(s.ledger.View(s.t.Context(), meta.Read{}, func(v *meta.View) (err error) {
		steps, err = v.PlanReport(repository, packedDigest(image), &metav1.Report{Scanner: "trivy", Outcome: metav1.ScanOutcome_SCAN_OUTCOME_DONE}, found)
		return err
	}))
	for _, step := range steps {
		s.command(&metav1.Command{Kind: &metav1.Command_PutReport{PutReport: step}})
	}
}

var (
	anyAnchor = regexp.MustCompile(`(?s)<a [^>]*href="([^"]*)"[^>]*>(.*?)</a>`)
	rowHead   = regexp.MustCompile(`(?s)<th scope="row">(.*?)</th>`)
	copyValue = regexp.MustCompile(`data-copy="([^"]*)"`)
)

// linkOf returns the target of the first link with the given text in the page's main element, or "".
func (p testPage) linkOf(text string) string {
	_, main, _ := strings.Cut(p.body, "<main")
	for _, a := range anyAnchor.FindAllStringSubmatch(main, -1) {
		if (testPage{body: a[2]}).text() == text {
			return html.UnescapeString(a[1])
		}
	}
	return ""
}

func (s *imageFixture) click(p testPage, text string) testPage {
	s.t.Helper()
	if p.linkOf(text) == "" {
		s.t.Fatalf("%s has no link %q:\n%s", p.url, text, p.text())
	}
	return s.get(p.linkOf(text))
}

// rowNames returns the first word of each row.
func (p testPage) rowNames() (names []string) {
	for _, head := range rowHead.FindAllStringSubmatch(p.body, -1) {
		names = append(names, strings.Fields(testPage{body: head[1]}.text())[0])
	}
	return names
}

func (p testPage) lists(names ...string) {
	p.t.Helper()
	if got := p.rowNames(); !slices.Equal(got, names) {
		p.t.Errorf("%s (%d) lists %q, expected %q", p.url, p.status, got, names)
	}
}

// copies asserts the values of the page's copy buttons. HOST stands for the harness's address.
func (s *imageFixture) copies(p testPage, want ...string) {
	s.t.Helper()
	var got []string
	for _, value := range copyValue.FindAllStringSubmatch(p.body, -1) {
		got = append(got, strings.ReplaceAll(html.UnescapeString(value[1]), s.server.Listener.Addr().String(), "HOST"))
	}
	if !slices.Equal(got, want) {
		s.t.Errorf("%s (%d) copies %q, expected %q", p.url, p.status, got, want)
	}
}
