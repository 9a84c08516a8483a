package scan

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	"github.com/pontoon-registry/pontoon/meta/metatest"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

type object = map[string]any

// harness is a ledger and a leader in simulated time, with a scanner that finds CVE-1 in the package drip of every image.
type harness struct {
	*meta.Solo
	t     *testing.T
	store *kv.Store
	cfg   Config
	scans *Scans
	stop  func()

	mu    sync.Mutex // guards the fields below
	blobs map[string][]byte
	names map[meta.Digest]string
	// scanned lists the names of the images that the scanner was asked to scan.
	scanned             []string
	database, updateDue time.Time
	warning, packages   string
	unassessed          string
	down, fails         error
	// scanTime is the duration of a scan, and checkTime that of a health check.
	scanTime, checkTime time.Duration
	// envelope is used for commands that have none.
	envelope *metav1.Envelope
}

func withHarness(t *testing.T, test func(*harness)) {
	withHarnessOfVersion(t, meta.NewestVersion, test)
}

func withHarnessOfVersion(t *testing.T, version uint32, test func(*harness)) {
	synctest.Test(t, func(t *testing.T) {
		w := &harness{t: t, stop: func() {}, blobs: map[string][]byte{}, names: map[meta.Digest]string{}, database: time.Now()}
		var err error
		w.store, err = kv.OpenMemory()
		w.must(err)
		w.initCluster(version)
		w.openLedger()
		defer func() { w.stop(); w.must(errors.Join(w.Close(), w.store.Close())) }()
		w.cfg = Config{
			Scanners: []Scanner{{Name: "s", Command: []string{"none"}, Concurrency: 1, Timeout: 10 * time.Minute, Check: time.Minute, DatabaseAge: day}},
			InUse:    time.Hour, Ledger: w, Log: slog.New(slog.DiscardHandler), Directory: t.TempDir(),
			Registry: func() string { return "https://registry.test" }, Scanned: func(string, string, time.Duration) {},
			Token: func(_, _ string, _ meta.Digest, lifetime time.Duration) (string, error) {
				return "CANARY" + lifetime.String(), nil
			},
			Open: func(_ context.Context, blob *metav1.Blob, _ int64) (io.ReadCloser, error) {
				w.mu.Lock()
				defer w.mu.Unlock()
				return io.NopCloser(bytes.NewReader(w.blobs[blob.GetKey()])), nil
			},
		}
		w.start()
		test(w)
	})
}

func (w *harness) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// initCluster initializes the cluster as meta.NewSolo does, but with any version.
func (w *harness) initCluster(version uint32) {
	entry, err := proto.Marshal(&metav1.Entry{Format: 1, WallTime: time.Now().UnixNano(), Commands: []*metav1.Command{
		{Kind: &metav1.Command_InitCluster{InitCluster: &metav1.InitCluster{ClusterId: "solo", Epoch: "solo", Incarnation: 1, Version: version, Name: "solo"}}},
		{Kind: &metav1.Command_OpenTerm{OpenTerm: &metav1.OpenTerm{Term: 1, NodeId: "solo", Settings: meta.DefaultSettings()}}},
	}})
	w.must(err)
	state, err := meta.Open(w.store)
	w.must(err)
	_, err = state.Apply([]meta.LogEntry{{Index: 1, Term: 1, Data: entry}})
	w.must(errors.Join(err, state.Close()))
}

func (w *harness) openLedger() {
	var err error
	w.Solo, err = meta.NewSolo(w.store, func() int64 { return time.Now().UnixNano() })
	w.must(err)
}

// start ends the current term and starts another.
func (w *harness) start() {
	w.stop()
	s, err := Open(w.cfg)
	w.must(err)
	w.scans = s
	for i := range s.drivers {
		s.drivers[i] = w
	}
	ctx, cancel := context.WithCancel(w.t.Context())
	var leading sync.WaitGroup
	leading.Go(func() { _ = s.Lead(ctx) })
	w.stop = func() { cancel(); leading.Wait() }
	w.wait(5 * time.Second)
}

// as runs fn, and uses envelope for the commands that fn proposes.
func (w *harness) as(envelope *metav1.Envelope, fn func()) {
	w.set(func() { w.envelope = envelope })
	defer w.set(func() { w.envelope = nil })
	fn()
}

// Propose implements meta.Ledger.
func (w *harness) Propose(ctx context.Context, c *metav1.Command) (*metav1.Result, error) {
	w.set(func() { c.Envelope = cmp.Or(c.GetEnvelope(), w.envelope) })
	return w.Solo.Propose(ctx, c)
}

func (w *harness) wait(d time.Duration) { time.Sleep(d); synctest.Wait() }

func (w *harness) set(change func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	change()
}

func (w *harness) info(ctx context.Context) (scannerInfo, error) {
	var delay time.Duration
	w.set(func() { delay = w.checkTime })
	select {
	case <-time.After(delay):
	case <-ctx.Done():
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return scannerInfo{product: "Test 1", database: w.database, updateDue: w.updateDue, warning: w.warning}, w.down
}

func (w *harness) scan(ctx context.Context, _ scannerInfo, t target) (result, error) {
	w.mu.Lock()
	w.scanned = append(w.scanned, w.names[t.digest])
	takes, packages, unassessed, err := w.scanTime, w.packages, w.unassessed, w.fails
	w.mu.Unlock()
	select {
	case <-time.After(takes):
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err != nil {
		return result{}, fmt.Errorf("%w, with %s", err, t.token)
	}
	return result{
		advisories: []*metav1.Advisory{newAdvisory("CVE-1", "It\nleaks.", 7.5)}, packages: []byte(packages), unassessed: unassessed,
		findings: []*metav1.Finding{newFinding("CVE-1", "drip", "1.0", "1.1", "High", "")}, coverage: []string{"debian 12"},
	}, nil
}

// wantScans waits, and checks which images were scanned since the last call.
func (w *harness) wantScans(within time.Duration, want string) {
	w.t.Helper()
	w.wait(within)
	w.mu.Lock()
	defer w.mu.Unlock()
	if got := strings.Join(w.scanned, " "); got != want {
		w.t.Errorf("scanned were %q, want %q", got, want)
	}
	w.scanned = nil
}

func (w *harness) do(format string, args ...any) uint64 {
	w.t.Helper()
	return metatest.Do(w.t, w, format, args...).GetIndex()
}

// digestText returns a digest in protobuf text format.
func digestText(d meta.Digest) (out string) {
	for _, b := range d.Bytes() {
		out += fmt.Sprintf(`\x%02x`, b)
	}
	return `"` + out + `"`
}

func digestOf(content string) meta.Digest {
	d, _ := meta.ParseDigest(fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(content))))
	return d
}

func describe(mediaType string, d meta.Digest) object {
	return object{"mediaType": mediaType, "digest": d.String(), "size": 1}
}

// upload stores a blob and returns the command that commits it.
func (w *harness) upload(repository, content string) *metav1.CommitUpload {
	var id string
	w.set(func() {
		id = fmt.Sprintf("%032x", len(w.blobs))
		w.blobs["solo/"+id+"/a"] = []byte(content)
	})
	revision := w.do(`open_upload {repository: %q id: %q store: "s" algorithm: 1}`, repository, id)
	return &metav1.CommitUpload{
		Repository: repository, Id: id, Revision: revision, Digest: digestOf(content).Bytes(), Size: int64(len(content)), Key: "solo/" + id + "/a",
	}
}

// layer uploads a blob.
func (w *harness) layer(repository, mediaType, content string) object {
	_, err := w.Propose(w.t.Context(), &metav1.Command{Kind: &metav1.Command_CommitUpload{CommitUpload: w.upload(repository, content)}})
	w.must(err)
	return describe(mediaType, digestOf(content))
}

// put pushes a manifest. tag may be empty.
func (w *harness) put(repository, tag string, m object) meta.Digest {
	w.t.Helper()
	if m["schemaVersion"], m["mediaType"] = 2, meta.MediaTypeImage; m["manifests"] != nil {
		m["mediaType"] = meta.MediaTypeIndex
	} else if m["config"] == nil {
		m["config"] = w.layer(repository, "application/vnd.oci.image.config.v1+json", "{}")
	}
	body, err := json.Marshal(m)
	w.must(err)
	facts, err := meta.ParseManifest("", body)
	w.must(err)
	c := &metav1.PutManifest{
		Repository: repository, Digest: digestOf(string(body)).Bytes(), MediaType: facts.MediaType, Body: body, Size: int64(len(body)),
		Subject: facts.Subject.Bytes(), ArtifactType: facts.ArtifactType, Annotations: facts.Annotations, Tags: strings.Fields(tag),
	}
	for _, d := range facts.Blobs {
		c.Blobs = append(c.Blobs, d.Bytes())
	}
	for _, d := range facts.Optional {
		c.OptionalBlobs = append(c.OptionalBlobs, d.Bytes())
	}
	if len(body) > meta.MaxInlineBody {
		c.Body, c.Annotations, c.Upload = nil, nil, w.upload(repository, string(body))
	}
	for _, d := range facts.Children {
		c.Children = append(c.Children, d.Bytes())
	}
	_, err = w.Propose(w.t.Context(), &metav1.Command{Kind: &metav1.Command_PutManifest{PutManifest: c}})
	w.must(err)
	return digestOf(string(body))
}

const typeLayer = "application/vnd.oci.image.layer.v1.tar"

// image pushes an image and tags it with its name.
func (w *harness) image(repository, name string) meta.Digest {
	return w.named(name, w.put(repository, name, object{"layers": []object{w.layer(repository, typeLayer, name)}}))
}

func (w *harness) named(name string, d meta.Digest) meta.Digest {
	w.set(func() { w.names[d] = name })
	return d
}

func (w *harness) attach(repository string, subject meta.Digest, mediaType, content string) meta.Digest {
	return w.put(repository, "", object{
		"subject": describe(meta.MediaTypeImage, subject), "artifactType": mediaType, "layers": []object{w.layer(repository, mediaType, content)},
	})
}

func (w *harness) view(fn func(*meta.View) error) {
	w.t.Helper()
	w.must(w.View(w.t.Context(), meta.Read{}, fn))
}

func (w *harness) index() (index uint64) {
	w.view(func(v *meta.View) error { index = v.Index(); return nil })
	return index
}

func (w *harness) scanners() (rows []*metav1.Scanner) {
	w.view(func(v *meta.View) (err error) { rows, err = v.Scanners(); return err })
	return rows
}

// wantReport checks the outcome, error, vulnerabilities and documents of an image's report.
func (w *harness) wantReport(d meta.Digest, want string) *metav1.Report {
	w.t.Helper()
	return w.wantReportIn("any", d, want)
}

// wantReportIn is like wantReport, but includes the attachments of a repository.
func (w *harness) wantReportIn(repository string, d meta.Digest, want string) (r *metav1.Report) {
	w.t.Helper()
	w.view(func(v *meta.View) (err error) {
		r, err = v.ReportIn(repository, d, "s")
		own, _ := v.Attachments(repository, d, "s")
		findings, _, readErr := v.Findings(d, "s", nil, 10)
		got := strings.TrimPrefix(r.GetOutcome().String(), "SCAN_OUTCOME_") + " " + r.GetTrouble()
		for _, f := range findings {
			f = meta.WithStatement(own, f)
			if got += " " + f.GetId() + " " + f.GetVex(); f.GetVexHonoured() {
				got += " honoured"
			}
		}
		for _, d := range r.GetDocuments() {
			got += " " + d.GetKind() + "/" + d.GetFormat() + "/" + d.GetPlace() + " " + d.GetTrouble()
		}
		if got = strings.Join(strings.Fields(got), " "); got != want {
			w.t.Errorf("the report is %q, want %q", got, want)
		}
		return errors.Join(err, readErr)
	})
	return r
}
