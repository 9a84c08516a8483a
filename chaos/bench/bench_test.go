package bench

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// scripted returns a side that reports counts[i] operations per second in round i, with a latency of counts[i]
// milliseconds.
func scripted(name string, counts ...int) Side {
	return Side{Name: name, Turn: func(context.Context) Work {
		count := counts[0]
		counts = counts[1:]
		return Work{Operations: count, Took: time.Second, Latencies: []time.Duration{time.Duration(count) * time.Millisecond}}
	}}
}

// expectTable runs three rounds and checks the rows of the resulting table.
func expectTable(t *testing.T, l Load, rows ...string) *Report {
	t.Helper()
	l.Title = "load"
	r := &Report{Rounds: 3, Results: []Result{l.Run(t.Context(), 3)}}
	if _, got, _ := strings.Cut(r.Markdown(), "---|\n"); got != strings.Join(rows, "\n")+"\n" {
		t.Errorf("the table has\n%swant\n%s", got, strings.Join(rows, "\n"))
	}
	return r
}

func TestRatioIsMedianOfPerRoundRatios(t *testing.T) {
	// Both sides have the same median.
	r := expectTable(t, Load{Figures: []Figure{Rate(), Tail()}, Sides: []Side{scripted(Pontoon, 1000, 2000, 3000), scripted(Zot, 4000, 500, 2000)}},
		"| load (a second) | 2,000 |  |  | 2,000 | 1.50 (0.25 to 4) |  |  |",
		"| the same (p99, ms) | 2,000 |  |  | 2,000 | 0.67 (0.25 to 4) |  |  |")
	file := filepath.Join(t.TempDir(), "bench.json")
	if err := r.Save(file); err != nil {
		t.Fatal(err)
	}
	content, _ := os.ReadFile(file)
	var saved Report
	if err := json.Unmarshal(content, &saved); err != nil || saved.Markdown() != r.Markdown() || saved.Results[0].Sides[1].Turns[1].Operations != 500 {
		t.Errorf("%v: the saved report is\n%s", err, content)
	}
}

func TestStartingSideRotatesEachRound(t *testing.T) {
	var order string
	var l Load
	for _, name := range []string{"a", "b", "c"} {
		l.Sides = append(l.Sides, Side{Name: name, Turn: func(context.Context) Work { order += name; return Work{} }})
	}
	if l.Run(t.Context(), 3); order != "abcbcacab" {
		t.Errorf("the turns were %s", order)
	}
}

func TestIncompleteResultHasNoRatio(t *testing.T) {
	doing := func(do Operation) Side {
		return Side{Name: Distribution, Turn: func(ctx context.Context) Work { return For(ctx, 1, time.Second, do) }}
	}
	calls := 0
	for want, side := range map[string]Side{
		"missing":       {Name: Distribution, Absent: "missing"},
		"lacks the API": doing(func(context.Context) (Done, error) { return Done{}, ErrNoAPI }),
		"failed":        doing(func(context.Context) (Done, error) { return Done{}, io.EOF }),
		"takes more than 2m0s": doing(func(ctx context.Context) (Done, error) {
			<-ctx.Done()
			return Done{}, ctx.Err()
		}),
		"could not be prepared": {Name: Distribution, Prepare: func(context.Context) error { return io.EOF }},
		// Every second operation fails immediately and does not count toward the rate of 5 per second.
		"5 (15 failed in all)": doing(func(context.Context) (Done, error) {
			if calls++; calls%2 == 0 {
				return Done{}, io.EOF
			}
			time.Sleep(200*time.Millisecond - failureBackoff)
			return Done{}, nil
		}),
	} {
		synctest.Test(t, func(t *testing.T) {
			expectTable(t, Load{Figures: []Figure{Rate()}, Sides: []Side{scripted(Pontoon, 6, 6, 6), side, scripted("nginx", 3, 3, 3)}},
				"| load (a second) | 6 | "+want+" | none |  |  | nginx: 3 | 2 (2 to 2) |")
		})
	}
}

func TestNoRatioIfPontoonFails(t *testing.T) {
	ours := Side{Name: Pontoon, Turn: func(context.Context) Work { return Work{Operations: 9, Failed: 1, Took: time.Second} }}
	expectTable(t, Load{Figures: []Figure{Rate()}, Sides: []Side{ours, scripted(Zot, 3, 3, 3)}}, "| load (a second) | 9 (3 failed in all) |  |  | 3 | none |  |  |")
}

func TestWrongResponseIsFailure(t *testing.T) {
	l, err := NewLayer(2*blockSize + 100)
	if err != nil {
		t.Fatal(err)
	}
	content, _ := io.ReadAll(l.Reader())
	if other, _ := l.Another(); digestOf(content) != l.Digest || other.Digest == l.Digest {
		t.Fatalf("layer %s has content with the digest %s; a second layer has the digest %s", l.Digest, digestOf(content), other.Digest)
	}
	flipped := slices.Clone(content)
	flipped[blockSize+7] ^= 1
	pull := func(c *Client) Work { return Once(t.Context(), 1, c.Pull("/", l)) }
	list := func(c *Client) Work { return Once(t.Context(), 1, Tags(2).Read(c)) }
	push := func(c *Client) Work {
		return Once(t.Context(), 1, func(ctx context.Context) (Done, error) {
			return Done{}, c.nextEndpoint().putManifest(ctx, "a", "b", mediaIndex, []byte("{}"))
		})
	}
	hammer := func(c *Client) (w Work) {
		for w.Operations+w.Failed == 0 { // the duration may elapse before the client is scheduled
			w = c.Hammer(t.Context(), Hammer{Path: "/", Want: []byte("right"), Connections: 1, During: time.Millisecond})
		}
		return w
	}
	for name, c := range map[string]struct {
		do     func(*Client) Work
		status int
		body   string
		right  bool
	}{
		"the layer":        {pull, 200, string(content), true},
		"a wrong byte":     {pull, 200, string(flipped), false},
		"a byte less":      {pull, 200, string(content[:len(content)-1]), false},
		"a byte more":      {pull, 200, string(content) + "x", false},
		"another status":   {pull, 206, string(content), false},
		"the tags":         {list, 200, `{"tags":["build-0000000","build-0000001"]}`, true},
		"a tag twice":      {list, 200, `{"tags":["build-0000000","build-0000000"]}`, false},
		"the digest":       {push, 201, "{}", true},
		"another digest":   {push, 201, "[]", false},
		"the manifest":     {hammer, 200, "right", true},
		"another manifest": {hammer, 200, "wrong", false},
		"a refusal":        {hammer, 503, "right", false},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Docker-Content-Digest", digestOf([]byte(c.body)))
			w.WriteHeader(c.status)
			fmt.Fprint(w, c.body)
		}))
		w := c.do(NewClient(nil, server.Listener.Addr().String()))
		server.Close()
		if (w.Failed == 0) != c.right || (w.Operations > 0) != c.right || !c.right && w.Bytes+int64(len(w.Latencies)) > 0 {
			t.Errorf("%s: %d operations of %d bytes, %d failed: %v", name, w.Operations, w.Bytes, w.Failed, w.Err)
		}
	}
}

func TestCountRequestsFiltersByBucketAndOffset(t *testing.T) {
	line := func(bucket, key string) string {
		return "owner " + bucket + " [1/May/2026:10:00:00 +0000] 127.0.0.1 user ID s3_GetObject " + key + " /uri 200\n"
	}
	before, file := line("ours", "a"), filepath.Join(t.TempDir(), "log")
	if err := os.WriteFile(file, []byte(before+line("ours", "b")+line("zot", "c")+line("ours", "pontoon-backup/d")), 0o644); err != nil {
		t.Fatal(err)
	}
	got, err := CountRequests(file, int64(len(before)), "ours")
	if want := "map[GetObject:1 GetObject of backups and marks:1]"; err != nil || fmt.Sprint(got) != want {
		t.Errorf("got %v, %v, want %s", got, err, want)
	}
}

func TestResponsesAreReadFully(t *testing.T) {
	const answers = "HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\nabc" + "HTTP/1.1 404 Not Found\r\ncontent-length: 0\r\nA: b\r\n\r\n"
	in := bufio.NewReader(strings.NewReader(answers))
	var got []string
	for {
		status, body, err := ReadAnswer(in)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, fmt.Sprint(status, string(body)))
	}
	if !slices.Equal(got, []string{"200abc", "404"}) {
		t.Fatalf("got %q", got)
	}
}
