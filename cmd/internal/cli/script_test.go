package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/pontoon-registry/pontoon/blobs/blobstest"
	"github.com/pontoon-registry/pontoon/blobs/testport"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/demo"
)

func TestMain(m *testing.M) {
	testscript.Main(m, map[string]func(){"pontoon": func() { Main("") }})
}

// TestScripts runs the scripts in testdata/script, which use the program as an operator does.
func TestScripts(t *testing.T) {
	runScripts(t, false)
}

// TestScriptsWithS3OrMounts runs the scripts that start an S3 server or need root.
//
//test:check
func TestScriptsWithS3OrMounts(t *testing.T) {
	runScripts(t, true)
}

var usesS3OrMounts = regexp.MustCompile(`(?m)^(bucket|exec unshare) `)

func runScripts(t *testing.T, withS3OrMounts bool) {
	if testing.Short() {
		t.Skip("scripts start nodes: make test has them")
	}
	all, err := filepath.Glob("testdata/script/*.txt*")
	if err != nil {
		t.Fatal(err)
	}
	var files []string
	for _, file := range all {
		script, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if usesS3OrMounts.Match(script) == withS3OrMounts {
			files = append(files, file)
		}
	}
	testscript.Run(t, testscript.Params{
		Files:               files,
		RequireExplicitExec: true,
		Condition:           scriptCondition,
		Setup: func(env *testscript.Env) error {
			env.Values[imagesKey{}] = map[scriptImage]*demo.Image{}
			// Scripts start over a thousand short processes, which would each collect garbage and wake idle threads.
			env.Setenv("GOMAXPROCS", "1")
			env.Setenv("GOGC", "400")
			env.Setenv("GORACE", "atexit_sleep_ms=0")
			// No script needs the system's CA certificates, which are slow to load.
			env.Setenv("SSL_CERT_FILE", os.DevNull)
			env.Setenv("SSL_CERT_DIR", filepath.Join(env.WorkDir, "no-certificates"))
			return nil
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"exits":      exits,
			"eventually": eventually,
			"capture":    capture,
			"push":       pushImage,
			"pull":       pullImage,
			"layer":      layerFile,
			"ports":      ports,
			"bucket":     bucket,
			"totp":       totpCode,
			"leaks":      leaks,
			"replies":    replies,
		},
	})
}

// scriptCondition evaluates [race], which is true if the race detector is on.
func scriptCondition(name string) (bool, error) {
	if name != "race" {
		return false, fmt.Errorf("unknown condition %q", name)
	}
	info, ok := debug.ReadBuildInfo()
	return ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"}), nil
}

// scriptTimeout limits every wait in a script.
const scriptTimeout = time.Minute

// exits CODE COMMAND ARGS... runs the command and asserts its exit code.
func exits(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: exits CODE COMMAND ARGS...")
	}
	want, err := strconv.Atoi(args[0])
	ts.Check(err)
	got := 0
	var exit *exec.ExitError
	switch err := ts.Exec(args[1], args[2:]...); {
	case errors.As(err, &exit):
		got = exit.ExitCode()
	case err != nil:
		ts.Fatalf("%s: %s", args[1], err)
	}
	if got != want {
		ts.Fatalf("%s: exit code %d, expected %d", strings.Join(args[1:], " "), got, want)
	}
}

// eventually PATTERN COMMAND ARGS... repeats the command until its output matches.
func eventually(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: eventually PATTERN COMMAND ARGS...")
	}
	pattern, err := regexp.Compile(args[0])
	ts.Check(err)
	tick := time.NewTicker(250 * time.Millisecond) // each attempt starts a process
	defer tick.Stop()
	for end := time.Now().Add(scriptTimeout); ; <-tick.C {
		_ = ts.Exec(args[1], args[2:]...) // only the output matters
		if pattern.MatchString(ts.ReadFile("stdout")) {
			return
		}
		if time.Now().After(end) {
			ts.Fatalf("no %q from %s within %s", args[0], strings.Join(args[1:], " "), scriptTimeout)
		}
	}
}

// capture NAME stdout|stderr PATTERN sets a variable to the first group of the pattern in the last output.
func capture(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 3 {
		ts.Fatalf("usage: capture NAME stdout|stderr PATTERN")
	}
	found := regexp.MustCompile("(?m)" + args[2]).FindStringSubmatch(ts.ReadFile(args[1]))
	if len(found) < 2 {
		ts.Fatalf("no %q in %s", args[2], args[1])
	}
	ts.Setenv(args[0], found[1])
}

// scriptImage is the image of a script's repository and tag.
type scriptImage struct{ repository, tag string }

type imagesKey struct{}

// images returns the images that the script has pushed.
func images(ts *testscript.TestScript) map[scriptImage]*demo.Image {
	return ts.Value(imagesKey{}).(map[scriptImage]*demo.Image)
}

// registryURL returns the URL of the script's node.
func registryURL(ts *testscript.TestScript) string {
	ctx, cancel := context.WithTimeout(context.Background(), scriptTimeout)
	defer cancel()
	var out strings.Builder
	a := newApp(stdio{strings.NewReader(""), &out, io.Discard}, testProcess())
	socket := filepath.Join(ts.Getenv("REGISTRY_CLUSTER_DATADIR"), config.SocketName)
	err := a.execute(ctx, []string{"status", "-o", "json", "--socket", socket})
	if out.Len() == 0 { // A node that is not ready also prints its status.
		ts.Check(err)
	}
	var s struct {
		Node struct {
			RegistryURL string `json:"registryUrl"`
		} `json:"node"`
	}
	ts.Check(json.Unmarshal([]byte(out.String()), &s))
	return s.Node.RegistryURL
}

// pushImage REPOSITORY TAG pushes a new image to the script's node.
func pushImage(ts *testscript.TestScript, neg bool, args []string) {
	i, err := demo.NewImage("from a script")
	ts.Check(err)
	ctx, cancel := context.WithTimeout(context.Background(), scriptTimeout)
	defer cancel()
	for range 5 {
		err = demo.NewClient().Push(ctx, []string{registryURL(ts)}, args[0], args[1], i)
		// If a script sets gc.grace to a second, a busy machine may take longer than that between a layer and its manifest.
		if neg || err == nil || !strings.Contains(err.Error(), "MANIFEST_BLOB_UNKNOWN") {
			break
		}
	}
	expect(ts, neg, err)
	if err == nil {
		images(ts)[scriptImage{args[0], args[1]}] = i
	}
}

// pullImage REPOSITORY TAG pulls an image that the script pushed and compares its bytes.
func pullImage(ts *testscript.TestScript, neg bool, args []string) {
	i := images(ts)[scriptImage{args[0], args[1]}]
	if i == nil {
		ts.Fatalf("the script has not pushed %s:%s", args[0], args[1])
	}
	ctx, cancel := context.WithTimeout(context.Background(), scriptTimeout)
	defer cancel()
	expect(ts, neg, demo.NewClient().Pull(ctx, registryURL(ts), args[0], args[1], i))
}

// layerFile NAME DIR REPOSITORY TAG sets a variable to the file in a store that has the layer of an image that the script pushed.
func layerFile(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 4 {
		ts.Fatalf("usage: layer NAME DIR REPOSITORY TAG")
	}
	layer := images(ts)[scriptImage{args[2], args[3]}].Layer
	files, err := filepath.Glob(filepath.Join(ts.MkAbs(args[1]), "*/*/[^.]*"))
	ts.Check(err)
	for _, file := range files {
		content, _ := os.ReadFile(file) // fails for a directory, or a file that was just deleted
		if bytes.Equal(content, layer) {
			ts.Setenv(args[0], file)
			return
		}
	}
	ts.Fatalf("%s lacks the layer of %s:%s", args[1], args[2], args[3])
}

func expect(ts *testscript.TestScript, neg bool, err error) {
	if (err != nil) != neg {
		ts.Fatalf("got error %v, expected one: %t", err, neg)
	}
	_, _ = fmt.Fprintf(ts.Stdout(), "%v\n", err)
}

// ports NAME... sets variables to free addresses on loopback.
func ports(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) == 0 {
		ts.Fatalf("usage: ports NAME...")
	}
	for _, name := range args {
		addr, err := testport.Reserve()
		ts.Check(err)
		ts.Setenv(name, addr)
	}
}

// bucket DIR starts an S3 server with an empty bucket below DIR for the rest of the script, and configures it as the store.
func bucket(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: bucket DIR")
	}
	ctx, cancel := context.WithTimeout(context.Background(), scriptTimeout)
	defer cancel()
	dir := ts.MkAbs(args[0])
	server, err := blobstest.NewS3(ctx, dir, io.Discard)
	ts.Check(err)
	ts.Defer(server.Stop)
	for name, value := range map[string]string{
		"REGISTRY_STORAGE": "s3", "REGISTRY_STORAGE_S3_REGIONENDPOINT": server.Endpoint, "REGISTRY_STORAGE_S3_BUCKET": server.Bucket,
		"REGISTRY_STORAGE_S3_ACCESSKEY": server.AccessKey, "REGISTRY_STORAGE_S3_SECRETKEY": server.SecretKey,
		"REGISTRY_STORAGE_S3_FORCEPATHSTYLE": "true",
	} {
		ts.Setenv(name, value)
	}
}
