package jira

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/chaos/jiramock"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	"github.com/pontoon-registry/pontoon/meta/metatest"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// searchLag is how long the mock's search lacks a new issue.
const searchLag = 8 * time.Minute

// harness is a ledger, a leader and a mock of Jira. It opens no sockets. The leader runs only during lead.
type harness struct {
	*meta.Solo
	t     testing.TB
	store *kv.Store
	jira  *jiramock.Jira
	cfg   Config
	log   bytes.Buffer
	// stats are those of the last leader, just before its term ended.
	stats    Stats
	requests int
	// intercept, if set, can replace the response to a request.
	intercept func(http.ResponseWriter, *http.Request) (handled bool)
	// The leader dies before the step with the number dieAt. Each request and each proposal is two steps: sending it, and
	// receiving its result.
	steps, dieAt int
	die          context.CancelFunc
}

func withHarness(t *testing.T, test func(*harness)) {
	withHarnessOfVersion(t, meta.NewestVersion, test)
}

func withHarnessOfVersion(t *testing.T, version uint32, test func(*harness)) {
	synctest.Test(t, func(t *testing.T) {
		w := &harness{t: t, jira: &jiramock.Jira{T: t, Indexed: func(i jiramock.Issue) bool { return time.Since(i.Created) >= searchLag }}}
		var err error
		w.store, err = kv.OpenMemory()
		w.must(err)
		w.initCluster(version)
		w.open()
		defer func() { w.must(errors.Join(w.Close(), w.store.Close())) }()
		w.cfg = Config{
			Ledger: w, Log: slog.New(slog.NewTextHandler(&w.log, nil)), Transport: w, URL: "https://jira.test", User: jiramock.User,
			Token: func() (string, error) { return jiramock.Token, nil }, Project: jiramock.Project, IssueType: "Task", Label: "pontoon",
			Fields:   map[string]json.RawMessage{"components": json.RawMessage(`[{"name": "Security"}]`)},
			Severity: metav1.Severity_SEVERITY_HIGH, PerHour: 20, Interval: time.Minute,
		}
		w.do(`set_scanners {scanners {name: "s"}}`)
		test(w)
		if strings.Contains(w.log.String(), "CANARY") {
			t.Errorf("the log has the token: %s", &w.log)
		}
	})
}

func (w *harness) initCluster(version uint32) {
	entry, err := proto.Marshal(&metav1.Entry{Format: 1, Commands: []*metav1.Command{
		{Kind: &metav1.Command_InitCluster{InitCluster: &metav1.InitCluster{ClusterId: "solo", Epoch: "solo", Incarnation: 1, Version: version, Name: "solo"}}},
		{Kind: &metav1.Command_OpenTerm{OpenTerm: &metav1.OpenTerm{Term: 1, NodeId: "solo", Settings: meta.DefaultSettings()}}},
	}})
	w.must(err)
	state, err := meta.Open(w.store)
	w.must(err)
	_, err = state.Apply([]meta.LogEntry{{Index: 1, Term: 1, Data: entry}})
	w.must(errors.Join(err, state.Close()))
}

func (w *harness) open() {
	var err error
	w.Solo, err = meta.NewSolo(w.store, func() int64 { return time.Now().UnixNano() })
	w.must(err)
}

// lead runs a new leader for some minutes, and advances the cluster time as a node does.
func (w *harness) lead(minutes int) {
	var running sync.WaitGroup
	ctx, cancel := context.WithCancel(w.t.Context())
	w.die = cancel
	j := New(w.cfg)
	running.Go(func() { w.must(j.Lead(ctx)) })
	for range minutes {
		time.Sleep(time.Minute / 2)
		w.do(`trim_events {limit: 1}`)
		time.Sleep(time.Minute / 2)
	}
	synctest.Wait()
	w.stats = j.Stats()
	cancel()
	running.Wait()
}

func (w *harness) step(ctx context.Context) error {
	if w.steps++; w.steps == w.dieAt {
		w.die()
	}
	return ctx.Err()
}

func (w *harness) Propose(ctx context.Context, c *metav1.Command) (*metav1.Result, error) {
	if err := w.step(ctx); err != nil {
		return nil, err
	}
	result, err := w.Solo.Propose(ctx, c)
	return result, errors.Join(err, w.step(ctx))
}

func (w *harness) RoundTrip(r *http.Request) (*http.Response, error) {
	if err := w.step(r.Context()); err != nil {
		return nil, err
	}
	w.requests++
	response := httptest.NewRecorder()
	if w.intercept == nil || !w.intercept(response, r) {
		w.jira.ServeHTTP(response, r)
	}
	if err := w.step(r.Context()); err != nil {
		return nil, err
	}
	return response.Result(), nil
}

func (w *harness) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *harness) do(format string, args ...any) {
	w.t.Helper()
	metatest.Do(w.t, w.Solo, format, args...)
}

func digest(image string) string { return fmt.Sprintf(`"\x01%32s"`, image) }

// push pushes an image without a scan. tag may be empty.
func (w *harness) push(repository, tag, image string) {
	w.t.Helper()
	if tag != "" {
		tag = fmt.Sprintf("tags: %q", tag)
	}
	const body = `{"config":{"mediaType":"application/vnd.oci.image.config.v1+json"},"layers":[{"mediaType":"application/vnd.oci.image.layer.v1.tar"}]}`
	w.do(`put_manifest {repository: %q digest: %s media_type: "application/vnd.oci.image.manifest.v1+json" body: %q size: %d %s}`,
		repository, digest(image), body, len(body), tag)
}

// scanned pushes an image with a report. Each vulnerability is ID/SEVERITY.
func (w *harness) scanned(repository, tag, image string, vulnerabilities ...string) {
	w.t.Helper()
	w.push(repository, tag, image)
	added := ""
	for _, v := range vulnerabilities {
		id, severity, _ := strings.Cut(v, "/")
		added += fmt.Sprintf(` add {id: %q severity: SEVERITY_%s package: "p" version: "1"}`, id, severity)
	}
	w.report(repository, image, added)
}

func (w *harness) report(repository, image, fields string) {
	w.t.Helper()
	w.do(`put_report {repository: %q digest: %s scanner: "s" report {outcome: 1} %s}`, repository, digest(image), fields)
}

// want checks the summary of each issue, followed by "gone", "deleted" or "again" for each comment.
func (w *harness) want(want ...string) {
	w.t.Helper()
	var got []string
	for _, i := range w.jira.Issues() {
		for _, comment := range i.Comments {
			for _, kind := range [][2]string{{"was deleted", "deleted"}, {"is gone", "gone"}, {"reported again", "again"}} {
				if strings.Contains(comment, kind[0]) {
					i.Summary += ", " + kind[1]
					break
				}
			}
		}
		got = append(got, i.Summary)
	}
	if strings.Join(got, "\n") != strings.Join(want, "\n") {
		w.t.Fatalf("Jira has %q, want %q; log: %s", got, want, &w.log)
	}
}

// wantKeys checks the stored keys of a repository's tickets.
func (w *harness) wantKeys(repository, want string) {
	w.t.Helper()
	v := w.State().View()
	defer v.Close()
	tickets, err := v.Tickets().In(repository)
	w.must(err)
	keys := []string{}
	for _, t := range tickets {
		keys = append(keys, t.GetKey())
	}
	if got := fmt.Sprint(keys); got != want {
		w.t.Fatalf("%s has the tickets %s, want %s", repository, got, want)
	}
}
