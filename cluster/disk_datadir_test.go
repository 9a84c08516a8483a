package cluster

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/disk"
)

// startStandalone starts a node without a network.
func startStandalone(t testing.TB) *testNode {
	t.Helper()
	cfg := testConfig(t, nil)
	cfg.Listen, cfg.GossipListen, cfg.Secrets = "", "", nil
	n := start(t, cfg)
	awaitVoters(t, []*testNode{n})
	return n
}

// awaitErrTaken waits until the node stops with ErrTaken and returns the error text. It closes the node and ignores
// errors about missing files.
func awaitErrTaken(t testing.TB, n *testNode) string {
	t.Helper()
	select {
	case <-n.ended:
	case <-time.After(time.Minute):
		t.Fatal("the node does not end")
	}
	_ = n.Close()
	n.cfg.DataDir = ""
	if !errors.Is(n.err, ErrTaken) || !strings.Contains(n.err.Error(), dataOf(n)) {
		t.Fatalf("it ended with %v", n.err)
	}
	return n.err.Error()
}

// TestANodeEndsWhenItsDataDirectoryIsTakenAway verifies that a node stops with an explanation when its data directory is removed
// or replaced, and that it cannot restart under its old ID without its log.
func TestANodeEndsWhenItsDataDirectoryIsTakenAway(t *testing.T) {
	t.Parallel()
	const again, fresh = "again", "fresh" // the next start yields the same node or a new one; any other value is the expected error text
	for name, c := range map[string]struct {
		harm func(dir string) error
		want string
		next string
	}{
		"removed": {os.RemoveAll, "creates a new node", fresh},
		"emptied": {func(dir string) error { return errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o700)) }, "creates a new node", fresh},
		"moved":   {func(dir string) error { return os.Rename(dir, dir+".old") }, "put it back", fresh},
		"replaced by a copy": {func(dir string) error {
			return errors.Join(os.CopyFS(dir+".copy", os.DirFS(dir)), os.Rename(dir, dir+".old"), os.Rename(dir+".copy", dir))
		}, "let the node join as a new node", "took the place of its data directory"},
		"its files replaced": {func(dir string) error {
			return errors.Join(os.CopyFS(dir+".copy", os.DirFS(dir)), os.RemoveAll(filepath.Join(dir, "raft")), os.Rename(filepath.Join(dir+".copy", "raft"), filepath.Join(dir, "raft")))
		}, "let the node join as a new node", "took the place of its data directory"},
		"the log removed":         {func(dir string) error { return os.Remove(filepath.Join(dir, "raft", "log.db")) }, "raft/log.db", "log was lost"},
		"the log's tail removed":  {func(dir string) error { return os.Remove(filepath.Join(dir, "raft", "log.tail")) }, "raft/log.tail", again},
		"the state removed":       {func(dir string) error { return os.RemoveAll(filepath.Join(dir, "state")) }, "state", again},
		"the identity removed":    {func(dir string) error { return os.Remove(filepath.Join(dir, "node.json")) }, "node.json", "node.json is missing"},
		"the lock's file removed": {func(dir string) error { return os.Remove(filepath.Join(dir, "LOCK")) }, "LOCK", again},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simulated(t, func(t testing.TB) {
				n := startStandalone(t)
				cfg := n.cfg
				if err := c.harm(cfg.DataDir); err != nil {
					t.Fatal(err)
				}
				if says := awaitErrTaken(t, n); !strings.Contains(says, c.want) {
					t.Errorf("it says %q, want %q", says, c.want)
				}
				if errors.Is(n.err, ErrOnly) != (c.next == fresh) {
					t.Errorf("whether nothing should start it: %v", n.err)
				}
				next, err := tryStart(t, cfg)
				if c.next != again && c.next != fresh {
					if err == nil || !strings.Contains(err.Error(), c.next) || !strings.Contains(err.Error(), "empty the") {
						t.Errorf("the next start says %v, want %q", err, c.next)
					}
					return
				}
				if err != nil {
					t.Fatal(err)
				}
				if (next.ID() == n.ID()) != (c.next == again) {
					t.Errorf("the next start is node %s, this one was %s", next.ID(), n.ID())
				}
				awaitVoters(t, []*testNode{next})
			})
		})
	}
}

// TestTransientDataDirProblemIsTolerated verifies that a node keeps running if its directory is back by the next check, or if the
// directory cannot be inspected.
func TestTransientDataDirProblemIsTolerated(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		n := startStandalone(t)
		dir := dataOf(n)
		if n.dirWatch.missing() != "" {
			t.Fatal("something is missing at first")
		}
		if err := errors.Join(os.Rename(dir, dir+".away"), os.Rename(dir+".away", dir)); err != nil {
			t.Fatal(err)
		}
		<-time.After(3 * n.Node.cfg.scaleInterval(dataDirInterval))
		select {
		case <-n.ended:
			t.Fatalf("the node stopped: %v", n.err)
		default:
		}
		if err := n.Ready(t.Context()); err != nil {
			t.Fatal(err)
		}
		loop := filepath.Join(t.TempDir(), "loop")
		if err := os.Symlink(loop, loop); err != nil { // a symlink loop makes stat fail even for root
			t.Fatal(err)
		}
		unseen := &dataDirWatch{cfg: &n.Node.cfg, stores: n.stores, dir: &directory{path: loop, lock: n.dir.lock}}
		if what := unseen.missing(); what != "" {
			t.Errorf("what cannot be seen is said to be missing: %s", what)
		}
	})
}

// TestALeaderWithoutItsDirectoryHandsOver verifies that the leader transfers leadership before it stops, and then rejoins as a
// new node that replaces the old voter.
func TestALeaderWithoutItsDirectoryHandsOver(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes := trio(t)
		leader, followers := leaderOf(t, nodes)
		cfg, term := leader.cfg, leader.raft.current().CurrentTerm()
		if err := os.RemoveAll(cfg.DataDir); err != nil {
			t.Fatal(err)
		}
		awaitErrTaken(t, leader)
		if errors.Is(leader.err, ErrOnly) {
			t.Errorf("two others know the state: %v", leader.err)
		}
		next, _ := leaderOf(t, followers)
		if now := next.raft.current().CurrentTerm(); now != term+1 {
			t.Logf("term %d after %d: it was not the first election", now, term)
		}
		_, gossip := next.Addresses()
		cfg.Join, cfg.Listen, cfg.GossipListen, cfg.Dial = []string{gossip}, "127.0.0.1:0", "127.0.0.1:0", nil
		back := start(t, cfg)
		eventually(t, "it is ready", func() error { return back.Ready(t.Context()) })
		if config, _ := back.roster.committedConfiguration(); !slices.Contains(voters(config), back.id) || slices.Contains(voters(config), leader.id) || len(voters(config)) != 3 {
			t.Errorf("the voters are %v", voters(config))
		}
	})
}

// TestEmptyFilesAreIgnoredOnlyOnFirstStart verifies that empty files, which a power cut can leave, are ignored on a first start.
// For a member they mean data loss, and the error says what to do.
func TestEmptyFilesAreIgnoredOnlyOnFirstStart(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		empty := func(t testing.TB, dir string, names ...string) {
			t.Helper()
			for _, name := range names {
				path := filepath.Join(dir, name)
				if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, nil, 0o600)); err != nil {
					t.Fatal(err)
				}
			}
		}
		cfg := testConfig(t, nil)
		cfg.Listen, cfg.GossipListen, cfg.Secrets = "", "", nil
		empty(t, cfg.DataDir, "node.json", "raft/log.db")
		n := start(t, cfg)
		awaitVoters(t, []*testNode{n})
		n.halt(t)
		for _, c := range []struct{ name, content, want string }{
			{"raft/log.db", "", "its log was lost"},
			{"raft/log.db", strings.Repeat("\x00", 32<<10), "is damaged"},
			{"node.json", "", "node.json is missing or empty"},
			{"node.json", `{"format": 1, "node_`, "the file is damaged"},
		} {
			path := filepath.Join(cfg.DataDir, c.name)
			whole, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(path, []byte(c.content), 0o600); err != nil {
				t.Fatal(err)
			}
			if _, err := tryStart(t, cfg); err == nil || !strings.Contains(err.Error(), c.want) || !strings.Contains(err.Error(), disk.StartAnew) {
				t.Errorf("%s with %d bytes: %v", c.name, len(c.content), err)
			}
			if err := os.WriteFile(path, whole, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		// peers.json only speeds up discovery, so damage to it is harmless.
		if err := os.WriteFile(filepath.Join(cfg.DataDir, "peers.json"), []byte(`{"`), 0o600); err != nil {
			t.Fatal(err)
		}
		awaitVoters(t, []*testNode{start(t, cfg)})
	})
}
