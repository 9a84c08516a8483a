package e2e

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// minLeakLength is the number of consecutive bytes of a secret that count as a leak, because messages truncate what they quote.
const minLeakLength = 12

// leakDetector holds secrets and all output in which they must not appear. It is not safe for concurrent use.
type leakDetector struct {
	t       testing.TB
	secrets map[string]string // by description
	output  map[string][]byte // by source
}

func newLeakDetector(t testing.TB) *leakDetector {
	return &leakDetector{t, map[string]string{}, map[string][]byte{}}
}

// canary returns the secret with the given name, creating it on first use. It uses the alphabet of an S3 secret key.
func (d *leakDetector) canary(name string) string {
	if d.secrets[name] == "" {
		d.secrets[name] = "K" + rand.Text()[:15] + "/" + strings.ToLower(rand.Text()[:15]) + "k+" + rand.Text()[:6]
	}
	return d.secrets[name]
}

// addSecret adds a secret that was generated elsewhere.
func (d *leakDetector) addSecret(name, secret string) {
	d.t.Helper()
	if len(secret) < minLeakLength {
		d.t.Fatalf("%s is %q, too short to search for", name, secret)
	}
	d.secrets[name] = secret
}

// addOutput adds output to search, and its unpacked content if it is gzip, zstd or tar. Truncated archives are tolerated.
func (d *leakDetector) addOutput(place string, content []byte) {
	d.output[place] = append(append(d.output[place], content...), '\n')
	unpack := func(r io.Reader) {
		inner, _ := io.ReadAll(r)
		d.addOutput(place, inner)
	}
	switch r := bytes.NewReader(content); {
	case bytes.HasPrefix(content, []byte("\x1f\x8b")):
		if z, err := gzip.NewReader(r); err == nil {
			unpack(z)
		}
	case bytes.HasPrefix(content, []byte("\x28\xb5\x2f\xfd")):
		z, err := zstd.NewReader(r)
		harness.Must(d.t, err)
		defer z.Close()
		unpack(z)
	default:
		files := tar.NewReader(r)
		for _, err := files.Next(); err == nil; _, err = files.Next() {
			unpack(files)
		}
	}
}

// addFiles adds the names and contents of all files under root.
func (d *leakDetector) addFiles(place, root string) {
	d.t.Helper()
	harness.Must(d.t, filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		content, err := os.ReadFile(path)
		d.addOutput("names of files", []byte(path))
		d.addOutput(place+strings.TrimPrefix(path, root), content)
		return err
	}))
}

// command runs pontoon, adds its output to the search, and returns it.
func (d *leakDetector) command(env []string, args ...string) (string, error) {
	program := harness.Binary(d.t)
	ctx, cancel := context.WithTimeout(d.t.Context(), 2*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = slices.Concat(os.Environ(), env, []string{"AWS_EC2_METADATA_DISABLED=true"})
	out, err := cmd.CombinedOutput()
	d.addOutput("pontoon "+strings.Join(args, " "), out)
	return string(out), err
}

// expectOutput fails the test unless some output whose source starts with prefix contains text. It guards against searching empty
// or unreadable output, which would prove nothing.
func (d *leakDetector) expectOutput(prefix, text string) {
	d.t.Helper()
	if err := d.has(prefix, text); err != nil {
		d.t.Error(err)
	}
}

func (d *leakDetector) has(prefix, text string) error {
	for place, content := range d.output {
		if strings.HasPrefix(place, prefix) && bytes.Contains(content, []byte(text)) {
			return nil
		}
	}
	return fmt.Errorf("%q is not in %s", text, prefix)
}

// encodingsOf returns b in each encoding that a program might print.
func encodingsOf(b []byte) []string {
	return []string{
		string(b), url.QueryEscape(string(b)), hex.EncodeToString(b),
		base64.StdEncoding.EncodeToString(b), base64.URLEncoding.EncodeToString(b),
		strings.Trim(fmt.Sprintf("%d", b), "[]"), strings.TrimSuffix(strings.TrimPrefix(fmt.Sprintf("%#v", b), "[]byte{"), "}"),
	}
}

// lowerASCII lowercases ASCII letters. Unlike bytes.ToLower, it leaves all other bytes unchanged.
func lowerASCII(b []byte) []byte {
	b = bytes.Clone(b)
	for i, c := range b {
		if 'A' <= c && c <= 'Z' {
			b[i] += 'a' - 'A'
		}
	}
	return b
}

// leaks searches all output for every fragment of every secret, in each encoding and ignoring case.
func (d *leakDetector) leaks() (found []string) {
	type needle struct {
		name string
		text []byte
	}
	needles := map[[8]byte][]needle{}
	for name, secret := range d.secrets {
		for rest := []byte(secret); len(rest) >= minLeakLength; rest = rest[1:] {
			for _, s := range encodingsOf(rest[:minLeakLength]) {
				text := lowerASCII([]byte(s))
				needles[[8]byte(text)] = append(needles[[8]byte(text)], needle{name, text})
			}
		}
	}
	for _, place := range slices.Sorted(maps.Keys(d.output)) {
		content, told := lowerASCII(d.output[place]), map[string]bool{}
		for i := range len(content) - minLeakLength + 1 {
			for _, n := range needles[[8]byte(content[i:])] {
				if !told[n.name] && bytes.HasPrefix(content[i:], n.text) {
					told[n.name] = true
					found = append(found, fmt.Sprintf("%s leaks into %s: %q", n.name, place, d.output[place][max(0, i-100):min(len(content), i+60)]))
				}
			}
		}
	}
	return found
}

func (d *leakDetector) search() {
	size := 0
	for _, content := range d.output {
		size += len(content)
	}
	d.t.Logf("searched for %d secrets in %d places, %d KiB", len(d.secrets), len(d.output), size>>10)
	for _, leak := range d.leaks() {
		d.t.Error(leak)
	}
}

func TestSecretIsDetectedInEveryEncoding(t *testing.T) {
	d := newLeakDetector(t)
	secret := d.canary("it")
	if d.addOutput("another", []byte(newLeakDetector(t).canary("it"))); len(d.leaks()) > 0 {
		t.Fatal(d.leaks())
	}
	var packed bytes.Buffer
	z := gzip.NewWriter(&packed)
	_, err := z.Write(bytes.Repeat([]byte(secret), 100))
	harness.Must(t, err)
	harness.Must(t, z.Close())
	for _, text := range []string{
		secret[5:20], strings.ToUpper(secret), url.QueryEscape(secret[8:24]), packed.String(),
		harness.Account{Name: "a", Password: secret}.BasicAuth(), harness.Account{Name: "ab", Password: secret}.BasicAuth(), harness.Account{Name: "abc", Password: secret}.BasicAuth(),
		fmt.Sprintf("%X", secret), fmt.Sprintf("%v", []byte(secret)), fmt.Sprintf("%#v", []byte(secret)),
	} {
		clear(d.output)
		if d.addOutput("here", []byte(text)); len(d.leaks()) != 1 {
			t.Errorf("%s is not found in %q", secret, text)
		}
	}
}
