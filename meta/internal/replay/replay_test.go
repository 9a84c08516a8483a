package main

import (
	"bytes"
	"encoding/gob"
	"io"
	"maps"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/internal/applyhook"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func logOf(t *testing.T, commands ...string) raftLog {
	log := raftLog{source: "example"}
	for i, text := range commands {
		e := entry{uint64(i + 1), 1, &metav1.Entry{}}
		must(t, prototext.Unmarshal([]byte("format: 1 commands {"+text+"}"), e.Entry))
		log.entries = append(log.entries, e)
	}
	return log
}

// releaseWithout returns a release of version 9 that discards a field, and otherwise runs the current code.
func releaseWithout(t *testing.T, current *build, field string) *build {
	release := &build{name: "old", schema: schema{9, maps.Clone(current.Names)}}
	delete(release.Names, protoreflect.FullName("pontoon.meta.v1."+field))
	release.apply = func(req request) (response, error) {
		req.Entries = slices.Clone(req.Entries)
		for i, encoded := range req.Entries {
			e, err := decodeEntry(encoded.Index, encoded.Term, encoded.Data)
			must(t, err)
			strip(e.Entry, release.newerOptions())
			req.Entries[i].Data, err = proto.Marshal(e.Entry)
			must(t, err)
		}
		return current.apply(req)
	}
	return release
}

func TestEachCheckCanFail(t *testing.T) {
	program := filepath.Join(t.TempDir(), "applylog")
	out, err := exec.CommandContext(t.Context(), "go", "build", "-o", program, "../applylog").CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	current, err := openBuild(t.Context(), "current", program)
	must(t, err)
	defer func() { must(t, current.close()) }()
	log := logOf(t, `init_cluster {cluster_id: "c" epoch: "e" incarnation: 1 version: 11}`,
		`open_term {term: 1 node_id: "n1" settings {`+prototext.Format(meta.DefaultSettings())+`}}`,
		`put_remote {remote {name: "up" url: "https://up.example.com"}}`, `resume_webhooks {}`,
		`set_proxy {proxy {repositories: "hub/**" remote: "up" allow: "**"}}`, `delete_tag {repository: "a" tag: "t"}`)
	for _, test := range []struct{ name, field, excuses, want string }{
		{"ignored field", "InitCluster.scrub", "", ""},
		{"different hash", "OpenTerm.node_id", "", "differs at index 2"},
		{"different row", "OpenTerm.node_id", "", "row 0x"},
		{"different result", "DeleteTag.tag", "", "differs at index 6"},
		{"field that no log sets", "Proxy.min_age", "", "Proxy.min_age changes the outcome"},
		{"field of rejected commands", "DeleteTag.seen", "", "no command with DeleteTag.seen was accepted"},
		{"enum value of no command", "ACTION_SET_MEMBER", "", "no command with Event.action=ACTION_SET_MEMBER was accepted"},
		{"valid excuse", "Proxy.min_age", "# Reason.\nold Proxy.min_age\n", ""},
		{"excuse by a newer command", "Proxy.min_age", "old Proxy.min_age needs create_project", ""},
		{"excuse by an older command", "Proxy.min_age", "old Proxy.min_age needs set_proxy", "set_proxy is not a command that needs"},
		{"excuse without a gate", "InitCluster.scrub", "old InitCluster.scrub", "lets a node propose it"},
		{"excuse without a difference", "ResumeWebhooks.life", "old ResumeWebhooks.life", "stale: the builds agree"},
		{"excuse without a field", "InitCluster.scrub", "old Proxy.remote", "stale: it is not a newer field"},
	} {
		for _, brief := range []bool{false, true} {
			checkers, err := newCheckers(io.Discard, current, []*build{releaseWithout(t, current, test.field)}, test.excuses)
			must(t, err)
			c := checkers[0]
			c.brief = brief
			results, err := c.checkLogs("example", []raftLog{log}, 9)
			must(t, err)
			must(t, c.checkOptions(results))
			if got := strings.Join(c.failures, "\n"); !strings.Contains(got, test.want) || (test.want == "" && got != "") {
				t.Errorf("%s, brief=%t: got %q, want %q", test.name, brief, got, test.want)
			}
		}
	}

	c := &checker{pair: pair{current, current}, out: io.Discard}
	uninitialized, err := c.checkLogs("example", []raftLog{{entries: log.entries[1:]}}, 9)
	must(t, err)
	c.checkKinds(uninitialized)
	if len(c.failures) != 2 || !strings.Contains(c.failures[0], "only 0 of 5") || !strings.Contains(c.failures[1], "set_proxy") {
		t.Errorf("a log of rejected commands: got %q", c.failures)
	}
}

func TestInterleavedEntriesAreLinkedByHash(t *testing.T) {
	var file bytes.Buffer
	encoder := gob.NewEncoder(&file)
	// Two nodes apply 1 and 2, a third state forks after 1, and a fourth has an unknown origin.
	for _, hashes := range [][2]byte{{0, 1}, {0, 1}, {1, 2}, {1, 3}, {8, 9}, {2, 4}, {1, 2}} {
		e := applyhook.Entry{Index: uint64(hashes[1])}
		e.Before[0], e.After[0] = hashes[0], hashes[1]
		var err error
		e.Data, err = proto.Marshal(&metav1.Entry{WallTime: int64(e.Index)})
		must(t, err)
		must(t, encoder.Encode(e))
	}
	logs, err := parseRecording(&file)
	must(t, err)
	hasIndexes := func(log []entry, want []uint64) bool {
		return slices.EqualFunc(log, want, func(e entry, index uint64) bool { return e.index == index })
	}
	if !slices.EqualFunc(logs, [][]uint64{{1, 3}, {1, 2, 4}}, hasIndexes) {
		t.Errorf("got %v", logs)
	}
}
