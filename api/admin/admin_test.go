package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// fixture serves the admin API on a socket, over a real meta.Solo.
type fixture struct {
	ledger       *meta.Solo
	clock        atomic.Int64
	path         string
	http         *http.Client
	repositories adminv1connect.RepositoryServiceClient
	locks        adminv1connect.LockServiceClient
	status       adminv1connect.StatusServiceClient
	members      adminv1connect.MemberServiceClient
	collection   adminv1connect.CollectionServiceClient
	membership   fakeMembership
	gc           fakeCollector
	backups      fakeBackups
	snapshots    adminv1connect.SnapshotServiceClient
}

// fixedStatus is a Members that returns a fixed status.
type fixedStatus struct{}

func (fixedStatus) Status(context.Context) (*adminv1.GetStatusResponse, error) {
	return &adminv1.GetStatusResponse{Node: &adminv1.NodeStatus{Id: "n1", Ready: true}}, nil
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	store, err := kv.OpenMemory()
	if err != nil {
		t.Fatal(err)
	}
	f := &fixture{path: filepath.Join(shortDir(t), "s")}
	f.clock.Store(time.Now().UnixNano())
	if f.ledger, err = meta.NewSolo(store, f.clock.Load); err != nil {
		t.Fatal(err)
	}
	// The services are created on first use, because most tests do not call the socket.
	cfg := Config{
		Ledger: f.ledger, Members: fixedStatus{}, Membership: &f.membership, Trust: &f.membership, Collector: &f.gc, Backups: &f.backups,
	}
	services := sync.OnceValues(func() (http.Handler, error) { return New(cfg) })
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h, err := services()
		if err != nil {
			t.Error(err)
			return
		}
		h.ServeHTTP(w, r)
	})
	l, err := Listen(t.Context(), f.path, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	var protocols http.Protocols
	protocols.SetHTTP1(true)
	protocols.SetUnencryptedHTTP2(true)
	srv := &http.Server{Handler: handler, ConnContext: ConnContext, Protocols: &protocols, ReadHeaderTimeout: time.Minute}
	served := make(chan error, 1)
	go func() { served <- srv.Serve(l) }()
	t.Cleanup(func() {
		_ = srv.Close()
		<-served
		if err := f.ledger.Close(); err != nil {
			t.Error(err)
		}
		if err := store.Close(); err != nil {
			t.Error(err)
		}
	})
	f.http = &http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", f.path)
	}}}
	f.repositories = adminv1connect.NewRepositoryServiceClient(f.http, "http://s")
	f.locks = adminv1connect.NewLockServiceClient(f.http, "http://s")
	f.status = adminv1connect.NewStatusServiceClient(f.http, "http://s")
	f.members = adminv1connect.NewMemberServiceClient(f.http, "http://s")
	f.collection = adminv1connect.NewCollectionServiceClient(f.http, "http://s")
	f.snapshots = adminv1connect.NewSnapshotServiceClient(f.http, "http://s")
	return f
}

// shortDir returns a temporary directory whose path is short enough for a socket.
func shortDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "a")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

// put stores a unique manifest, or an index of children, and returns its digest.
func (f *fixture) put(t *testing.T, repository, salt string, children []meta.Digest, subject meta.Digest, tags ...string) meta.Digest {
	t.Helper()
	body := []byte(fmt.Sprintf(`{"schemaVersion":2,"annotations":{"salt":%q}}`, salt))
	d, err := meta.ParseDigest(digestOf(body))
	if err != nil {
		t.Fatal(err)
	}
	cmd := &metav1.PutManifest{
		Repository: repository, Digest: d.Bytes(), MediaType: "application/vnd.oci.image.index.v1+json", Body: body,
		Size: int64(len(body)), Subject: subject.Bytes(), ArtifactType: "application/x", Tags: tags,
	}
	for _, c := range children {
		cmd.Children = append(cmd.Children, c.Bytes())
	}
	if _, err := f.ledger.Propose(t.Context(), &metav1.Command{
		Envelope: &metav1.Envelope{Actor: &metav1.Actor{Name: "ada"}},
		Kind:     &metav1.Command_PutManifest{PutManifest: cmd},
	}); err != nil {
		t.Fatal(err)
	}
	return d
}

func wantCode(t *testing.T, err error, want connect.Code) {
	t.Helper()
	if err == nil || connect.CodeOf(err) != want {
		t.Errorf("got %v, expected code %s", err, want)
	}
}

func TestListsArePagedInOrder(t *testing.T) {
	f := newFixture(t)
	for i := range 5 {
		f.put(t, fmt.Sprintf("team/r%d", i), "x", nil, "", "v1", "v2")
	}
	var names []string
	for token, pages := "", 0; ; pages++ {
		res, err := f.repositories.ListRepositories(t.Context(), &adminv1.ListRepositoriesRequest{PageSize: 2, PageToken: token})
		if err != nil || pages > 3 {
			t.Fatalf("page %d: %v", pages, err)
		}
		for _, row := range res.GetRepositories() {
			names = append(names, row.GetName())
			if row.GetTags() != 2 || row.GetManifests() != 1 || row.GetCreated() == nil {
				t.Errorf("got %v", row)
			}
		}
		if token = res.GetNextPageToken(); token == "" {
			break
		}
	}
	if got := strings.Join(names, " "); got != "team/r0 team/r1 team/r2 team/r3 team/r4" {
		t.Errorf("got %s", got)
	}
	tags, err := f.repositories.ListTags(t.Context(), &adminv1.ListTagsRequest{Repository: "team/r1", PageSize: 1})
	if err != nil || len(tags.GetTags()) != 1 || tags.GetTags()[0].GetPushedBy() != "ada" || tags.GetNextPageToken() != "v1" {
		t.Errorf("got %v, %v", tags, err)
	}
}

func TestManifestsAreListedWithTheirTags(t *testing.T) {
	f := newFixture(t)
	child := f.put(t, "a", "child", nil, "")
	index := f.put(t, "a", "index", []meta.Digest{child}, "", "v1", "v2")
	res, err := f.repositories.ListManifests(t.Context(), &adminv1.ListManifestsRequest{Repository: "a", PageSize: 1})
	if err != nil || len(res.GetManifests()) != 1 || res.GetNextPageToken() == "" {
		t.Fatalf("got %v, %v", res, err)
	}
	secondPage, err := f.repositories.ListManifests(t.Context(), &adminv1.ListManifestsRequest{Repository: "a", PageToken: res.GetNextPageToken()})
	if err != nil || len(secondPage.GetManifests()) != 1 {
		t.Fatalf("got %v, %v", secondPage, err)
	}
	for _, m := range append(res.GetManifests(), secondPage.GetManifests()...) {
		if want := map[string]int{index.String(): 2, child.String(): 0}[m.GetDigest()]; len(m.GetTags()) != want {
			t.Errorf("%s has tags %v, expected %d", m.GetDigest(), m.GetTags(), want)
		}
	}
}

func TestDeletionMatchesItsPreview(t *testing.T) {
	f := newFixture(t)
	ctx := t.Context()
	child := f.put(t, "a", "child", nil, "")
	index := f.put(t, "a", "index", []meta.Digest{child}, "", "v1", "v2")
	sig := f.put(t, "a", "sig", nil, index)

	tag, err := f.repositories.RemoveTag(ctx, &adminv1.RemoveTagRequest{Repository: "a", Tag: "v1", Preview: true})
	if err != nil || tag.GetTag().GetDigest() != index.String() || strings.Join(tag.GetRemainingTags(), " ") != "v2" {
		t.Errorf("got %v, %v", tag, err)
	}
	preview, err := f.repositories.RemoveManifest(ctx, &adminv1.RemoveManifestRequest{Repository: "a", Digest: child.String(), Preview: true})
	if err != nil || len(preview.GetUsers()) != 1 || preview.GetUsers()[0] != index.String() {
		t.Errorf("got %v, %v", preview, err)
	}
	_, err = f.repositories.RemoveManifest(ctx, &adminv1.RemoveManifestRequest{Repository: "a", Digest: child.String()})
	wantCode(t, err, connect.CodeFailedPrecondition)
	if names := refusalOf(t, err).GetNames(); len(names) != 1 || names[0] != index.String() {
		t.Errorf("got names %v, expected the index", names)
	}
	preview, err = f.repositories.RemoveManifest(ctx, &adminv1.RemoveManifestRequest{Repository: "a", Digest: index.String(), Preview: true})
	if err != nil || len(preview.GetUsers()) != 0 || len(preview.GetManifest().GetTags()) != 2 ||
		len(preview.GetReferrers()) != 1 || preview.GetReferrers()[0] != sig.String() {
		t.Errorf("got %v, %v", preview, err)
	}
	all, err := f.repositories.ListManifests(ctx, &adminv1.ListManifestsRequest{Repository: "a"})
	if err != nil || len(all.GetManifests()) != 3 {
		t.Fatalf("after previews: got %v, %v", all, err)
	}

	if _, err := f.repositories.RemoveTag(ctx, &adminv1.RemoveTagRequest{Repository: "a", Tag: "v1", Digest: index.String()}); err != nil {
		t.Error(err)
	}
	if _, err := f.repositories.RemoveManifest(ctx, &adminv1.RemoveManifestRequest{Repository: "a", Digest: index.String()}); err != nil {
		t.Error(err)
	}
	tags, err := f.repositories.ListTags(ctx, &adminv1.ListTagsRequest{Repository: "a"})
	if err != nil || len(tags.GetTags()) != 0 {
		t.Errorf("got %v, %v", tags, err)
	}
	if _, err := f.repositories.RemoveRepository(ctx, &adminv1.RemoveRepositoryRequest{Name: "a"}); err != nil {
		t.Error(err)
	}
	_, err = f.repositories.ListTags(ctx, &adminv1.ListTagsRequest{Repository: "a"})
	wantCode(t, err, connect.CodeNotFound)
}

func TestATagThatHasMovedIsNotRemovedByItsOldDigest(t *testing.T) {
	f := newFixture(t)
	old := f.put(t, "a", "old", nil, "", "v1")
	current := f.put(t, "a", "new", nil, "", "v1")
	_, err := f.repositories.RemoveTag(t.Context(), &adminv1.RemoveTagRequest{Repository: "a", Tag: "v1", Digest: old.String()})
	wantCode(t, err, connect.CodeFailedPrecondition)
	if got := refusalOf(t, err).GetCurrent(); got != current.String() {
		t.Errorf("got current %q, expected %s", got, current)
	}
}

func refusalOf(t *testing.T, err error) *metav1.Refusal {
	t.Helper()
	var call *connect.Error
	if !asConnect(err, &call) || len(call.Details()) < 2 {
		t.Fatalf("got %v, expected a connect error with a Refusal and standard details", err)
	}
	v, err := call.Details()[0].Value()
	if err != nil {
		t.Fatal(err)
	}
	return v.(*metav1.Refusal)
}

func TestDeletionEventNamesTheCaller(t *testing.T) {
	f := newFixture(t)
	f.put(t, "a", "x", nil, "", "v1")
	if _, err := f.repositories.RemoveTag(t.Context(), &adminv1.RemoveTagRequest{Repository: "a", Tag: "v1"}); err != nil {
		t.Fatal(err)
	}
	var last meta.EventItem
	if err := f.ledger.View(t.Context(), meta.Read{}, func(v *meta.View) error {
		rows, _, err := v.Events(meta.EventCursor{}, 100)
		last = rows[len(rows)-1]
		return err
	}); err != nil {
		t.Fatal(err)
	}
	if last.GetAction() != metav1.Action_ACTION_DELETE_TAG || last.GetMethod() != "socket" || last.GetActor() != userName(os.Geteuid()) || last.GetRequestId() == "" {
		t.Errorf("got %v", last.Event)
	}
}

func TestLockIsExclusiveAndTokensIncrease(t *testing.T) {
	f := newFixture(t)
	ctx := t.Context()
	acquire := func() (*adminv1.AcquireLockResponse, error) {
		return f.locks.AcquireLock(ctx, &adminv1.AcquireLockRequest{Name: "l", Holder: "ci", Ttl: durationpb.New(time.Minute)})
	}
	first, err := acquire()
	if err != nil {
		t.Fatal(err)
	}
	_, err = acquire()
	wantCode(t, err, connect.CodeAborted)
	f.clock.Add(int64(30 * time.Second))
	if _, err := f.locks.RenewLock(ctx, &adminv1.RenewLockRequest{Name: "l", Token: first.GetToken()}); err != nil {
		t.Fatal(err)
	}
	f.clock.Add(int64(59 * time.Second))
	_, err = acquire()
	wantCode(t, err, connect.CodeAborted)
	f.clock.Add(int64(2 * time.Second))
	second, err := acquire()
	if err != nil || second.GetToken() <= first.GetToken() {
		t.Fatalf("after expiry: got %v, %v, expected a token above %d", second, err, first.GetToken())
	}
	_, err = f.locks.RenewLock(ctx, &adminv1.RenewLockRequest{Name: "l", Token: first.GetToken(), Ttl: durationpb.New(time.Minute)})
	wantCode(t, err, connect.CodeAborted)
	_, err = f.locks.ReleaseLock(ctx, &adminv1.ReleaseLockRequest{Name: "l", Token: first.GetToken()})
	wantCode(t, err, connect.CodeAborted)
	list, err := f.locks.ListLocks(ctx, &adminv1.ListLocksRequest{})
	if err != nil || len(list.GetLocks()) != 1 || list.GetLocks()[0].GetHolder() != "ci" || list.GetLocks()[0].GetExpiresIn().AsDuration() > time.Minute {
		t.Errorf("got %v, %v", list, err)
	}
	if _, err := f.locks.ReleaseLock(ctx, &adminv1.ReleaseLockRequest{Name: "l", Token: second.GetToken()}); err != nil {
		t.Error(err)
	}
	if list, err := f.locks.ListLocks(ctx, &adminv1.ListLocksRequest{}); err != nil || len(list.GetLocks()) != 0 {
		t.Errorf("got %v, %v", list, err)
	}
}

func TestInvalidInputErrorNamesTheField(t *testing.T) {
	f := newFixture(t)
	ctx := t.Context()
	long := strings.Repeat("x", 256)
	for want, call := range map[string]func() error{
		"page_size: got -1, expected 1 to 1000": func() error {
			_, err := f.repositories.ListRepositories(ctx, &adminv1.ListRepositoriesRequest{PageSize: -1})
			return err
		},
		"page_size: got 1001": func() error {
			_, err := f.locks.ListLocks(ctx, &adminv1.ListLocksRequest{PageSize: 1001})
			return err
		},
		"UPPER": func() error {
			_, err := f.repositories.ListTags(ctx, &adminv1.ListTagsRequest{Repository: "UPPER"})
			return err
		},
		"page_token": func() error {
			_, err := f.repositories.ListManifests(ctx, &adminv1.ListManifestsRequest{Repository: "a", PageToken: "x"})
			return err
		},
		"digest": func() error {
			_, err := f.repositories.RemoveManifest(ctx, &adminv1.RemoveManifestRequest{Repository: "a", Digest: "sha256:0"})
			return err
		},
		"-bad": func() error {
			_, err := f.repositories.RemoveTag(ctx, &adminv1.RemoveTagRequest{Repository: "a", Tag: "-bad"})
			return err
		},
		"name: got 0 bytes": func() error {
			_, err := f.locks.AcquireLock(ctx, &adminv1.AcquireLockRequest{Ttl: durationpb.New(time.Minute)})
			return err
		},
		"name: got 256 bytes": func() error {
			_, err := f.locks.AcquireLock(ctx, &adminv1.AcquireLockRequest{Name: long})
			return err
		},
		"expected printable text": func() error {
			_, err := f.locks.AcquireLock(ctx, &adminv1.AcquireLockRequest{Name: "a\x1b[2J", Ttl: durationpb.New(time.Minute)})
			return err
		},
		"ttl: got 0s, expected 1s to 24h": func() error {
			_, err := f.locks.AcquireLock(ctx, &adminv1.AcquireLockRequest{Name: "a"})
			return err
		},
		"ttl: got 25h": func() error {
			_, err := f.locks.AcquireLock(ctx, &adminv1.AcquireLockRequest{Name: "a", Ttl: durationpb.New(25 * time.Hour)})
			return err
		},
		"token: got 0": func() error {
			_, err := f.locks.ReleaseLock(ctx, &adminv1.ReleaseLockRequest{Name: "a"})
			return err
		},
	} {
		err := call()
		wantCode(t, err, connect.CodeInvalidArgument)
		if err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("got %q, expected it to hold %q", err, want)
		}
	}
}

func TestJSONOverHTTP(t *testing.T) {
	f := newFixture(t)
	res, err := f.http.Post("http://s/pontoon.admin.v1.StatusService/GetStatus", "application/json", strings.NewReader("{}"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = res.Body.Close() }()
	var got struct{ Node struct{ ID string } }
	if err := json.NewDecoder(res.Body).Decode(&got); err != nil || got.Node.ID != "n1" {
		t.Errorf("got status %d, %+v, %v", res.StatusCode, got, err)
	}
}

func TestRequestWithoutIdentityIsRejected(t *testing.T) {
	f := newFixture(t)
	handler, err := New(Config{Ledger: f.ledger, Members: fixedStatus{}, Membership: &f.membership, Trust: &f.membership, Collector: &f.gc, Backups: &f.backups})
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	srv := &http.Server{Handler: handler, ConnContext: ConnContext, ReadHeaderTimeout: time.Minute}
	served := make(chan error, 1)
	go func() { served <- srv.Serve(l) }()
	defer func() { _ = srv.Close(); <-served }()
	_, err = adminv1connect.NewLockServiceClient(http.DefaultClient, "http://"+l.Addr().String()).ListLocks(t.Context(), &adminv1.ListLocksRequest{})
	wantCode(t, err, connect.CodeUnauthenticated)
}

func TestOversizedRequestIsRejected(t *testing.T) {
	f := newFixture(t)
	body := bytes.NewReader(append([]byte(`{"name":"`), bytes.Repeat([]byte("x"), maxRequestBytes+1)...))
	res, err := f.http.Post("http://s/pontoon.admin.v1.LockService/AcquireLock", "application/json", body)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = res.Body.Close() }()
	if text, _ := io.ReadAll(res.Body); res.StatusCode == http.StatusOK || !strings.Contains(string(text), "resource_exhausted") {
		t.Errorf("got status %d: %s", res.StatusCode, text)
	}
}
