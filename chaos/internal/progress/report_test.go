package main

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"
)

func TestEveryKindOfFailureIsPrinted(t *testing.T) {
	tree := fstest.MapFS{"go.mod": {Data: []byte("module m\n\ngo 1.26\n")}, "untested/a.go": {Data: []byte("package a\n")}}
	for name, body := range map[string]string{
		"passes":  `t.Log("hidden"); t.Log("NOT RUN: a reason")`,
		"fails":   `t.Log("seed 7"); t.Run("a", func(t *testing.T) { t.Log("hidden") }); t.Run("b", func(t *testing.T) { t.Error("wrong") })`,
		"panics":  `t.Run("a", func(*testing.T) { panic("in a subtest") })`,
		"crashes": `t.Log("unfinished"); go panic("in the background"); select {}`,
		"invalid": `missing()`,
	} {
		tree[name+"/a_test.go"] = &fstest.MapFile{Data: []byte(`package a; import "testing"; func TestA(t *testing.T) { ` + body + ` }`)}
	}
	cmd := exec.CommandContext(t.Context(), "go", "test", "-vet=off", "-json", "./...")
	cmd.Dir, cmd.Stderr = t.TempDir(), t.Output()
	if err := os.CopyFS(cmd.Dir, tree); err != nil {
		t.Fatal(err)
	}
	events, _ := cmd.Output() // it fails on purpose
	var out strings.Builder
	if err := run(bytes.NewReader(events), &out); err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]bool{
		"ok  \tm/passes": true, "NOT RUN: a reason": true, "hidden": false, "untested": false, "FAILED: m/passes": false,
		"seed 7": true, "wrong": true, "FAILED: m/fails TestA\n": true,
		"panic: in a subtest": true, "FAILED: m/panics": true,
		"unfinished": true, "panic: in the background": true, "FAILED: m/crashes\n": true,
		"undefined: missing": true, "FAILED: m/invalid\n": true,
	} {
		if strings.Contains(out.String(), text) != want {
			t.Errorf("the report contains %q: got %t, want %t\n%s", text, !want, want, &out)
		}
	}
}

func TestATimeoutAfterAPassingParallelTestIsPrinted(t *testing.T) {
	const events = `{"Action":"output","Package":"a","Test":"TestA","Output":"--- PASS: TestA (0.00s)\n"}
{"Action":"output","Package":"a","Test":"TestA","Output":"panic: test timed out\n"}
{"Action":"pass","Package":"a","Test":"TestA"}
{"Action":"fail","Package":"a"}
`
	var out strings.Builder
	err := run(strings.NewReader(events), &out)
	want := "panic: test timed out\nFAILED: a\n"
	if err != nil || out.String() != want {
		t.Errorf("got %v and\n%swant\n%s", err, &out, want)
	}
}

func TestProgressIsPrintedBeforeTheInputEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in, events := io.Pipe()
		send := func(action, pkg, test, output string) {
			fmt.Fprintf(events, `{"Action":%q,"Package":%q,"Test":%q,"Output":%q}`+"\n", action, pkg, test, output)
		}
		go func() {
			defer events.Close()
			time.Sleep(45 * time.Second) // simulated
			send("run", "slow", "TestPaused", "")
			send("pause", "slow", "TestPaused", "")
			send("run", "slow", "TestA", "")
			send("run", "slow", "TestA/b", "")
			send("output", "slow", "TestA/b", "interrupted\n")
			send("output", "fast", "", "ok fast\n")
			send("pass", "fast", "", "")
			time.Sleep(30 * time.Second)
		}()
		var out strings.Builder
		err := run(in, &out)
		want := "... 30s, 0 packages done: compiling\nok fast\n... 1m0s, 1 packages done: running slow (TestA/b)\ninterrupted\nFAILED: slow\n"
		if err != nil || out.String() != want {
			t.Errorf("got %v and\n%swant\n%s", err, &out, want)
		}
	})
}
