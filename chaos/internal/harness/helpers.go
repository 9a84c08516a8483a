package harness

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// MiB is the number of bytes in a mebibyte.
const MiB = 1 << 20

// Must fails the test immediately if err is not nil.
func Must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Eventually polls the condition until it returns nil, and fails the test if that takes longer than within.
func Eventually(t testing.TB, within time.Duration, description string, condition func() error) {
	t.Helper()
	deadline := time.Now().Add(within)
	for {
		err := condition()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("waited %v for %s: %v", within, description, err)
		}
		time.Sleep(FullOrBrief(20*time.Millisecond, 60*time.Millisecond)) // many conditions start a process
	}
}

// Sleep waits for d or until ctx is done.
func Sleep(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

// RequireProgram returns the path of an external program, and fails the test if it is not installed.
func RequireProgram(t testing.TB, program string) string {
	t.Helper()
	path, err := exec.LookPath(program)
	if err != nil {
		for _, dir := range []string{"/usr/sbin", "/usr/local/sbin", RepoPath("bin")} {
			if found, err := filepath.Abs(filepath.Join(dir, program)); err == nil {
				if _, err := os.Stat(found); err == nil {
					return found
				}
			}
		}
		t.Fatalf("%s is missing: run make tools, or make e2e-tools for the clients of the long tests", program)
	}
	return path
}

// RunCommand runs a system utility with a timeout of one minute.
func RunCommand(program string, args ...string) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	path, err := exec.LookPath(program)
	if err != nil {
		path = "/usr/sbin/" + program // not on every user's PATH
	}
	if out, err := exec.CommandContext(ctx, path, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s %s: %w: %s", program, strings.Join(args, " "), err, out)
	}
	return nil
}

// LogDir returns a new directory for the logs of processes. If the test fails, the directory is kept and its path is
// logged.
func LogDir(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "pontoon-chaos-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("logs are kept in %s", dir)
			return
		}
		os.RemoveAll(dir)
	})
	return dir
}

// ReplaceFile writes a file atomically.
func ReplaceFile(t testing.TB, file, content string) {
	t.Helper()
	Must(t, os.WriteFile(file+".new", []byte(content), 0o600))
	Must(t, os.Rename(file+".new", file))
}

// Tail returns the last lines of a file, for failure messages.
func Tail(file string, lines int) string {
	content, err := os.ReadFile(file)
	if err != nil {
		return err.Error()
	}
	all := strings.Split(strings.TrimRight(string(content), "\n"), "\n")
	return strings.Join(all[max(0, len(all)-lines):], "\n")
}

// FirstN returns at most the given number of lines from the start.
func FirstN(lines []string, limit int) []string { return lines[:min(limit, len(lines))] }

// HTTPGet returns the body of a small response, or an error if the status is not 200.
func HTTPGet(url string, within time.Duration) ([]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), within)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, 16<<20))
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", url, err)
	}
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s responded with %s: %.300s", url, response.Status, body)
	}
	return body, nil
}

// WaitForSocket waits until a Unix socket accepts connections.
func WaitForSocket(t testing.TB, socket string) {
	t.Helper()
	Eventually(t, time.Minute, socket+" to accept", func() error {
		conn, err := (&net.Dialer{Timeout: time.Second}).DialContext(t.Context(), "unix", socket)
		if err == nil {
			conn.Close()
		}
		return err
	})
}

// AsJSON returns the JSON encoding of v. It panics if v cannot be encoded.
func AsJSON(v any) string {
	out, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return string(out)
}

// Percentile returns the p-th percentile of the durations by the nearest-rank method. It does not modify the slice.
func Percentile(all []time.Duration, p int) time.Duration {
	if len(all) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(all))
	rank := (len(sorted)*p + 99) / 100
	return sorted[max(rank, 1)-1].Round(10 * time.Microsecond)
}

// SumMatches returns the sum of the numbers that the first group of the pattern captures in a text.
func SumMatches(description *regexp.Regexp, in string) (sum int64) {
	for _, found := range description.FindAllStringSubmatch(in, -1) {
		n, _ := strconv.ParseInt(found[1], 10, 64) // the group matches only digits
		sum += n
	}
	return sum
}
