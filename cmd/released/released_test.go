package main_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/blobs/cache"
	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/adopted"
	"github.com/pontoon-registry/pontoon/cmd/access"
	"github.com/pontoon-registry/pontoon/cmd/adopt"
	"github.com/pontoon-registry/pontoon/cmd/audit"
	"github.com/pontoon-registry/pontoon/cmd/browse"
	"github.com/pontoon-registry/pontoon/cmd/caching"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/doctor"
	"github.com/pontoon-registry/pontoon/cmd/due"
	"github.com/pontoon-registry/pontoon/cmd/events"
	"github.com/pontoon-registry/pontoon/cmd/importer"
	"github.com/pontoon-registry/pontoon/cmd/lifecycle"
	"github.com/pontoon-registry/pontoon/cmd/login"
	"github.com/pontoon-registry/pontoon/cmd/mirror"
	"github.com/pontoon-registry/pontoon/cmd/pod"
	"github.com/pontoon-registry/pontoon/cmd/proxying"
	"github.com/pontoon-registry/pontoon/cmd/remote"
	"github.com/pontoon-registry/pontoon/cmd/remotes"
	"github.com/pontoon-registry/pontoon/cmd/setup"
	"github.com/pontoon-registry/pontoon/cmd/stores"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/cmd/verdict"
	"github.com/pontoon-registry/pontoon/cmd/webhook"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// embedder is a program that builds its commands with the deprecated packages. It logs the calls to the node and to its own
// functions.
type embedder struct{ log strings.Builder }

// ServeHTTP responds to a unary call with an empty message.
func (e *embedder) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	fmt.Fprintln(&e.log, r.URL.Path)
	w.Header().Set("Content-Type", "application/proto")
	w.WriteHeader(http.StatusOK)
}

func (e *embedder) client() *http.Client { return &http.Client{Transport: remotetest.Transport(e)} }

func dialer[C any](e *embedder, newClient func(connect.HTTPClient, string, ...connect.ClientOption) C) func(context.Context) (C, error) {
	return func(context.Context) (C, error) { return newClient(e.client(), remotetest.URL), nil }
}

func (e *embedder) frame() verb.Frame {
	return verb.Frame{
		CallTime: time.Minute,
		Show:     func(_ proto.Message, text func(io.Writer)) error { text(&e.log); return nil },
		Columns:  func(w io.Writer, head string, _ [][]string) { fmt.Fprintf(w, "own table: %s\n", head) },
		When:     func(*timestamppb.Timestamp) string { return "own time" },
		Confirm:  func(*cobra.Command, string) error { return errors.New("own prompt") },
		Usage: func(_ *cobra.Command, format string, args ...any) error {
			return fmt.Errorf("own usage: "+format, args...)
		},
	}
}

// idleNode reports an empty status.
type idleNode struct{ pod.Node }

func (idleNode) GetStatus(context.Context, *adminv1.GetStatusRequest) (*adminv1.GetStatusResponse, error) {
	return &adminv1.GetStatusResponse{}, nil
}

func (e *embedder) root() *cobra.Command {
	f, no := e.frame(), func() bool { return false }
	root := &cobra.Command{SilenceErrors: true, SilenceUsage: true}
	root.PersistentFlags().String("registry-ca", "", "")
	root.SetOut(&e.log)
	root.SetErr(&e.log)
	images := browse.Program{Frame: f, Dial: func(context.Context) (browse.Client, error) {
		return browse.Client{
			Repositories: adminv1connect.NewRepositoryServiceClient(e.client(), remotetest.URL),
			Browse:       adminv1connect.NewBrowseServiceClient(e.client(), remotetest.URL),
		}, nil
	}}
	history := lifecycle.Program{Frame: f, JSON: no, Dial: func(context.Context) (*lifecycle.Client, error) {
		return lifecycle.NewClient(e.client(), remotetest.URL), nil
	}}
	registries := remotes.Program{Frame: f, Dial: func(context.Context) (*remotes.Client, error) {
		return remotes.NewClient(e.client(), remotetest.URL), nil
	}}
	fate := history.Fate()
	remove := &cobra.Command{Use: "remove", RunE: func(*cobra.Command, []string) error {
		fate.Describe(&e.log, &adminv1.RemoveTagResponse{HeldUntil: timestamppb.Now()}, "undo")
		return nil
	}}
	fate.Flag(remove)
	history.ManyTags(remove, func() verb.Consent { return verb.Consent{} })
	for name, commands := range map[string][]*cobra.Command{
		"tag":      {images.TagList(), history.TagHistory(), history.TagRestore(), remove},
		"repo":     {images.RepoList(), history.RepoRestore()},
		"manifest": {images.ManifestShow(), history.ManifestRestore()},
	} {
		parent := &cobra.Command{Use: name}
		parent.AddCommand(commands...)
		root.AddCommand(parent)
	}
	root.AddCommand(history.Verbs()...)
	root.AddCommand(access.Verbs(access.Program{Frame: f, Dial: dialer(e, adminv1connect.NewAccessServiceClient), No: errors.New("own no")})...)
	root.AddCommand(stores.Verbs(stores.Program{Frame: f, Dial: dialer(e, adminv1connect.NewOldStoreServiceClient)})...)
	root.AddCommand(login.Verbs(login.Program{Frame: f, JSON: no})...)
	root.AddCommand(importer.Verbs(importer.Program{
		Frame: f, JSON: no, Registry: func() remote.Config { return remote.Config{} },
		Progress: func() (func(string), func()) { return func(string) {}, func() {} },
		Socket: func(context.Context) (func(context.Context) (net.Conn, error), error) {
			return nil, errors.New("own socket")
		},
	})...)
	root.AddCommand(images.Project(), registries.Verb(), registries.Resume(),
		adopt.Verb(adopt.Program{Frame: f, Dial: dialer(e, adminv1connect.NewAdoptServiceClient)}),
		audit.Verb(audit.Program{Dial: dialer(e, adminv1connect.NewAuditServiceClient), CallTime: f.CallTime, JSON: no, Show: f.Show, Usage: f.Usage}),
		events.Verb(events.Program{Frame: f, JSON: no, Dial: dialer(e, adminv1connect.NewFeedServiceClient)}),
		mirror.Verb(mirror.Program{Frame: f, Dial: dialer(e, adminv1connect.NewMirrorServiceClient)}),
		proxying.Verb(proxying.Program{Frame: f, Dial: dialer(e, adminv1connect.NewProxyServiceClient)}),
		webhook.Verb(webhook.Program{Frame: f, Dial: dialer(e, adminv1connect.NewWebhookServiceClient)}),
		verdict.Verb(verdict.Program{Frame: f, Dial: dialer(e, adminv1connect.NewVerdictServiceClient), Unmet: errors.New("own unmet")}),
		setup.Verb(setup.Program{Usage: f.Usage, JSON: no}),
		pod.Verb(pod.Program{Usage: f.Usage, Getenv: func(string) string { return "" }, Dial: func(context.Context) (pod.Node, error) {
			fmt.Fprintln(&e.log, "own node")
			return idleNode{}, nil
		}}),
		doctor.Verb(doctor.Program{
			Show: f.Show, Columns: f.Columns, Remote: func() bool { return true },
			Dial: func(context.Context) (adminv1connect.DoctorServiceClient, adminv1connect.StatusServiceClient, error) {
				return adminv1connect.NewDoctorServiceClient(e.client(), remotetest.URL), nil, nil
			},
		}),
	)
	return root
}

func TestReleasedCommandsUseTheCallersFunctions(t *testing.T) {
	for line, want := range map[string]string{
		"access check pull a": "own no", "robot list": "own table: ROBOT", "token list --user=": "own usage: --user is empty",
		"user enable a b": "own usage: got 2 arguments", "adopt old": "AdoptService/Adopt", "audit keep": "the audit log is kept",
		"project list": "own table: PROJECT", "repo list": "own table: REPOSITORY", "tag list a": "own table: TAG",
		"manifest show a:b": "DescribeImage", "events": "WatchEvents", "quota list": "own table: PROJECT", "tag history a:b": "own table: INDEX",
		"repo restore a --yes": "HistoryService/Restore", "tag remove a:b": "until own time", "tag remove a:b --for-ever": "does not support",
		"tag remove a:*": "PlanRetention", "mirror remove m": "own prompt", "proxy list": "own table: CACHE", "remote list": "own table: NAME",
		"resume": "not paused", "webhook list": "own table: NAME", "verdict explain a:b": "own unmet", "status": "no store has been imported",
		"login r.test --robot ci": "own usage: --robot needs", "setup --dir " + t.TempDir(): "own usage: missing", "layout .": "own socket",
		"prestop set --wait 0s": "own node", "doctor": "own table: LEVEL",
	} {
		e := &embedder{}
		root := e.root()
		root.SetArgs(strings.Fields(line))
		root.SetIn(strings.NewReader(""))
		err := root.ExecuteContext(t.Context())
		if got := fmt.Sprint(&e.log, err); !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
}

func TestReleasedAccessFileFunctionsAreInverse(t *testing.T) {
	file, err := access.Parse("f", []byte("groups: {devs: [user:ann]}\n"))
	if err != nil {
		t.Fatal(err)
	}
	if text, err := access.Format(file.Policy, false); err != nil || !strings.Contains(string(text), "user:ann") {
		t.Errorf("got %q, %v", text, err)
	}
}

func TestReleasedTasksReportsATaskThatNeverRan(t *testing.T) {
	store, err := kv.OpenMemory()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = store.Close() }()
	ledger, err := meta.NewSolo(store, func() int64 { return time.Now().UnixNano() })
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = ledger.Close() }()
	c := &config.Config{GC: config.GCConfig{Enabled: true, Schedule: "0 3 * * *"}}
	if got := due.Tasks(c, ledger, time.Now()); !got["gc"] || got["backup"] {
		t.Errorf("got %v, want only gc to be due", got)
	}
}

func TestReleasedOpenAndJoinReturnTheStores(t *testing.T) {
	old := config.OldStoreConfig{Name: "old"}
	old.Storage.Filesystem.RootDirectory = t.TempDir()
	opened, err := stores.Open(t.Context(), []config.OldStoreConfig{old}, stores.Own{}, func(string) stores.Watcher { return nil })
	if err != nil || len(opened.Stores) != 1 {
		t.Fatalf("got %v, %v", opened, err)
	}
	defer func() { _ = opened.Close() }()
	settings := &metav1.Settings{Grace: 1, UploadLifetime: 1}
	node, err := cluster.Open(t.Context(), cluster.Config{DataDir: t.TempDir(), Name: "a", Settings: settings, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = node.Close() }()
	joined := stores.Join(adopted.Config{Ledger: node, Stores: opened.Stores, Log: slog.New(slog.DiscardHandler)}, node)
	if _, err := joined.Source("old"); err != nil {
		t.Error(err)
	}
}

func TestReleasedNewReturnsACache(t *testing.T) {
	settings := &metav1.Settings{Grace: 1, UploadLifetime: 1}
	node, err := cluster.Open(t.Context(), cluster.Config{DataDir: t.TempDir(), Name: "a", Settings: settings, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = node.Close() }()
	if c, err := caching.New(cache.Config{Dir: t.TempDir()}, node, caching.Layers{Ledger: node}); c == nil || err != nil {
		t.Errorf("got %v, %v", c, err)
	}
}
