package notify

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/encoding/prototext"

	"github.com/pontoon-registry/pontoon/cluster/egress"
	"github.com/pontoon-registry/pontoon/cluster/payload"
	"github.com/pontoon-registry/pontoon/cluster/trust"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	"github.com/pontoon-registry/pontoon/meta/metatest"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// harness is a ledger, a node and in-memory receivers. It opens no sockets.
type harness struct {
	*meta.Solo
	t       *testing.T
	store   *kv.Store
	secret  string
	keys    *trust.Trust
	n       *Notifier
	stop    func()
	log     bytes.Buffer
	reports atomic.Int64
	// searches counts the linearizable reads, in which senders search for events.
	searches atomic.Int64
	// noUsers simulates an empty htpasswd file.
	noUsers atomic.Bool
	// partitioned makes reads fall back to the local state, as cluster.reads.stale allows.
	partitioned atomic.Bool

	mu sync.Mutex // guards the fields below
	// respond returns the status for an event, identified by its tag or else its action. 0 is a malformed response. If
	// nil, the status is 200.
	respond  func(ctx context.Context, host, event string) int
	accepted map[string][]string
	last     string
	// lastAt holds the last accepted request of each receiver. Webhooks deliver concurrently, so last suits only a single one.
	lastAt map[string]string
	// seen holds the accepted IDs if receivers drop duplicates. digests holds each tag's digest as the receivers know it.
	seen    map[string]bool
	digests map[string]string
	// location is the Location header of every response.
	location string
}

func withHarness(t *testing.T, test func(*harness)) {
	synctest.Test(t, func(t *testing.T) {
		w := &harness{t: t, secret: trust.GenerateSecret(), stop: func() {}, accepted: map[string][]string{}, digests: map[string]string{}, location: "https://moved/"}
		var err error
		w.keys, err = trust.New([]string{w.secret}, "a", nil)
		w.must(err)
		w.store, err = kv.OpenMemory()
		w.must(err)
		w.openLedger()
		defer func() { w.stop(); w.must(errors.Join(w.Close(), w.store.Close())) }()
		w.start()
		test(w)
	})
}

func (w *harness) openLedger() {
	var err error
	w.Solo, err = meta.NewSolo(w.store, func() int64 { return time.Now().UnixNano() })
	w.must(err)
}

// start stops the current node and starts a new leader.
func (w *harness) start(endpoints ...Endpoint) { w.prepare(endpoints...); w.run() }

func (w *harness) prepare(endpoints ...Endpoint) {
	w.stop()
	w.n = New(Config{
		Ledger: w, Keys: w.keys, Log: slog.New(slog.NewTextHandler(&w.log, nil)), Endpoints: endpoints, Patience: 10 * time.Minute,
		Host: "https://registry.test", Own: func() string { return "" }, HasUser: func(string) bool { return !w.noUsers.Load() },
		Dialer: egress.New(egress.Config{
			Resolve: func(context.Context, string, string) ([]netip.Addr, error) { return nil, &net.DNSError{} },
			Dial:    func(context.Context, string, string) (net.Conn, error) { return nil, syscall.ECONNREFUSED },
		}),
	})
	w.n.filtered.Transport, w.n.direct.Transport = w, w
}

func (w *harness) run() {
	var both sync.WaitGroup
	ctx, cancel := context.WithCancel(w.t.Context())
	both.Go(func() { w.n.Run(ctx) })
	both.Go(func() { w.n.Lead(ctx) })
	w.stop = func() { cancel(); both.Wait() }
}

func (w *harness) Propose(ctx context.Context, c *metav1.Command) (*metav1.Result, error) {
	if c.GetAdvanceWebhooks() != nil {
		w.reports.Add(1)
	}
	return w.Solo.Propose(ctx, c)
}

func (w *harness) View(ctx context.Context, read meta.Read, fn func(*meta.View) error) error {
	if !read.Local {
		w.searches.Add(1)
	}
	return w.Solo.View(ctx, read, func(v *meta.View) error {
		if w.partitioned.Load() && !read.Local {
			v.MarkStale()
		}
		return fn(v)
	})
}

func (w *harness) RoundTrip(r *http.Request) (*http.Response, error) {
	var got struct {
		ID     string
		Data   payload.Message
		Events []struct{ Target payload.Message }
	}
	body, _ := io.ReadAll(r.Body)
	if json.Unmarshal(body, &got); len(got.Events) > 0 {
		got.Data = got.Events[0].Target
	}
	event := cmp.Or(got.Data.Tag, got.Data.Action) + map[payload.Marks]string{{CatchUp: true}: "(now)", {Resent: true}: "(again)"}[got.Data.Marks]
	w.mu.Lock()
	respond, status, repeated := w.respond, http.StatusOK, w.seen[got.ID]
	w.mu.Unlock()
	if respond != nil && !repeated {
		status = respond(r.Context(), r.URL.Host, event)
	}
	if status == 0 {
		return nil, errors.New("malformed HTTP response CANARY")
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if status == http.StatusOK && !repeated {
		if w.digests[got.Data.Tag] = got.Data.Digest; w.seen != nil {
			w.seen[got.ID] = true
		}
		w.accepted[r.URL.Host], w.last = append(w.accepted[r.URL.Host], event), fmt.Sprintf("%s %v %s", r.Host, r.Header, body)
		if w.lastAt == nil {
			w.lastAt = map[string]string{}
		}
		w.lastAt[r.URL.Host] = w.last
	}
	return &http.Response{StatusCode: status, Status: "CANARY", Header: http.Header{"Location": {w.location}}, Body: io.NopCloser(strings.NewReader("CANARY"))}, nil
}

func (w *harness) respondWith(fn func(ctx context.Context, host, event string) int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.respond = fn
}

// rejectPrefix makes all receivers respond with status to events whose tag or action starts with prefix.
func (w *harness) rejectPrefix(prefix string, status int) {
	w.respondWith(func(_ context.Context, _, event string) int {
		if strings.HasPrefix(event, prefix) {
			return status
		}
		return http.StatusOK
	})
}

func (w *harness) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *harness) do(format string, args ...any) uint64 {
	w.t.Helper()
	return metatest.Do(w.t, w, format, args...).GetIndex()
}

// create creates a webhook whose receiver's host is the last component of name. actor is in text format.
func (w *harness) create(name, actor string, actions ...string) {
	w.t.Helper()
	project, host, _ := strings.Cut(name, "/")
	row, err := w.n.Prepare(w.t.Context(), &adminv1.CreateWebhookRequest{Name: name, Repositories: project + "/**", Actions: actions,
		Target: &adminv1.WebhookTarget{Url: "https://" + host + "/CANARY", Secret: "CANARY", Headers: []string{"x-key: CANARY"}}})
	w.must(err)
	w.do(`envelope {actor {%s}} create_webhook {webhook {%s}}`, actor, prototext.Format(row))
}

func (w *harness) push(repository, tags string) (index uint64) {
	for tag := range strings.FieldsSeq(tags) {
		index = w.do(`envelope {host: "client.test"} put_manifest {repository: %q digest: "\x01%32s" media_type: "m" body: "b" size: 1 tags: %[2]q}`, repository, tag)
	}
	return index
}

func (w *harness) blob(repository string) {
	id := strings.Repeat("a", 32)
	revision := w.do(`open_upload {repository: %q id: %q store: "s" algorithm: 1}`, repository, id)
	w.do(`commit_upload {repository: %q id: %q revision: %d digest: "\x01%[2]s" size: 1 key: "solo/%[2]s/a"}`, repository, id, revision)
}

func numbered(prefix string, n int) (tags string) {
	for i := range n {
		tags += fmt.Sprintf(" %s%03d", prefix, i)
	}
	return tags[1:]
}

// wantDelivered waits a minute and checks what a receiver has accepted since the last check. Consecutive duplicates count
// once.
func (w *harness) wantDelivered(host, want string) {
	w.t.Helper()
	time.Sleep(time.Minute)
	w.mu.Lock()
	defer w.mu.Unlock()
	if got := strings.Join(slices.Compact(w.accepted[host]), " "); got != want {
		w.t.Errorf("%s took %q, want %q", host, got, want)
	}
	delete(w.accepted, host)
}

// wantAdvice checks that the advice contains the given text, or that there is no advice if the text is empty.
func (w *harness) wantAdvice(want string) {
	w.t.Helper()
	v := w.State().View()
	defer v.Close()
	if advice, err := w.n.Advice(v); !strings.Contains(fmt.Sprint(advice), want) || want == "" && advice != nil {
		w.t.Errorf("advice %q, %v; want %q", advice, err, want)
	}
}
