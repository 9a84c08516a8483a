package e2e

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// TestInjectedFaultActions verifies every action and setting of the fault injection API.
func TestInjectedFaultActions(t *testing.T) {
	t.Parallel()
	a := newFaultNode(t, "backup:\n  enabled: false\n")
	for _, step := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"a failure before is none after", a.fails},
		{"a failure after loses the answer alone", a.checkLostResponse},
		{"a rule acts on what it matches", a.matches},
		{"a sleep takes its time", a.sleeps},
		{"nonsense is refused", a.checkInvalidRules},
		{"the clock", a.clock},
		{"the free space", a.space},
		{"a slow disk", a.slowDisk},
		{"a disk that hangs ends the process", a.hangingDisk},
		{"a node that hangs while it stops", a.checkShutdownWhileBlocked},
		{"an exit at a point", a.exits},
		{"a term that is opened", a.checkUnreadyUntilTermOpens},
	} {
		t.Run(step.name, func(t *testing.T) {
			step.run(t)
			if err := a.p.Reset(context.Background()); err != nil {
				t.Error(err)
			}
		})
	}
}

// status pushes a blob and returns the status of the final request.
func (a *faultNode) status(ctx context.Context, content []byte) (int, error) {
	r := a.registry()
	location, err := r.OpenUpload(ctx, faultRepo)
	if err != nil {
		return 0, err
	}
	answer, err := r.Do(ctx, http.MethodPut, harness.WithQuery(location, "digest="+harness.DigestOf(content)), nil, strings.NewReader(string(content)))
	return answer.Status, err
}

// arm installs a fault rule on the node, or fails the test.
func (a *faultNode) arm(t *testing.T, r harness.FaultRule) *harness.ArmedRule {
	t.Helper()
	made, err := a.p.Arm(t.Context(), r)
	if err != nil {
		t.Fatal(err)
	}
	return made
}

func (a *faultNode) fails(t *testing.T) {
	rule := a.arm(t, harness.FaultRule{Point: "store.finish.before", Action: "fail", Skip: 1, Times: 2})
	var got []int
	for range 4 {
		status, err := a.status(t.Context(), a.content(100))
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, status)
	}
	if fmt.Sprint(got) != "[201 503 503 201]" {
		t.Errorf("skip 1, times 2: got the responses %v", got)
	}
	if seen, err := rule.Release(t.Context()); err != nil || seen.Hits != 4 || seen.Acted != 2 || seen.Held != 0 {
		t.Errorf("the rule's status is %+v, %v", seen, err)
	}
}

func (a *faultNode) checkLostResponse(t *testing.T) {
	content := a.content(100)
	a.arm(t, harness.FaultRule{Point: "ledger.propose.after", Match: "CommitUpload", Action: "fail", Times: 1})
	status, err := a.status(t.Context(), content)
	if err != nil || status < 500 {
		t.Errorf("a push whose response was lost: %d, %v", status, err)
	}
	if _, err := a.registry().Expect(t.Context(), http.StatusOK, http.MethodHead, "/v2/"+faultRepo+"/blobs/"+harness.DigestOf(content), nil, nil); err != nil {
		t.Errorf("the push should have been applied: %v", err)
	}
}

func (a *faultNode) matches(t *testing.T) {
	one, other := a.content(100), a.content(100)
	rule := a.arm(t, harness.FaultRule{Point: "ledger.propose.*", Match: harness.DigestOf(one), Action: "fail"})
	for content, want := range map[string]bool{string(one): false, string(other): true} {
		if status, err := a.status(t.Context(), []byte(content)); err != nil || (status == http.StatusCreated) != want {
			t.Errorf("%s: %d, %v", harness.DigestOf([]byte(content)), status, err)
		}
	}
	seen, err := rule.Release(t.Context())
	if err != nil || seen.Acted != seen.Hits || !strings.Contains(seen.At, "CommitUpload") || !strings.Contains(seen.At, harness.DigestOf(one)) {
		t.Errorf("the rule's status is %+v, %v", seen, err)
	}
}

func (a *faultNode) sleeps(t *testing.T) {
	const d = 300 * time.Millisecond
	a.arm(t, harness.FaultRule{Point: "store.finish.after", Action: "sleep", For: d.String()})
	began := time.Now()
	if err := a.push(t.Context()); err != nil || time.Since(began) < d {
		t.Errorf("it took %v: %v", time.Since(began), err)
	}
}

func (a *faultNode) checkInvalidRules(t *testing.T) {
	for _, r := range []harness.FaultRule{{Action: "fail"}, {Point: "x"}, {Point: "x", Action: "explode"}, {Point: "x", Action: "sleep"},
		{Point: "x", Action: "sleep", For: "1h"}, {Point: "x", Action: "fail", Error: "none of them"}, {Point: "x", Action: "fail", Skip: -1}} {
		if _, err := a.p.Arm(t.Context(), r); err == nil || !strings.Contains(err.Error(), "responded with 400: rule: ") {
			t.Errorf("%+v: %v", r, err)
		}
	}
	if err := a.p.Call(t.Context(), http.MethodPut, "/", map[string]int{"clocks": 1}, nil); err == nil || !strings.Contains(err.Error(), "unknown field") {
		t.Errorf("an unknown field: %v", err)
	}
	if err := a.p.SetDiskFaults(t.Context(), map[string]harness.DiskFault{"floppy": {}}); err == nil {
		t.Error("an unknown disk was accepted")
	}
	for _, addr := range []string{"0.0.0.0:1", "192.0.2.1:1", "localhost:1", "127.0.0.1"} {
		cmd := exec.CommandContext(t.Context(), harness.FaultsBinary(t), "serve", a.n.ConfigFile)
		cmd.Env = append(os.Environ(), "PONTOON_FAULTS="+addr)
		if out, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(out), "must be a loopback address") {
			t.Errorf("%s: %v: %s", addr, err, out)
		}
	}
}

// signedAt returns the timestamp of a URL that the node presigned.
func (a *faultNode) signedAt(ctx context.Context, digest string) (time.Time, error) {
	r := a.registry()
	r.HTTP.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	answer, err := r.Expect(ctx, http.StatusTemporaryRedirect, http.MethodGet, "/v2/"+faultRepo+"/blobs/"+digest, nil, nil)
	if err != nil {
		return time.Time{}, err
	}
	u, err := url.Parse(answer.Header.Get("Location"))
	if err != nil {
		return time.Time{}, err
	}
	return time.Parse("20060102T150405Z", u.Query().Get("X-Amz-Date"))
}

var cycleEnded = regexp.MustCompile(`"ended":\s*"([^"]+)"`)

// clock moves the node's clock five days ahead, beyond every retention period for unreferenced data. Log entries and
// presigned URLs must use the new time, store requests must still succeed, and nothing may expire because of the jump.
func (a *faultNode) clock(t *testing.T) {
	const ahead = 5 * 24 * time.Hour
	content := a.content(100)
	if err := a.registry().PushBlob(t.Context(), faultRepo, content); err != nil {
		t.Fatal(err)
	}
	upload, location, err := a.beginMultipartUpload(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := a.p.SetClockOffset(t.Context(), ahead-time.Hour); err != nil {
		t.Fatal(err)
	}
	if err := a.p.Call(t.Context(), http.MethodPut, "/clock", map[string]string{"jump": "1h"}, nil); err != nil {
		t.Fatal(err)
	}
	isAhead := func(what string, at time.Time, err error) {
		if off := time.Until(at); err != nil || off < ahead-time.Minute || off > ahead+time.Minute {
			t.Errorf("%s has the time %v: %v", what, at, err)
		}
	}
	signed, err := a.signedAt(t.Context(), harness.DigestOf(content))
	isAhead("a signature", signed, err)
	if err := a.push(t.Context()); err != nil {
		t.Errorf("a push with a clock that is ahead: %v", err)
	}
	out, err := a.n.CLI("gc", "run", "--wait", "--output", "json")
	if found := cycleEnded.FindStringSubmatch(out); found == nil {
		t.Errorf("no end of a cycle in %s: %v", out, err)
	} else {
		at, err := time.Parse(time.RFC3339Nano, found[1])
		isAhead("an entry", at, err)
	}
	if _, err := a.n.CLI("gc", "run", "--wait"); err != nil { // a second cycle would delete what the first marked
		t.Error(err)
	}
	body := harness.Manifest{MediaType: harness.MediaManifest, ArtifactType: "chaos/points", Config: new(harness.Describe(harness.MediaConfig, content))}.Encode()
	if err := a.registry().PutManifest(t.Context(), faultRepo, "clock", harness.MediaManifest, body); err != nil {
		t.Errorf("a layer pushed before the clock jump has expired: %v", err)
	}
	if held, err := harness.Digests(t.Context(), a.bucket); err != nil || held[harness.DigestOf(content)] != 1 {
		t.Errorf("the bucket has %d copies of the layer: %v", held[harness.DigestOf(content)], err)
	}
	if size, err := upload.UploadOffset(t.Context(), location); err != nil || size < 9<<20 {
		t.Errorf("an upload started before the clock jump has %d bytes: %v", size, err)
	}
}

// unready waits until the node reports that it is not ready for the given reason.
func (a *faultNode) unready(t *testing.T, why string) {
	t.Helper()
	harness.Eventually(t, 30*time.Second, a.n.Name+" to be unready", func() error {
		_, err := harness.HTTPGet("http://"+a.n.DebugAddr+"/readyz", time.Second)
		switch {
		case err == nil:
			return errors.New("it is ready")
		case !strings.Contains(err.Error(), why):
			return err
		}
		return nil
	})
}

func (a *faultNode) space(t *testing.T) {
	if err := a.p.SetFreeSpace(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	a.unready(t, "disk full")
	if err := a.p.SetFreeSpace(t.Context(), -1); err != nil {
		t.Fatal(err)
	}
	a.n.WaitReady()
}

func (a *faultNode) slowDisk(t *testing.T) {
	const d = 150 * time.Millisecond
	for _, name := range []string{"log", "state"} {
		if err := a.p.SetDiskFaults(t.Context(), map[string]harness.DiskFault{name: {Delay: d.String()}}); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		if err := a.push(t.Context()); err != nil || time.Since(began) < d { // a push is at least one command
			t.Errorf("%s: it took %v: %v", name, time.Since(began), err)
		}
	}
}

// expectExitAndRestart waits for the node to exit with the given code, and restarts it.
func (a *faultNode) expectExitAndRestart(t *testing.T, code int) {
	t.Helper()
	var exit *exec.ExitError
	if err := a.n.Proc.WaitExit(time.Minute); !errors.As(err, &exit) || exit.ExitCode() != code {
		t.Errorf("the node exited with %v, expected code %d", err, code)
	}
	a.n.Start()
	a.n.WaitReady()
}

func (a *faultNode) hangingDisk(t *testing.T) {
	a.n.Proc.AllowExit()
	if err := a.p.SetDiskFaults(t.Context(), map[string]harness.DiskFault{"log": {Hang: true}}); err != nil {
		t.Fatal(err)
	}
	var push sync.WaitGroup
	push.Go(func() { _, _ = a.status(context.Background(), []byte("hangs")) }) // fails when the process exits
	a.expectExitAndRestart(t, 70)
	push.Wait()
}

// checkShutdownWhileBlocked makes the Raft log fail, which shuts the node down, while the state machine is blocked. The listeners
// must still close.
func (a *faultNode) checkShutdownWhileBlocked(t *testing.T) {
	a.n.Proc.AllowExit()
	held := a.arm(t, harness.FaultRule{Point: "state.apply.before", Action: "pause", Times: 1})
	var pushes sync.WaitGroup
	push := func() { // fails when the node stops. A single POST proposes without waiting for the blocked state.
		const content = "hangs"
		_, _ = a.registry().Do(context.Background(), http.MethodPost, "/v2/"+faultRepo+"/blobs/uploads/?digest="+harness.DigestOf([]byte(content)), nil, strings.NewReader(content))
	}
	pushes.Go(push)
	if err := held.WaitTriggered(t.Context(), 10*time.Second); err != nil {
		t.Fatal(err)
	}
	failing := a.arm(t, harness.FaultRule{Point: "log.store.before", Action: "fail"})
	pushes.Go(push)
	if err := failing.WaitTriggered(t.Context(), 10*time.Second); err != nil {
		t.Fatal(err)
	}
	harness.Eventually(t, 30*time.Second, "the door to be closed", func() error {
		conn, err := net.DialTimeout("tcp", a.n.Addr, time.Second)
		if err != nil {
			return nil
		}
		return errors.Join(errors.New("it is open"), conn.Close())
	})
	if a.n.Proc.Exited() {
		t.Error("the node exited while its state disk hung, so the test proves nothing")
	}
	if _, err := held.Release(t.Context()); err != nil {
		t.Fatal(err)
	}
	a.expectExitAndRestart(t, 1)
	pushes.Wait()
}

func (a *faultNode) exits(t *testing.T) {
	content := a.content(100)
	a.n.Proc.AllowExit()
	a.arm(t, harness.FaultRule{Point: "log.store.after", Match: harness.DigestOf(content), Action: "exit"})
	if status, err := a.status(t.Context(), content); err == nil {
		t.Errorf("a push to a process that exited: %d", status)
	}
	a.expectExitAndRestart(t, 86)
	if err := a.registry().PullBlob(t.Context(), faultRepo, harness.DigestOf(content)); err != nil {
		t.Errorf("read the write that was in the log when the process exited: %v", err)
	}
}

// checkUnreadyUntilTermOpens verifies, with a rule that is active from startup, that a node is not ready until its term is
// opened.
func (a *faultNode) checkUnreadyUntilTermOpens(t *testing.T) {
	if err := a.n.Proc.Terminate(30 * time.Second); err != nil {
		t.Fatal(err)
	}
	a.n.Env = append(a.n.Env, `PONTOON_FAULTS_SET={"rules":[{"point":"node.step","match":"term is opened","action":"pause"}]}`)
	a.n.Start()
	held := &harness.ArmedRule{API: a.p, ID: 1}
	harness.Eventually(t, 30*time.Second, "the control API", func() error { _, err := held.Status(t.Context()); return err })
	if err := held.WaitTriggered(t.Context(), 30*time.Second); err != nil {
		t.Fatal(err)
	}
	if _, err := harness.HTTPGet("http://"+a.n.DebugAddr+"/readyz", 5*time.Second); err == nil {
		t.Error("the node is ready before its term is opened")
	}
	if _, err := held.Release(t.Context()); err != nil {
		t.Fatal(err)
	}
	a.n.WaitReady()
}
